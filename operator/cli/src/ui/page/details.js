// The selected znode: its value, Stat and ACL, and what can be done with it.

import { call } from "./calls.js";
import { createChild, deleteZnode, editAcl } from "./dialogs.js";
import { button, byId, element, flash, formatAge, formatBytes, formatCount } from "./dom.js";
import { heading, printable, sentence, show, table } from "./dom.js";
import { ancestors, isEphemeral, nameOf, Resource, rows, state } from "./model.js";
import { brief, decode, link, readable } from "./names.js";
import { exportSubtree, forgetSizes } from "./subtree.js";
import { buildValue } from "./value_card.js";

/** @import { Acl, Data, Row, Stat } from "./calls.js" */

const PERMISSIONS = { c: "create", d: "delete", r: "read", w: "write", a: "admin" };
const PROBLEMS = {
  missing: "This znode does not exist. It appears here when it is created.",
  denied: "Its ACL does not let you read this znode, or list its children.",
  invalid: "No znode can have this path.",
};
/** @type {(keyof Stat)[]} */
const STAT_FIELDS = [
  "ctime", "mtime", "cZxid", "mZxid", "pZxid", "dataVersion", "cversion", "aclVersion",
];

/** @param {string} path */
const select = (path) => ({
  path,
  session: state.session,
  data: /** @type {Resource<Data>} */ (new Resource()),
  acl: /** @type {Resource<Acl>} */ (new Resource()),
  // Apache ZooKeeper counts a subtree only on request.
  count: /** @type {Resource<number>} */ (new Resource()),
  // The form of the value that the user chose, and the version that is on the screen.
  choice: { view: "", encoding: "" },
  shownZxid: "",
});
let current = select("");

/** @param {Row} row */
function drawTotals({ stat, descendants }) {
  const { path, count } = current;
  const below = descendants ?? (count.value && count.value - 1);
  const age = stat && formatAge(stat.mtime);
  const total = (/** @type {string} */ name, /** @type {Node | string} */ value) =>
    element("div", {}, element("dt", {}, name), element("dd", {}, value));
  const load = () => count.update(String(Date.now()), () => call("count", path));
  show(byId("totals"), [count, stat?.dataLength, stat?.numChildren, below, age], () => {
    if (!stat || !age) return [];
    return [
      total("Data", formatBytes(stat.dataLength)),
      total("Children", formatCount(stat.numChildren)),
      total("Znodes below", below === undefined ? button("Count", load) : formatCount(below)),
      total("Modified", age),
    ];
  });
}

/** Shows a name in full if the title has it decoded or shortened. @param {string} name */
function buildName(name) {
  if (brief(name) === printable(name)) return [];
  const summary = element("summary", {}, "As it is stored");
  const stored = element("details", {}, summary, element("code", {}, printable(name)));
  return [heading("Name"), element("code", {}, readable(name)), decode(name) !== name && stored];
}

/** @param {Acl} value */
function buildAcl(value) {
  const entries = value.acl.map(({ scheme, id, permissions }) => {
    const granted = Object.entries(PERMISSIONS).filter(([letter]) => permissions.includes(letter));
    const badges = granted.map(([, name]) => element("span", "badge", name));
    const who = element("code", {}, printable(`${scheme}:${id}`));
    return [element("div", {}, who, element("div", "line permissions", ...badges))];
  });
  const edit = state.mayWrite && button("Edit", () => editAcl(current.path, value), "end");
  return [heading("ACL", edit), table([], entries)];
}

/**
 * @template T
 * @param {string} title
 * @param {Resource<T> | undefined} resource
 * @param {(value: T) => import("./dom.js").Child[]} build
 */
function drawCard(title, resource, build) {
  const { value, error } = resource ?? {};
  const { view, encoding } = current.choice;
  show(byId(title.toLowerCase()), [resource, value, error, view, encoding], () => {
    if (value) return build(value);
    const text = error ? sentence(error) : "Loading…";
    return resource ? [heading(title, element("span", "muted", text))] : [];
  });
}

/** Keeps the reader's place in a value that changes. @param {Resource<Data> | undefined} data */
function drawValue(data) {
  const before = byId("value").querySelector("pre");
  const place = { top: before?.scrollTop, left: before?.scrollLeft };
  const hasFocus = document.activeElement === before;
  drawCard("Value", data, (value) => buildValue(current.path, value, current.choice));
  const after = byId("value").querySelector("pre");
  if (!after || after === before || after.className !== before?.className) return;
  after.scrollTo(place);
  if (hasFocus) after.focus({ preventScroll: true });
}

/** Returns the paths whose rows it needs. */
export function drawDetails() {
  const path = state.selected;
  if (path !== current.path) {
    current = select(path);
    forgetSizes();
  } else if (state.session !== current.session) {
    // These are read only on request, so they would stay.
    Object.assign(current, { session: state.session, count: new Resource() });
    forgetSizes();
  }
  const { data, acl } = current;
  const row = rows.get(path) ?? {};
  const { stat, problem } = row;
  if (stat) data.update(`${stat.mZxid} ${stat.aclVersion}`, () => call("data", path));
  // The ADMIN permission alone allows reading the ACL, and so repairing it.
  const hasAcl = Boolean(stat) || problem === "denied";
  // Without a Stat, the page knows only of the user's own changes.
  const aclVersion = stat ? `${stat.cZxid} ${stat.aclVersion}` : String(state.writes);
  if (hasAcl) acl.update(aclVersion, () => call("acl", path));

  show(byId("path"), [path], () => [
    ...ancestors(path).map((it) => link(it, it === "/" ? it : `${brief(nameOf(it))}/`)),
    element("strong", {}, brief(nameOf(path))),
  ]);
  show(byId("full-name"), [path], () => buildName(nameOf(path)));
  const remove = () => deleteZnode(path, rows.get(path)?.stat ?? /** @type {Stat} */ (stat));
  const mayWrite = state.mayWrite && Boolean(stat);
  show(byId("actions"), [path, stat?.cZxid, mayWrite], () => [
    button("Copy path", () => navigator.clipboard.writeText(path)),
    stat && !isEphemeral(stat) && button("Export", () => exportSubtree(path)),
    mayWrite && !isEphemeral(stat) && button("New child", () => createChild(path, acl.value)),
    mayWrite && path !== "/" && button("Delete", remove, "danger"),
  ]);
  show(byId("problem"), [problem], () => [problem && PROBLEMS[problem]]);
  drawTotals(row);
  drawValue(stat && data);
  drawCard("ACL", hasAcl ? acl : undefined, buildAcl);
  byId("sizes").hidden = !stat?.numChildren;
  show(byId("stat"), [JSON.stringify(stat)], () => {
    const fields = stat && STAT_FIELDS.map((name) => [name, String(stat[name])]);
    return fields ? [heading("Stat"), table([], fields)] : [];
  });
  const zxid = data.value?.stat.mZxid ?? "";
  if (current.shownZxid && zxid !== current.shownZxid) flash(byId("value"));
  current.shownZxid = zxid;
  return [...ancestors(path), path];
}
