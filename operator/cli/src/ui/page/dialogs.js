// The dialogs that change znodes. Each write names the version that its dialog showed.

import { call, CONFLICT, hasCode } from "./calls.js";
import { button, byId, element, formatZnodes, printable, sentence } from "./dom.js";
import { go, join, listings, nameOf, parentOf, state } from "./model.js";
import { fromBase64, fromHex, fromText, indent, isJson, toBase64 } from "./value.js";
import { toHex, toText } from "./value.js";

/** @import { Acl, Data, Stat } from "./calls.js" */
/** @import { Child } from "./dom.js" */

const dialog = /** @type {HTMLDialogElement} */ (byId("dialog"));
let hasInput = false;

dialog.oninput = () => {
  hasInput = true;
};
// Escape must not discard what the user has typed. Cancel does.
dialog.onkeydown = (event) => {
  if (event.key === "Escape" && hasInput) event.preventDefault();
};
dialog.oncancel = (event) => {
  if (hasInput) event.preventDefault();
};
window.onbeforeunload = (event) => {
  if (dialog.open && hasInput) event.preventDefault();
};

/** @type {(label: string, control: HTMLElement) => HTMLElement} */
const field = (label, control) => element("label", "field", label, control);

/** @type {(value: string, rows: number) => HTMLTextAreaElement} */
const textArea = (value, rows) => element("textarea", { value, rows, spellcheck: false });

/** @param {Acl | undefined} acl */
const aclText = (acl) =>
  acl?.acl.map((it) => `${it.scheme}:${it.id}:${it.permissions}`).join("\n") ?? "";

/**
 * Opens the dialog, and returns its main button. The dialog stays open if `submit` fails.
 * @type {(title: string, verb: string, content: Child[], submit: () => Promise<void>) =>
 *   HTMLButtonElement}
 */
function open(title, verb, content, submit) {
  const problem = element("p", { className: "notice", role: "alert" });
  problem.dataset.level = "bad";
  const main = element("button", { type: "submit", className: "primary" }, verb);
  const actions = element("div", "line", button("Cancel", () => dialog.close(), "end"), main);
  const header = element("h2", { id: "dialog-title" }, printable(title));
  const form = element("form", { autocomplete: "off" }, header, ...content, problem, actions);
  form.onsubmit = async (event) => {
    event.preventDefault();
    main.disabled = true;
    try {
      await submit();
      dialog.close();
    } catch (error) {
      problem.textContent = sentence(error);
    }
    main.disabled = false;
    // A disabled button loses the focus, and Escape would then bypass the dialog.
    if (dialog.open) (form.querySelector("textarea") ?? main).focus();
    // The user's own change shows at once, however large the parent is.
    for (const listing of listings.values()) if (listing.nextAt < Infinity) listing.nextAt = 0;
    state.changed();
  };
  hasInput = false;
  dialog.replaceChildren(form);
  dialog.showModal();
  return main;
}

/**
 * Edits a text. After a conflict, the dialog also shows the server's text, and replaces that only
 * if the user submits again.
 * @template {{stat: Stat}} T
 * @param {string} title
 * @param {T} shown
 * @param {object} editor
 * @param {string} editor.label
 * @param {(it: T) => string} editor.format
 * @param {() => Promise<T>} editor.read
 * @param {(text: string, seen: T) => Promise<unknown>} editor.write
 * @param {(area: HTMLTextAreaElement) => Child} [editor.tools]
 */
function edit(title, shown, { label, format, read, write, tools }) {
  const area = textArea(format(shown), 16);
  const unchanged = area.value;
  const theirs = Object.assign(textArea("", 16), { readOnly: true, id: "theirs" });
  const sides = element("div", "sides", field(label, area));
  let seen = shown;
  area.setSelectionRange(0, 0);
  const main = open(title, "Save", [sides, tools?.(area)], async () => {
    if (area.value === unchanged && seen === shown) return;
    try {
      await write(area.value, seen);
    } catch (error) {
      if (!hasCode(error, CONFLICT)) throw error;
      seen = await read();
      theirs.value = format(seen);
      sides.replaceChildren(field("Yours", area), field("Now on the server", theirs));
      main.textContent = "Replace with yours";
      throw new Error("another client has changed it meanwhile, so nothing was saved");
    }
  });
}

/** @param {HTMLTextAreaElement} area */
function jsonTools(area) {
  const warning = element("span", "state");
  warning.dataset.level = "warning";
  const format = button("Indent", () => {
    area.value = indent(area.value);
  });
  area.oninput = () => {
    format.disabled = !isJson(area.value);
    warning.textContent = format.disabled ? "This is no longer valid JSON." : "";
  };
  return element("div", "line", format, warning);
}

/** @type {(path: string, shown: Data) => void} */
export function editData(path, shown) {
  const bytes = (/** @type {Data} */ it) => fromBase64(it.data ?? "");
  const text = toText(bytes(shown));
  const isHex = text === undefined;
  edit(`Edit ${path}`, shown, {
    label: `Value${isHex ? " in hex" : ""}${shown.isGzip ? ", saved with gzip" : ""}`,
    format: (it) => (isHex ? undefined : toText(bytes(it))) ?? toHex(bytes(it)),
    read: () => call("data", path),
    write: (edited, { stat, isGzip }) => {
      const data = toBase64(isHex ? fromHex(edited) : fromText(edited, text));
      return call("setData", path, { data, isGzip, seen: stat });
    },
    tools: isJson(text ?? "") ? jsonTools : undefined,
  });
}

/** @type {(path: string, shown: Acl) => void} */
export function editAcl(path, shown) {
  edit(`Edit the ACL of ${path}`, shown, {
    label: "One scheme:id:permissions per line, such as world:anyone:r or auth::cdrwa",
    format: aclText,
    read: () => call("acl", path),
    write: (acl, { stat }) => call("setAcl", path, { acl, seen: stat }),
  });
}

/** The child starts with its parent's ACL. @type {(parent: string, shown?: Acl) => void} */
export function createChild(parent, shown) {
  const name = element("input", { required: true, pattern: "[^\\/]+", spellcheck: false });
  const [value, acl] = [textArea("", 8), textArea(aclText(shown), 2)];
  const sequential = element("input", { type: "checkbox" });
  const option = element("label", {}, sequential, " Append a sequence number");
  const fields = [field("Name", name), option, field("Value", value), field("ACL", acl)];
  open(`New child of ${parent}`, "Create", fields, async () => {
    const data = toBase64(fromText(value.value, ""));
    const request = { data, acl: acl.value, isSequential: sequential.checked };
    go(await call("create", join(parent, name.value), request));
  });
}

/** @type {(path: string, seen: Stat) => void} */
export function deleteZnode(path, seen) {
  const isRecursive = seen.numChildren > 0;
  const question = element("p", {}, isRecursive ? "Counting…" : "This cannot be undone.");
  const name = element("input", { spellcheck: false });
  const check = isRecursive && field(`Type ${printable(nameOf(path))} to confirm`, name);
  let count = 0;
  const recount = async () => {
    count = await call("count", path);
    question.textContent = `This deletes ${formatZnodes(count)}, and cannot be undone.`;
  };
  const main = open(`Delete ${path}`, "Delete", [question, check], async () => {
    try {
      await call("delete", path, { isRecursive, count, seen });
    } catch (error) {
      if (isRecursive && hasCode(error, CONFLICT)) await recount();
      throw error;
    }
    go(parentOf(path));
  });
  main.className = "primary danger";
  if (!isRecursive) return;
  const update = () => {
    main.disabled = count === 0 || name.value !== nameOf(path);
  };
  name.oninput = update;
  update();
  recount().then(update, (error) => question.replaceChildren(sentence(error)));
}
