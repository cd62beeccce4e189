// Asks before an ACL is saved that may have a password in place of a hash, and warns if it
// excludes the user.

import { call } from "./calls.js";
import { button, element, printable } from "./dom.js";

/** @import { Acl, Digest } from "./calls.js" */

const ALGORITHM_NOTE =
  "A hash locks its user out unless it has the algorithm of the servers' digestAlg, which is " +
  "SHA1 by default. The page cannot see that setting. For your own login, auth::cdrwa is safe.";

// An ensemble has one algorithm, so all dialogs share the choice.
const algorithm = element("select");

export class AclWarning {
  notice = element("div", { className: "notice", id: "acl-warning", role: "alert" });
  #anyway = element("input", { type: "checkbox" });
  /** The ids that the dialog started with. */
  #stored;
  /** The ids that the user has decided on. @type {Set<string>} */
  #decided = new Set();

  /** @param {Acl | undefined} shown */
  constructor(shown) {
    this.notice.dataset.level = "warning";
    this.#stored = new Set(shown?.acl.map((it) => it.id));
  }

  /** Whether the ACL in `area` may be saved. Otherwise the notice says why. */
  async accepts(/** @type {HTMLTextAreaElement} */ area) {
    if (this.#anyway.checked) return true;
    this.#clear();
    // The user's consent is only for the text that the notice is about.
    area.oninput = () => this.#clear();
    const { digests, algorithms, lacking } = await call("reviewAcl", "/", { acl: area.value });
    const unclear = digests.filter(
      ({ id, mayBeHash }) => !this.#decided.has(id) && !(mayBeHash && this.#stored.has(id)),
    );
    if (unclear.length > 0) {
      if (!algorithm.length) algorithm.append(...algorithms.map((it) => element("option", {}, it)));
      const menu = element("label", "line", "Hash with", algorithm);
      const questions = unclear.map((it) => this.#ask(it, area));
      this.notice.append(element("p", {}, ALGORITHM_NOTE), menu, ...questions);
      return false;
    }
    if (lacking.length === 0) return true;
    const warn = (/** @type {string} */ text) => this.notice.append(element("p", {}, text));
    if (lacking.includes("read")) warn("You would not be able to read this znode.");
    if (lacking.includes("admin")) warn("You would not be able to change this ACL again.");
    this.notice.append(element("label", "line", this.#anyway, "Use this ACL anyway"));
    return false;
  }

  /** A random password in Base64 looks like a hash, so only the user can tell. */
  #ask(/** @type {Digest} */ digest, /** @type {HTMLTextAreaElement} */ area) {
    const user = printable(digest.user);
    const text = digest.mayBeHash
      ? `Does the entry of ${user} have a password, or its hash?`
      : `The entry of ${user} has no password hash, so no login matches it.`;
    const decide = (/** @type {string} */ id) => {
      area.value = area.value.replaceAll(`:${digest.id}:`, () => `:${id}:`);
      this.#decided.add(id);
      question.remove();
      if (!this.notice.querySelector("button")) this.#clear();
    };
    const hashed = () => digest.hashedIds[algorithm.selectedIndex];
    const hash = button("Hash the password", () => decide(hashed()));
    const keep = button(digest.mayBeHash ? "It is a hash" : "Keep it", () => decide(digest.id));
    const question = element("div", "question", text, element("div", "line", hash, keep));
    return question;
  }

  #clear() {
    this.#anyway.checked = false;
    this.notice.replaceChildren();
  }
}
