// Shows the client behind an ephemeral znode, and the queue of a lock or an election.

import { call } from "./calls.js";
import { byId, element, formatAge, formatCount, heading, link } from "./dom.js";
import { printable, sentence, show, table } from "./dom.js";
import { isEphemeral, join, list, nameOf, parentOf, Resource, rows, state } from "./model.js";

const SEQUENCE_NUMBER = /\d{10}$/;
// The part of a queue that is shown.
const QUEUE_MAX = 10;
// A larger parent is not listed just to look for a queue.
const CHILDREN_MAX = 10_000;
// A client can move to another server without a change of any znode.
const REFRESH_MS = 30_000;
// Each lookup makes every server read a file, so a busy lock must not cause many.
const PAUSE_MS = 2000;

/** @type {Resource<{asked: string[], found: import("./calls.js").Results["owners"]}>} */
const owners = new Resource();
/** The queue of each list of children. @type {WeakMap<string[], string[]>} */
const queues = new WeakMap();

/** Returns the sequential children in their order, whatever their prefix. @param {string} path */
function queueOf(path) {
  const count = rows.get(path)?.stat?.numChildren ?? 0;
  const names = count > 0 && count <= CHILDREN_MAX && list(path);
  if (!names) return [];
  if (!queues.has(names)) {
    const queue = names.filter((name) => SEQUENCE_NUMBER.test(name));
    queue.sort((one, other) => Number(one.slice(-10)) - Number(other.slice(-10)));
    queues.set(names, queue.map((name) => join(path, name)));
  }
  return queues.get(names) ?? [];
}

/** @type {(first: Node | string, second: string) => HTMLElement} */
const twoLines = (first, second) => element("div", {}, first, element("span", "note", second));

/** Returns the cells for the session and, if it is known, for its client. */
function describe(/** @type {string} */ session) {
  const owner = owners.value?.found[session];
  const absence = owner === null ? "Not connected" : "Unknown: a server does not respond";
  if (!owner) return [session, owners.value?.asked.includes(session) && absence];
  const [name, ...rest] = [owner.pod, owner.address, owner.user].flatMap((it) => it || []);
  return [twoLines(session, `on ${owner.server}`), twoLines(name, printable(rest.join(" · ")))];
}

/** Returns the paths whose rows it needs. */
export function drawOwners() {
  const path = state.selected;
  const isOwned = isEphemeral(rows.get(path)?.stat);
  const queue = queueOf(isOwned && SEQUENCE_NUMBER.test(path) ? parentOf(path) : path);
  const paths = [...new Set([...queue.slice(0, QUEUE_MAX), ...(isOwned ? [path] : [])])];
  const entries = paths.flatMap((path) => {
    const stat = rows.get(path)?.stat;
    if (!stat || !isEphemeral(stat)) return [];
    const place = queue.indexOf(path) + 1;
    return [{ path, place, session: stat.ephemeralOwner, age: formatAge(stat.ctime) }];
  });
  const asked = [...new Set(entries.map((it) => it.session))];
  if (state.isZab && asked.length > 0) {
    const load = async () => ({ asked, found: await call("owners", "/", { sessions: asked }) });
    owners.update([...asked, Math.floor(Date.now() / REFRESH_MS)].join(), load, PAUSE_MS);
  }
  const inputs = [path, JSON.stringify(entries), queue.length, owners.value, owners.error];
  show(byId("owners"), inputs, () => {
    if (entries.length === 0) return [];
    const cells = entries.map((it) => {
      const name = it.path === path ? printable(nameOf(path)) : link(it.path, nameOf(it.path));
      const kind = it.place === 1 ? "badge good" : "badge plain";
      const place = it.place > 0 && element("span", kind, formatCount(it.place));
      const znode = element("div", "place", place, twoLines(name, `created ${it.age}`));
      return [znode, ...describe(it.session)];
    });
    const length = `${formatCount(queue.length)} in order. The first holds the lock, or leads.`;
    return [
      queue.length ? heading("Queue", element("span", "muted", length)) : heading("Owner"),
      table(["Znode", "Session", owners.value ? "Client" : ""], cells),
      Boolean(owners.error) && element("p", "note", sentence(owners.error)),
    ];
  });
  // A queue of persistent znodes has no owners, so its first row is enough.
  return rows.get(paths[0])?.stat && entries.length === 0 ? paths.slice(0, 1) : paths;
}
