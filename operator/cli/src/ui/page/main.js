// Follows the address, draws the page, and asks for the rows on the screen every second.

import { call, hasCode, setToken, UNAVAILABLE } from "./calls.js";
import { drawDetails } from "./details.js";
import { byId, element, fragment, sentence, show } from "./dom.js";
import { nameOf, readRows, rows, state } from "./model.js";
import { brief } from "./names.js";
import { drawOwners } from "./owners.js";
import { drawTree, revealSelection } from "./tree.js";

const POLL_EVERY_MS = 1000;
// The least time between two requests, which limits the reads that scrolling causes.
const POLL_PAUSE_MS = 100;

/** The paths on the screen. @type {Set<string>} */
let paths = new Set();
let isDrawPending = false;
// Whether the next request should not wait for its second.
let isUrgent = false;
let ensemble = "";
// The znode that was selected when the search was last in view.
let selectedInSearch = "";

function draw() {
  isDrawPending = false;
  const before = paths;
  paths = new Set([...drawTree(), ...drawDetails()]);
  drawOwners();
  isUrgent ||= [...paths].some((path) => !before.has(path));
  document.title = `${brief(nameOf(state.selected))} · ${ensemble}`;
}

state.changed = () => {
  if (!isDrawPending && ensemble) requestAnimationFrame(draw);
  isDrawPending = Boolean(ensemble);
};

function followAddress() {
  const token = /^#token=(\w+)$/.exec(location.hash)?.[1];
  if (token) {
    setToken(token);
    // The token must not stay in the address, which users copy.
    history.replaceState(null, "", fragment(state.selected));
  }
  let path = location.hash.slice(1);
  try {
    path = decodeURIComponent(path);
  } catch {
    // A typed percent sign stands for itself.
  }
  state.selected = `/${path.split("/").filter(Boolean).join("/")}`;
  revealSelection();
  state.changed();
}

/** @param {boolean} isSearch */
function showPane(isSearch) {
  if (!byId("search-pane").hidden) selectedInSearch = state.selected;
  for (const name of ["tree", "search"]) {
    const isShown = isSearch === (name === "search");
    byId(`${name}-pane`).hidden = !isShown;
    byId(`${name}-tab`).ariaPressed = String(isShown);
  }
  const form = /** @type {HTMLFormElement} */ (byId("search"));
  // The root of the last search stays, unless the user has since selected a parent in the tree.
  const isParent = rows.get(state.selected)?.stat?.numChildren;
  if (isSearch && isParent && state.selected !== selectedInSearch) form.root.value = state.selected;
  (isSearch ? form.pattern : byId("tree")).focus();
  revealSelection();
  state.changed();
}

/** @param {unknown} error */
function showConnection(error) {
  byId("connection").dataset.level = error ? "bad" : "good";
  show(byId("connection"), [!error], () => [error ? "Disconnected" : "Live"]);
  const text = error ? sentence(error) + (hasCode(error, UNAVAILABLE) ? " Retrying." : "") : "";
  show(byId("notice"), [text], () => [text && element("strong", "state", "Not connected"), text]);
  byId("main").classList.toggle("stale", Boolean(error));
}

async function introduce() {
  const { name, chroot, user, mayWrite } = await call("about", "/");
  [ensemble, state.mayWrite] = [name + chroot, mayWrite];
  byId("name").textContent = ensemble;
  byId("facts").textContent = user ? `Logged in as ${user}` : "";
  byId("mode").textContent = mayWrite ? "Writable" : "Read-only";
  byId("mode").className = mayWrite ? "badge warning" : "badge";
  if (!byId("main").hidden) return;
  byId("main").hidden = false;
  byId("tree").focus();
  draw();
}

byId("tree-tab").onclick = () => showPane(false);
byId("search-tab").onclick = () => showPane(true);
byId("dialog").onclose = () => {
  isUrgent = true;
};
window.onhashchange = followAddress;
window.onresize = state.changed;
window.onkeydown = (event) => {
  const { target } = event;
  const isTyping = target instanceof Element && target.closest("input, select, dialog");
  if (isTyping || event.ctrlKey || event.metaKey || !["/", "s"].includes(event.key)) return;
  event.preventDefault();
  showPane(event.key === "s");
  if (event.key === "/") byId("filter").focus();
};

followAddress();
let isConnected = false;
for (let polledAt = 0; ; await new Promise((resolve) => setTimeout(resolve, POLL_PAUSE_MS))) {
  // A hidden tab asks for nothing, so its watches end.
  if (document.hidden || (!isUrgent && Date.now() - polledAt < POLL_EVERY_MS)) continue;
  [isUrgent, polledAt] = [false, Date.now()];
  try {
    // After a failure, another process with other options may have the port.
    if (!isConnected) await introduce();
    await readRows(paths);
    showConnection(undefined);
    isConnected = true;
    state.changed();
  } catch (error) {
    showConnection(error);
    isConnected = false;
  }
}
