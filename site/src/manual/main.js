// The search field, the colors, and the redirects of the manual's pages. Everything else works without a script.

import { count, el, startTheme } from "play:report.js";
import { searchIn } from "./search.js";

const RESULTS_SHOWN = 30;

/** @param {string} id */
const byId = (id) => /** @type {HTMLElement} */ (document.getElementById(id));
const [finder, found, list] = [byId("finder"), byId("found"), byId("found-list")];
const query = /** @type {HTMLInputElement} */ (byId("query"));
/** The file of the sections is in the manual's top folder, so their addresses are relative to this URL. */
const sectionsUrl = new URL(finder.dataset.sections ?? "", location.href);

/** @type {Promise<ReturnType<typeof searchIn> | undefined> | undefined} */
let loading;

/** Yields nothing after a failure. The next call then tries again. */
const load = () => (loading ??= fetch(sectionsUrl).then((answer) => answer.json()).then(searchIn).catch(() => (loading = undefined)));

/** @param {string} status @param {HTMLElement[]} items */
function show(status, items = []) {
  byId("found-count").textContent = status;
  list.replaceChildren(...items);
  found.scrollTop = 0;
}

async function showResults() {
  found.hidden = !query.value.trim();
  if (!list.firstChild) show("Loading the search");
  const search = await load();
  if (!search) return show(location.protocol === "file:" ? "The search needs a web server." : "The search can’t be loaded. Check your connection, and reload the page.");
  const { total, isExact, best } = search(query.value, RESULTS_SHOWN);
  const items = best.map(({ address, page, heading, excerpt }) => el("li", {}, el("a", { href: new URL(address, sectionsUrl).href },
    el("b", {}, heading === page ? page : `${page} › ${heading}`),
    el("span", {}, excerpt.map((piece, at) => (at % 2 ? el("mark", {}, piece) : piece))))));
  const amount = `${total > best.length ? `The best ${best.length} of ` : ""}${count(total, "section")}${isExact ? "" : " with similar words, or some of the words"}`;
  show(total ? amount : "No section has these words.", items);
}

/** @param {KeyboardEvent} event */
async function onKey(event) {
  if (event.key === "Escape") {
    event.preventDefault();
    query.focus();
    found.hidden = true;
  } else if (event.key === "Enter" && event.target === query) {
    await showResults();
    list.querySelector("a")?.click();
  } else if (event.key === "ArrowDown" || event.key === "ArrowUp") {
    event.preventDefault();
    found.hidden = !query.value.trim();
    /** @type {HTMLElement[]} */
    const stops = [query, ...list.querySelectorAll("a")];
    stops[stops.findIndex((it) => it === event.target) + (event.key === "ArrowDown" ? 1 : -1)]?.focus();
  }
}

/** @param {Event} event */
function closeUnlessInside({ target }) {
  if (!(target instanceof Node && finder.contains(target))) found.hidden = true;
}

/** Without a script, the reader clicks this link. */
function followMove() {
  const moves = [...document.querySelectorAll(".moved")];
  const link = (moves.find((it) => `#${encodeURIComponent(it.id)}` === location.hash) ?? moves.find((it) => !it.id))?.querySelector("a");
  if (link) location.replace(link.href);
}

addEventListener("DOMContentLoaded", followMove);
addEventListener("hashchange", followMove);
query.addEventListener("focus", showResults);
query.addEventListener("input", showResults);
finder.addEventListener("keydown", onKey);
list.addEventListener("click", () => (found.hidden = true));
document.addEventListener("pointerdown", closeUnlessInside);
document.addEventListener("focusin", closeUnlessInside);
document.addEventListener("keydown", (event) => {
  if (event.key !== "/" || event.target === query || event.ctrlKey || event.metaKey) return;
  event.preventDefault();
  query.focus();
  query.select();
});

startTheme();
finder.hidden = byId("theme").hidden = false;
