// What the page knows about the tree, and when it asks again.

import { call, hasCode, UNAVAILABLE } from "./calls.js";
import { fragment } from "./dom.js";

// A longer list is megabytes for the server to send, so the user must ask for it.
const UNASKED_CHILDREN_MAX = 100_000;
// A changing parent is listed again after this time for each child: 20 s for 100,000.
const PAUSE_PER_CHILD_MS = 0.2;
// A larger parent is not listed just to watch it again. Its Stat shows a change within seconds.
const REWATCHED_CHILDREN_MAX = 10_000;
const RETRY_MS = 1000;
// The rows that are remembered, so that scrolling back shows them at once.
const ROWS_MAX = 5000;
// A request that takes longer counts as a lost connection.
const ROWS_TIMEOUT_MS = 10_000;

export const state = {
  selected: "/",
  mayWrite: false,
  isZab: false,
  // The id of the command's session. Another session can see another tree with the same versions.
  session: "",
  // Counts the writes that the user has submitted.
  writes: 0,
  // Counts the changes that add or remove lines of the tree.
  layout: 0,
  // Draws the page, and asks soon for the rows that have come into view.
  changed: () => {},
};

/** @type {Map<string, import("./calls.js").Row>} */
export const rows = new Map();
/** @type {Map<string, Resource<import("./calls.js").Children>>} */
export const listings = new Map();
export const opened = new Set(["/"]);
/** The large parents that the user wants listed. @type {Set<string>} */
export const confirmed = new Set();
/** The znodes whose change the tree has yet to mark. @type {Set<string>} */
export const changes = new Set();
/** The paths of the last request. @type {Set<string>} */
let watched = new Set();

/** @type {(parent: string, name: string) => string} */
export const join = (parent, name) => `${parent === "/" ? "" : parent}/${name}`;
/** @param {string} path */
export const nameOf = (path) => path.slice(path.lastIndexOf("/") + 1) || "/";
/** @param {string} path */
export const parentOf = (path) => path.slice(0, path.lastIndexOf("/")) || "/";
/** Returns the root first. @type {(path: string) => string[]} */
export const ancestors = (path) =>
  path === "/" ? [] : [...ancestors(parentOf(path)), parentOf(path)];
/** @param {import("./calls.js").Stat | null | undefined} stat */
export const isEphemeral = (stat) => Boolean(stat && stat.ephemeralOwner !== "0x0");
/** @param {string} path */
export const go = (path) => location.assign(fragment(path));

/**
 * The result of a call, which is repeated when the version of its znode or the session changes.
 * @template T
 */
export class Resource {
  /** @type {T | undefined} */ value;
  /** @type {unknown} */ error;
  /** @type {string | undefined} */ version;
  nextAt = 0;

  /** @param {string} znodeVersion @param {() => Promise<T>} load */
  async update(znodeVersion, load, pauseMs = 0) {
    const version = `${state.session} ${znodeVersion}`;
    if (version === this.version || Date.now() < this.nextAt) return;
    this.nextAt = Infinity;
    try {
      Object.assign(this, { value: await load(), error: undefined, version });
    } catch (error) {
      if (!hasCode(error, UNAVAILABLE)) Object.assign(this, { value: undefined, error, version });
    }
    this.nextAt = Date.now() + (version === this.version ? pauseMs : Math.max(pauseMs, RETRY_MS));
    state.changed();
  }
}

/** @param {string} path */
export const needsConfirmation = (path) =>
  (rows.get(path)?.stat?.numChildren ?? 0) > UNASKED_CHILDREN_MAX && !confirmed.has(path);

/** Returns the children as last listed, and lists them if they have changed. */
export function list(/** @type {string} */ path) {
  const { stat, watchId } = rows.get(path) ?? {};
  /** @type {Resource<import("./calls.js").Children>} */
  const listing = listings.get(path) ?? new Resource();
  listings.set(path, listing);
  if (stat && !needsConfirmation(path)) {
    const load = async () => {
      const children = await call("children", path).finally(() => state.layout++);
      const before = new Set((listing.value ?? children).names);
      for (const name of children.names) if (!before.has(name)) changes.add(join(path, name));
      return children;
    };
    // Only listing the children sets the watch on them.
    const watch = stat.numChildren <= REWATCHED_CHILDREN_MAX && watchId;
    const version = [stat.cZxid, stat.cversion, stat.aclVersion, watch].join();
    listing.update(version, load, stat.numChildren * PAUSE_PER_CHILD_MS);
  }
  return listing.value;
}

/** Lets the next change of each parent show at once, however large the parent is. */
export function endPauses() {
  for (const listing of listings.values()) if (listing.nextAt < Infinity) listing.nextAt = 0;
}

/** @type {(path: string, isOpen: boolean) => void} */
export function setOpen(path, isOpen) {
  if (isOpen) opened.add(path);
  else opened.delete(path);
  state.layout++;
}

/** Reads the rows of `paths`, and forgets what is no longer needed. @param {Set<string>} paths */
export async function readRows(paths) {
  const signal = AbortSignal.timeout(ROWS_TIMEOUT_MS);
  const result = await call("rows", "/", { paths: [...paths] }, { signal });
  state.isZab = result.isZab;
  if (state.session !== result.session) {
    state.session = result.session;
    state.layout++;
    rows.clear();
    watched = new Set();
    endPauses();
  }
  const version = (/** @type {import("./calls.js").Row | undefined} */ row) =>
    [row?.problem, row?.stat?.mZxid, row?.stat?.pZxid, row?.stat?.aclVersion].join();
  if (rows.size > ROWS_MAX) rows.clear();
  [...paths].forEach((path, index) => {
    const [before, row] = [rows.get(path), result.rows[index]];
    const hadNote = needsConfirmation(path);
    rows.set(path, row);
    if (watched.has(path) && version(before) !== version(row)) changes.add(path);
    const hasOtherLines = hadNote || needsConfirmation(path) || before?.problem !== row.problem;
    if (opened.has(path) && hasOtherLines) state.layout++;
  });
  watched = paths;
  for (const path of listings.keys()) {
    if (!opened.has(path) && !paths.has(path)) listings.delete(path);
  }
}
