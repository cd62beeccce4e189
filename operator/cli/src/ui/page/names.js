// How the page shows the names of znodes: decoded, and shortened if they are long.

import { element, escapeCharacter, fragment, printable } from "./dom.js";
import { nameOf } from "./model.js";

// This fits the name of a Curator lock, and one line of a title.
const BRIEF_CHARACTERS_MAX = 60;
// The most characters that stay on each side of a difference: usually, and if space is short.
const CONTEXT = 12;
const NARROW_CONTEXT = 3;
// The characters that end a field of a URL or of a server's name.
const FIELD_END = /[/?&,;:]/;

/** Undoes percent-encoding, where the result is UTF-8. @param {string} name */
export function decode(name) {
  return name.replace(/(%[0-9a-f]{2})+/gi, (encoded) => {
    try {
      return decodeURIComponent(encoded);
    } catch {
      return encoded;
    }
  });
}

/** Decoding can produce control characters, which no name has. @param {string} name */
export const readable = (name) => printable(decode(name)).replace(/\p{Cc}/gu, escapeCharacter);

/** Returns the readable name, without its middle if it is long. @param {string} name */
export function brief(name) {
  const text = readable(name);
  const third = BRIEF_CHARACTERS_MAX / 3;
  return text.length > 3 * third ? `${text.slice(0, 2 * third)}…${text.slice(-third)}` : text;
}

/** @param {string} path */
export const briefPath = (path) => path.split("/").map(brief).join("/");

/** Links to a znode, whose stored name is the tooltip. @param {string} path */
export const link = (path, text = brief(nameOf(path))) =>
  element("a", { href: fragment(path), title: printable(nameOf(path)) }, text);

/** Whether either form of `name` has the lower-case `text`. */
export const contains = (/** @type {string} */ name, /** @type {string} */ text) =>
  name.toLowerCase().includes(text) ||
  (name.includes("%") && decode(name).toLowerCase().includes(text));

/** Returns the length of the common start. @type {(one: string, other: string) => number} */
function commonLength(one, other) {
  let length = 0;
  while (length < one.length && one[length] === other[length]) length++;
  return length;
}

/**
 * Returns the start of the field at `index`, or else that of the word.
 * @type {(text: string, index: number, context: number) => number}
 */
function startBefore(text, index, context) {
  if (index <= context) return 0;
  const before = text.slice(index - context, index).split("");
  const field = before.findLastIndex((it) => FIELD_END.test(it));
  const word = before.findLastIndex((it) => /[^\p{L}\p{N}]/u.test(it));
  return index - context + (field >= 0 ? field : word) + 1;
}

/** @type {(text: string, index: number, context: number) => number} */
function endAfter(text, index, context) {
  const length = text.slice(index, index + context).search(FIELD_END);
  return index + (length < 0 ? Math.ceil(context / 2) : Math.max(length, 1));
}

/**
 * Keeps the surroundings of each difference, and all text after the last one. `needed` is the
 * length up to the last difference.
 * @type {(text: string, differences: number[], context: number) => {text: string, needed: number}}
 */
function excerpt(text, differences, context) {
  let shown = "";
  let end = 0;
  for (const difference of differences) {
    if (difference < end) continue;
    const start = Math.max(end, startBefore(text, difference, context));
    shown += start > end ? "…" : "";
    end = endAfter(text, difference, context);
    shown += text.slice(start, end);
  }
  return { text: shown + text.slice(end), needed: shown.length - end + Math.max(...differences) };
}

/**
 * Returns the readable form of `names[index]`. If it has more than `room` characters, it loses
 * the parts that it shares with its neighbors, so that the differences stay in view.
 * @type {(names: string[], index: number, room: number) => string}
 */
export function distinguish(names, index, room) {
  const text = readable(names[index]);
  if (text.length <= room) return text;
  // The first and the last name show where the whole list begins to differ.
  const nearby = [0, index - 1, index + 1, names.length - 1];
  const others = nearby.filter((it) => it !== index && names[it]);
  const differences = others.map((it) => commonLength(text, readable(names[it])));
  differences.sort((one, other) => one - other);
  const fits = (/** @type {number} */ needed) => needed + CONTEXT / 2 <= room;
  if (differences.every(fits)) return text;
  const usual = excerpt(text, differences, CONTEXT);
  return fits(usual.needed) ? usual.text : excerpt(text, differences, NARROW_CONTEXT).text;
}

/** Returns the brief names of znodes. Those that would be equal show their differences instead. */
export function distinctNames(/** @type {string[]} */ paths) {
  const alike = Map.groupBy([...new Set(paths.map(nameOf))].sort(), brief);
  return paths.map(nameOf).map((name) => {
    const names = alike.get(brief(name)) ?? [];
    if (names.length === 1) return brief(name);
    const text = distinguish(names, names.indexOf(name), BRIEF_CHARACTERS_MAX);
    return text.length > BRIEF_CHARACTERS_MAX ? `${text.slice(0, BRIEF_CHARACTERS_MAX)}…` : text;
  });
}
