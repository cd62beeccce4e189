// Shows the client behind ephemeral znodes, and the order of sequential ones, such as the queue of
// a lock.

import { call } from "./calls.js";
import { byId, element, formatAge, formatCount, heading } from "./dom.js";
import { printable, sentence, show, table } from "./dom.js";
import { isEphemeral, join, list, nameOf, parentOf, Resource, rows, state } from "./model.js";
import { distinguish, link, readable } from "./names.js";

/** @import { Sibling, Stat } from "./calls.js" */

// Only the parent's list tells whether such a name is sequential.
const MAY_BE_SEQUENTIAL = /\d{10}$/;
// What fits into one line of the first column.
const LINE_CHARACTERS = 30;
// A larger parent is not listed just to look for a queue.
const CHILDREN_MAX = 10_000;
// A client can move to another server without a change of any znode.
const REFRESH_MS = 30_000;
// Each lookup makes every server read a file, so a busy lock must not cause many.
const PAUSE_MS = 2000;

/** @type {Resource<{asked: string[], found: import("./calls.js").Results["owners"]}>} */
const owners = new Resource();

/**
 * @typedef {object} Group the znodes whose owners are shown together
 * @property {string} parent
 * @property {string[]} names
 * @property {Sibling[]} shown the first ones, with their indexes in `names`
 * @property {boolean} isQueue
 */

/** Returns the sequential children if one has an owner, or else the others that have one. */
function childrenOf(/** @type {string} */ parent) {
  const count = rows.get(parent)?.stat?.numChildren ?? 0;
  // Listing an idle lock sets the watch that shows its first waiter at once.
  const listed = count <= CHILDREN_MAX ? list(parent) : undefined;
  const { names = [], queueStart = 0, first = [] } = listed ?? {};
  const owned = first.filter((it) => isEphemeral(it.stat));
  if (owned.every((it) => it.index < queueStart)) {
    return { parent, names, shown: owned, isQueue: false };
  }
  // A persistent znode keeps its place, because it blocks a lock like any other.
  const queue = first.filter((it) => it.index >= queueStart);
  const shown = queue.map(({ index, stat }) => ({ index: index - queueStart, stat }));
  return { parent, names: names.slice(queueStart), shown, isQueue: true };
}

/** @type {(path: string) => Group} */
function groupOf(path) {
  const stat = rows.get(path)?.stat;
  if (!stat || !isEphemeral(stat)) return childrenOf(path);
  const parent = parentOf(path);
  const group = MAY_BE_SEQUENTIAL.test(path) ? childrenOf(parent) : undefined;
  const index = group?.isQueue ? group.names.indexOf(nameOf(path)) : -1;
  if (!group || index < 0) {
    return { parent, names: [nameOf(path)], shown: [{ index: 0, stat }], isQueue: false };
  }
  if (group.shown.every((it) => it.index !== index)) group.shown.push({ index, stat });
  return group;
}

/** Shortens a name of more than four lines. @type {(names: string[], index: number) => string} */
function label(names, index) {
  const whole = readable(names[index]);
  if (whole.length <= 4 * LINE_CHARACTERS) return whole;
  return `${distinguish(names, index, LINE_CHARACTERS).slice(0, 2 * LINE_CHARACTERS)}…`;
}

/** The names do not tell a lock from a semaphore or a registry, so this names no holder. */
function title(/** @type {Group} */ { names, shown, isQueue }) {
  const note = (/** @type {string} */ text) => element("span", "muted", text);
  const total = formatCount(names.length);
  if (isQueue) return heading("Sequential znodes", note(`${total} in the order of their numbers`));
  const part = names.length > shown.length && note(`${shown.length} of ${total} children`);
  return heading(names.length > 1 ? "Owners" : "Owner", part);
}

/** @type {(first: Node | string, second: string) => HTMLElement} */
const twoLines = (first, second) => element("div", {}, first, element("span", "note", second));

/** Returns the cells for the session and, if it is known, for its client. */
function describe(/** @type {Stat | null} */ stat) {
  if (!stat || !isEphemeral(stat)) return [stat ? "None: persistent" : "No access", ""];
  const session = stat.ephemeralOwner;
  const owner = owners.value?.found[session];
  const absence = owner === null ? "Not connected" : "Unknown: a server does not respond";
  const id = element("span", "session", session);
  if (!owner) return [id, owners.value?.asked.includes(session) && absence];
  const [name, ...rest] = [owner.pod, owner.address, owner.user].flatMap((it) => it || []);
  return [twoLines(id, `on ${owner.server}`), twoLines(name, printable(rest.join(" · ")))];
}

/** @param {Stat | null} stat */
const ageOf = (stat) => (stat ? `created ${formatAge(stat.ctime)}` : "");

export function drawOwners() {
  const group = groupOf(state.selected);
  const { parent, names, shown, isQueue } = group;
  const sessions = shown.flatMap(({ stat }) =>
    stat && isEphemeral(stat) ? stat.ephemeralOwner : [],
  );
  const asked = [...new Set(sessions)].sort();
  if (state.isZab && asked.length > 0) {
    const load = async () => ({ asked, found: await call("owners", "/", { sessions: asked }) });
    owners.update([...asked, Math.floor(Date.now() / REFRESH_MS)].join(), load, PAUSE_MS);
  }
  const entries = shown.map((it) => [it.index, names[it.index], ageOf(it.stat)]);
  const inputs = [state.selected, JSON.stringify([entries, sessions]), names.length, isQueue];
  show(byId("owners"), [...inputs, owners.value, owners.error], () => {
    if (shown.length === 0) return [];
    const cells = shown.map(({ index, stat }) => {
      const path = join(parent, names[index]);
      const name = path === state.selected ? label(names, index) : link(path, label(names, index));
      const place = isQueue && element("span", "badge plain", formatCount(index + 1));
      return [element("div", "place", place, twoLines(name, ageOf(stat))), ...describe(stat)];
    });
    return [
      title(group),
      table(["Znode", "Session", owners.value ? "Client" : ""], cells),
      Boolean(owners.error) && element("p", "note", sentence(owners.error)),
    ];
  });
}
