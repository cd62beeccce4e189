// Polls the server and updates the page. Values from the server are only ever set as text.

const POLL_EVERY_MS = 1000;
// A server whose core is stuck accepts the connection and never answers.
const ANSWER_TIMEOUT_MS = 4000;
// The time that the charts cover.
const HISTORY_MS = 60_000;
// The size of a chart's viewBox in page.html.
const CHART = { width: 120, height: 20 };
// The used fractions at which a resource changes its color.
const USED_WARNING = 0.8;
const USED_BAD = 0.9;
// A time that is computed from an age varies with the delay of each response, by less than this.
const TIME_JITTER_MS = 1000;
// Stands for a value that this server does not know.
const NONE = "–";

const byId = (id) => document.getElementById(id);

// The documents of the last minute, oldest first.
let recent = [];
let lastAnswer = null;
// The displayed time of each event, by its name.
const eventTimes = new Map();

// An unchanged text is left alone, so that it stays selected and is not read aloud again.
function setText(element, text) {
  if (element.textContent !== text) element.textContent = text;
}

function setFields(row, texts) {
  for (const [name, text] of Object.entries(texts)) setText(row.querySelector(`.${name}`), text);
}

// Gives `list` one copy of a template for each item, and calls `fill` on each.
function setRows(list, template, items, fill) {
  while (list.children.length > items.length) list.lastElementChild.remove();
  while (list.children.length < items.length) {
    list.append(byId(template).content.firstElementChild.cloneNode(true));
  }
  for (const [index, item] of items.entries()) fill(list.children[index], item);
}

function formatCount(count) {
  return count === null ? NONE : count.toLocaleString("en", { maximumFractionDigits: 0 });
}

function formatAmount(amount, unit) {
  return `${amount.toLocaleString("en", { maximumFractionDigits: amount < 100 ? 1 : 0 })} ${unit}`;
}

function formatLatency(micros) {
  if (micros === null) return NONE;
  if (micros < 1e3) return formatAmount(micros, "µs");
  return micros < 1e6 ? formatAmount(micros / 1e3, "ms") : formatAmount(micros / 1e6, "s");
}

function formatBytes(bytes) {
  const units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"];
  const power = Math.floor(Math.log2(Math.max(bytes, 1)) / 10);
  return formatAmount(bytes / 1024 ** power, units[power]);
}

function formatUptime(milliseconds) {
  const seconds = Math.floor(milliseconds / 1000);
  const [minutes, hours, days] = [60, 3600, 86400].map((unit) => Math.floor(seconds / unit));
  if (days > 0) return `${days} d ${hours % 24} h`;
  if (hours > 0) return `${hours} h ${minutes % 60} min`;
  return minutes > 0 ? `${minutes} min` : `${seconds} s`;
}

// Returns the local time and the age of the event `name`. It does not depend on the server's clock.
function formatEvent(name, age_ms) {
  const time = Date.now() - age_ms;
  if (Math.abs(time - (eventTimes.get(name) ?? 0)) > TIME_JITTER_MS) eventTimes.set(name, time);
  return `${new Date(eventTimes.get(name)).toLocaleString()} (${formatUptime(age_ms)} ago)`;
}

// Returns the rate and the mean latency of the row `name` between each two recent documents.
function intervals(name) {
  const samples = recent.flatMap((status) => {
    const row = status.latencies.find((latency) => latency.name === name);
    return row ? [{ ...row, at_ms: status.uptime_ms }] : [];
  });
  return samples.slice(1).map((sample, index) => {
    const before = samples[index];
    const count = sample.count - before.count;
    return {
      at_ms: sample.at_ms,
      rate: (count * 1000) / (sample.at_ms - before.at_ms),
      mean_us: count > 0 ? (sample.sum_us - before.sum_us) / count : null,
    };
  });
}

// Returns an SVG path of the means. An interval without requests leaves a gap.
function chartPath(points, now_ms) {
  const highest = Math.max(1, ...points.map((point) => point.mean_us ?? 0));
  const commands = points.map((point, index) => {
    if (point.mean_us === null) return "";
    const x = CHART.width * (1 - (now_ms - point.at_ms) / HISTORY_MS);
    const y = CHART.height * (1 - point.mean_us / highest);
    const continues = index > 0 && points[index - 1].mean_us !== null;
    return continues ? `L${x} ${y}` : `M${x} ${y}h0`;
  });
  return commands.join("");
}

function showCondition({ level, title, detail }, since = "") {
  byId("condition").dataset.level = level;
  setText(byId("title"), title);
  setText(byId("detail"), detail);
  setText(byId("since"), since);
  document.title = `${title} · ${byId("name").textContent}`;
}

function showMembers(status) {
  byId("ensemble").hidden = status.members.length === 0;
  setRows(byId("members"), "member", status.members, (row, member) => {
    const { id, role, state } = member;
    setFields(row, { id, role, state, address: member.address ?? NONE });
    setFields(row, { lag: formatCount(member.lag) });
    row.dataset.level = member.level;
    row.classList.toggle("leader", role === "Leader");
    row.querySelector(".self").hidden = !member.is_self;
  });
  const meaning = "Lag is the number of proposed transactions that a voter has not acknowledged.";
  const limit = status.role === "leader" ? "" : " Only the leader knows it for all voters.";
  setText(byId("lag-note"), meaning + limit);
}

function describeFailover(failover) {
  if (!failover) return "This server has seen no failover since it started.";
  const when = formatEvent("failover", failover.age_ms);
  const pause = `This server had no leader for ${formatLatency(failover.duration_ms * 1000)}.`;
  return `Last failover: ${when}. ${failover.summary} ${pause}`;
}

function showLatencies(status) {
  setRows(byId("latencies"), "latency", status.latencies, (row, latency) => {
    const points = intervals(latency.name);
    setFields(row, {
      name: latency.name,
      rate: formatCount(points.at(-1)?.rate ?? null),
      median: formatLatency(latency.median_us),
      p99: formatLatency(latency.p99_us),
    });
    row.querySelector("path").setAttribute("d", chartPath(points, status.uptime_ms));
  });
}

function showResources(status) {
  setRows(byId("resources"), "resource", status.resources, (row, resource) => {
    const { name, free_bytes, limit_bytes, used_bytes = limit_bytes - free_bytes } = resource;
    const used = Math.min(used_bytes / limit_bytes, 1);
    const isVolume = "free_bytes" in resource;
    const part = isVolume ? `${formatBytes(free_bytes)} free` : formatBytes(used_bytes);
    setFields(row, { name, amount: `${part} of ${formatBytes(limit_bytes)}` });
    row.dataset.level = used >= USED_BAD ? "bad" : used >= USED_WARNING ? "warning" : "good";
    row.querySelector(".bar div").style.width = `${used * 100}%`;
  });
}

function show(status) {
  const isStandalone = status.role === "standalone";
  setText(byId("name"), isStandalone ? "Standalone server" : `Server ${status.server_id}`);
  const facts = [`zxid ${status.last_applied}`, `up ${formatUptime(status.uptime_ms)}`];
  setText(byId("facts"), (isStandalone ? facts : [`epoch ${status.epoch}`, ...facts]).join(" · "));
  setText(byId("build"), `zab-server ${status.build}`);
  for (const id of ["sessions", "connections", "watches", "znodes"]) {
    setText(byId(id), formatCount(status[id]));
  }
  showCondition(status.condition, `Since ${formatEvent("state", status.state_age_ms)}`);
  showMembers(status);
  setText(byId("failover"), describeFailover(status.last_failover));
  showLatencies(status);
  showResources(status);
  byId("values").hidden = false;
  byId("values").classList.remove("stale");
}

function showFailure(error) {
  const causes = { TimeoutError: "The request timed out", TypeError: "The connection failed" };
  const cause = causes[error.name] ?? error.message;
  const age = lastAnswer ? ` The values below are from ${lastAnswer.toLocaleString()}.` : "";
  showCondition({ level: "bad", title: "Not answering", detail: `${cause}. Retrying.${age}` });
  byId("values").classList.add("stale");
  recent = [];
}

// Adds `status` to the recent documents. Totals can be compared only within one process, and a
// restart or a load balancer can put another one behind the same address.
function remember(status) {
  const last = recent.at(-1);
  const hasFewer = (row, index) => row.count < (last.latencies[index]?.count ?? 0);
  const isSameProcess =
    last?.server_id === status.server_id &&
    last.uptime_ms < status.uptime_ms &&
    !status.latencies.some(hasFewer);
  const isRecent = (earlier) => earlier.uptime_ms >= status.uptime_ms - HISTORY_MS;
  recent = [...(isSameProcess ? recent.filter(isRecent) : []), status];
  lastAnswer = new Date();
}

async function fetchStatus() {
  const signal = AbortSignal.timeout(ANSWER_TIMEOUT_MS);
  const response = await fetch("status-page.json", { signal });
  if (!response.ok) throw new Error(`The response has status ${response.status}`);
  return response.json();
}

for (;;) {
  const status = await fetchStatus().catch(showFailure);
  if (status) {
    // After an upgrade, this script may not fit the document.
    if (byId("build").textContent && byId("build").textContent !== `zab-server ${status.build}`) {
      location.reload();
      break;
    }
    remember(status);
    show(status);
  }
  await new Promise((resolve) => setTimeout(resolve, POLL_EVERY_MS));
}
