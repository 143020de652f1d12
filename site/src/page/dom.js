// Small helpers for elements. None of them parses a text as HTML.

import { el } from "play:report.js";

/** @param {string} id */
export const byId = (id) => /** @type {HTMLElement} */ (document.getElementById(id));

/** @param {string} id */
export const inputById = (id) => /** @type {HTMLInputElement} */ (byId(id));

/** @param {string} id */
export const showDialog = (id) => /** @type {HTMLDialogElement} */ (byId(id)).showModal();

/** @param {string} label @param {() => unknown} onclick */
export const button = (label, onclick) => el("button", { type: "button", onclick }, label);

/** Shows the parts between backticks as code. @param {string} text */
export const prose = (text) => text.split(/`([^`]+)`/).map((part, index) => (index % 2 ? el("code", {}, part) : part));

/** Opens or folds a `details` element. @param {string} id @param {boolean} isOpen */
export const unfold = (id, isOpen) => byId(id).toggleAttribute("open", isOpen);

/** @param {string} text */
export function notify(text) {
  const notice = byId("notice");
  if (notice.firstChild?.textContent === text) return;
  notice.replaceChildren(el("span", {}, text), button("Close", () => notice.replaceChildren()));
}

/** @param {string} name @param {string} text */
export function saveFile(name, text) {
  const href = URL.createObjectURL(new Blob([text], { type: "application/octet-stream" }));
  el("a", { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), 60_000);
}
