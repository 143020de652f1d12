// Finds sections of the manual by their words.

import MiniSearch from "minisearch";

/** @typedef {{ address: string, page: string, heading: string, text: string }} Section */

/** A name such as `check_acks` or `retain-total` is one word. */
const WORD = /[\p{L}\p{N}]+(?:[_-][\p{L}\p{N}]+)*/gu;
const EXCERPT_CHARACTERS = 190;
const CHARACTERS_BEFORE_MATCH = 50;
/** Each word costs a walk through the index, so a pasted page is cut short. */
const QUERY_WORDS_MAX = 16;

/** @param {string} text @returns {string[]} */
const words = (text) => text.toLowerCase().match(WORD) ?? [];

/** A name is also found by its parts, such as `acks`. @param {string} word */
const withParts = (word) => [...new Set([word, ...word.split(/[_-]/)])];

/**
 * Returns the passage with the most of the terms. Its pieces are plain and matching in turn.
 * @param {string} text @param {string[]} terms
 */
function excerpt(text, terms) {
  const matches = [...text.matchAll(WORD)].flatMap(({ 0: word, index }) => {
    const term = withParts(word.toLowerCase()).find((it) => terms.includes(it));
    return term ? [{ term, from: index, to: index + word.length }] : [];
  });
  const passages = matches.map((first) => {
    const start = text.lastIndexOf(" ", first.from - CHARACTERS_BEFORE_MATCH) + 1;
    const inside = matches.filter(({ from, to }) => from >= start && to <= Math.max(first.to, start + EXCERPT_CHARACTERS));
    return { start, inside, kinds: new Set(inside.map((it) => it.term)).size };
  });
  const { start, inside } = passages.reduce((best, it) => (it.kinds > best.kinds ? it : best), { start: 0, inside: [], kinds: 0 });
  const cuts = [start, ...inside.flatMap(({ from, to }) => [from, to])];
  const end = text.indexOf(" ", Math.max(start + EXCERPT_CHARACTERS, ...cuts));
  const pieces = cuts.map((cut, at) => text.slice(cut, cuts[at + 1] ?? (end < 0 ? undefined : end)));
  if (start > 0) pieces[0] = `… ${pieces[0]}`;
  if (end >= 0) pieces[pieces.length - 1] += " …";
  return pieces;
}

/** Indexes the sections, and returns the function that searches them. @param {Section[]} sections In the order of the navigation. */
export function searchIn(sections) {
  const index = new MiniSearch({
    fields: ["heading", "page", "text"],
    tokenize: words,
    processTerm: withParts,
    searchOptions: {
      processTerm: (word) => word,
      prefix: (word) => word.length > 2,
      combineWith: "AND",
      boost: { heading: 4, page: 1.5 },
      // A match on the first page counts twice as much as a match on the last, so the course comes before the internals.
      boostDocument: (id) => 2 - id / sections.length,
    },
  });
  index.addAll(sections.map((section, id) => ({ id, ...section })));

  return (/** @type {string} */ typed, /** @type {number} */ shown) => {
    const query = words(typed).slice(0, QUERY_WORDS_MAX).join(" ");
    const exact = index.search(query);
    const similar = exact.length ? exact : index.search(query, { fuzzy: 0.2 });
    const found = similar.length ? similar : index.search(query, { combineWith: "OR" });
    const best = found.slice(0, shown).map(({ id, terms }) => ({ ...sections[id], excerpt: excerpt(sections[id].text, terms) }));
    return { total: found.length, isExact: exact.length > 0, best };
  };
}
