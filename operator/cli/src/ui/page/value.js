// Turns the bytes of a value into text to show or edit, and edited text back into bytes.

import { element, hex, printable } from "./dom.js";

// Longer JSON gets no colors, which need an element for each token.
const COLORED_CHARACTERS_MAX = 200_000;
const LINE_END = /\r\n|\r|\n/g;
const JSON_TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|[{}[\],:]|[^\s{}[\],:"]+/g;

/** @param {string} base64 */
export function fromBase64(base64) {
  const characters = atob(base64);
  return new Uint8Array(characters.length).map((_, index) => characters.charCodeAt(index));
}

/** @param {Uint8Array} bytes */
export const toBase64 = (bytes) =>
  btoa(Array.from(bytes, (it) => String.fromCharCode(it)).join(""));

/** Returns the bytes to show and edit. @param {import("./calls.js").Data} value */
export const contentOf = (value) => fromBase64(value.unpacked ?? value.data ?? "");

/** Whether `text` is a JSON object or array. @param {string} text */
export function isJson(text) {
  try {
    return /^\s*[{[]/.test(text) && Boolean(JSON.parse(text));
  } catch {
    return false;
  }
}

/** Changes only white space. Parsing would round large numbers. @param {string} json */
export function indent(json) {
  let depth = 0;
  const lineEnd = (/** @type {number} */ change) => {
    depth += change;
    return `\n${"  ".repeat(Math.min(depth, 40))}`;
  };
  const indented = (json.match(JSON_TOKEN) ?? []).map((token, index, tokens) => {
    if ("{[".includes(token)) return "]}".includes(tokens[index + 1]) ? token : token + lineEnd(1);
    if ("]}".includes(token)) return "{[".includes(tokens[index - 1]) ? token : lineEnd(-1) + token;
    return token === "," ? `,${lineEnd(0)}` : token === ":" ? ": " : token;
  });
  return indented.join("");
}

/** Returns indented JSON with colors. @param {string} json */
export function highlight(json) {
  const text = printable(indent(json));
  if (text.length > COLORED_CHARACTERS_MAX) return text;
  const colored = document.createDocumentFragment();
  let end = 0;
  for (const { 0: token, index } of text.matchAll(JSON_TOKEN)) {
    if ("{}[],:".includes(token)) continue;
    const isKey = text[index + token.length] === ":";
    const kind = isKey ? "key" : token[0] === '"' ? "string" : "number";
    colored.append(text.slice(end, index), element("span", kind, token));
    end = index + token.length;
  }
  colored.append(text.slice(end));
  return colored;
}

/** Returns 16 bytes per line. @type {(bytes: Uint8Array, isDump?: boolean) => string} */
export function toHex(bytes, isDump = false) {
  const lines = [];
  for (let offset = 0; offset < bytes.length; offset += 16) {
    const part = [...bytes.subarray(offset, offset + 16)];
    const digits = part.map((byte) => hex(byte, 2)).join(" ");
    const ascii = String.fromCharCode(...part).replace(/[^ -~]/g, ".");
    lines.push(isDump ? `${hex(offset, 6)}  ${digits.padEnd(47)}  ${ascii}` : digits);
  }
  return lines.join("\n");
}

/** @param {string} text */
export function fromHex(text) {
  const digits = text.replace(/\s/g, "");
  if (digits.length % 2 || /[^0-9a-f]/i.test(digits)) {
    throw new Error("each byte needs two hexadecimal digits");
  }
  return Uint8Array.from(digits.match(/../g) ?? [], (pair) => Number.parseInt(pair, 16));
}

/**
 * A text area turns every line end into a line feed. This gives each unchanged line its own end
 * back, and any other line the end of the line that was in its place.
 * @type {(edited: string, original: string) => string}
 */
export function restoreLineEnds(edited, original) {
  const ends = original.match(LINE_END) ?? [];
  const before = original.split(LINE_END);
  const lines = edited.split("\n");
  // Equal lines, such as empty ones, are told apart by their distance from the start or the end.
  const added = lines.length - before.length;
  const lastChange = lines.findLastIndex((line, index) => line !== before[index - added]);
  const places = Map.groupBy([...before.keys()].reverse(), (index) => before[index]);
  let place = -1;
  const restored = lines.slice(0, -1).map((line, index) => {
    place = index > lastChange ? index - added : (places.get(line)?.pop() ?? place + 1);
    return line + (ends[place] ?? ends.at(-1) ?? "\n");
  });
  return restored.join("") + lines.at(-1);
}
