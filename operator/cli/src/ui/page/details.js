// The selected znode: its value, Stat and ACL, and what can be done with it.

import { call } from "./calls.js";
import { createChild, deleteZnode, editAcl, editData } from "./dialogs.js";
import { button, byId, element, flash, formatAge, formatBytes, formatCount } from "./dom.js";
import { heading, link, printable, sentence, show, table } from "./dom.js";
import { ancestors, isEphemeral, nameOf, Resource, rows, state } from "./model.js";
import { exportSubtree, forgetSizes } from "./subtree.js";
import { fromBase64, highlight, isJson, toHex, toText } from "./value.js";

/** @import { Acl, Data, Row, Stat } from "./calls.js" */

// A browser needs seconds to lay out more. Edit and Export have the whole value.
const SHOWN_BYTES_MAX = 1 << 20;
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
  data: /** @type {Resource<Data>} */ (new Resource()),
  acl: /** @type {Resource<Acl>} */ (new Resource()),
  // Apache ZooKeeper counts a subtree only on request.
  count: /** @type {Resource<number>} */ (new Resource()),
  // The form of the value that the user chose, and the version that is on the screen.
  view: "",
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
  show(byId("totals"), [path, stat?.dataLength, stat?.numChildren, below, age], () => {
    if (!stat || !age) return [];
    return [
      total("Data", formatBytes(stat.dataLength)),
      total("Children", formatCount(stat.numChildren)),
      total("Znodes below", below === undefined ? button("Count", load) : formatCount(below)),
      total("Modified", age),
    ];
  });
}

/** @param {Data} value */
function buildValue(value) {
  const bytes = fromBase64(value.data ?? "");
  const text = toText(bytes);
  const views = text === undefined ? ["Hex"] : [...(isJson(text) ? ["JSON"] : []), "Text", "Hex"];
  const view = views.includes(current.view) ? current.view : views[0];
  const choices = views.map((name) => {
    const choose = () => {
      current.view = name;
      state.changed();
    };
    return Object.assign(button(name, choose), { ariaPressed: String(name === view) });
  });
  const isCut = bytes.length > SHOWN_BYTES_MAX;
  const content = () => {
    if (view === "Hex" || !text) return toHex(bytes.subarray(0, SHOWN_BYTES_MAX), true);
    return view === "JSON" && !isCut ? highlight(text) : printable(text.slice(0, SHOWN_BYTES_MAX));
  };
  return [
    heading(
      "Value",
      value.isGzip && element("span", "badge", `gzip, ${formatBytes(bytes.length)} unpacked`),
      isCut && element("span", "muted", `The first ${formatBytes(SHOWN_BYTES_MAX)}`),
      !bytes.length && element("span", "muted", value.data === null ? "Null" : "Empty"),
      element("div", "tabs end", ...(bytes.length ? choices : [])),
      state.mayWrite && button("Edit", () => editData(current.path, value)),
    ),
    bytes.length > 0 && element("pre", { className: view.toLowerCase(), tabIndex: 0 }, content()),
  ];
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
  show(byId(title.toLowerCase()), [resource, value, error, current.view], () => {
    if (value) return build(value);
    const text = error ? sentence(error) : "Loading…";
    return resource ? [heading(title, element("span", "muted", text))] : [];
  });
}

/** Returns the paths whose rows it needs. */
export function drawDetails() {
  const path = state.selected;
  if (path !== current.path) {
    current = select(path);
    forgetSizes();
  }
  const { data, acl } = current;
  const row = rows.get(path) ?? {};
  const { stat, problem } = row;
  if (stat) data.update(`${stat.mZxid} ${stat.aclVersion}`, () => call("data", path));
  // The ADMIN permission alone allows reading the ACL, and so repairing it.
  const hasAcl = Boolean(stat) || problem === "denied";
  if (hasAcl) acl.update(`${stat?.cZxid} ${stat?.aclVersion}`, () => call("acl", path));

  show(byId("path"), [path], () => [
    ...ancestors(path).map((it) => link(it, it === "/" ? it : `${nameOf(it)}/`)),
    element("strong", {}, printable(nameOf(path))),
  ]);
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
  drawCard("Value", stat && data, buildValue);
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
