// Finds sections of the manual by their words.

import MiniSearch from "minisearch";
import { stemmer } from "stemmer";

/** @typedef {{ address: string, page: string, heading: string, text: string }} Section */

/** A name such as `check_acks` or `retain-total` is one word. */
const WORD = /[\p{L}\p{N}]+(?:[_-][\p{L}\p{N}]+)*/gu;
const EXCERPT_CHARACTERS = 190;
const CHARACTERS_BEFORE_MATCH = 50;
/** Each word costs a walk through the index, so a pasted page is cut short. */
const QUERY_WORDS_MAX = 16;
/** The words that make a question of key words. The last ones are what remains of words such as "doesn't". */
const FILLERS = new Set(`a about am an and any are as at be been but by can could did do does for from had happen happens has have how i if in into is it its
  me my of on or our should so than that the their them then there these they this to us was we were what when where which who why will
  with would you your aren didn doesn don isn ll m s t ve wasn won`.split(/\s+/));

/** @param {string} text @returns {string[]} */
const words = (text) => text.toLowerCase().match(WORD) ?? [];

/** These two names are no forms of "gossip" and "HTTP". @param {string} word */
const stem = (word) => (word === "gossiper" || word === "https" ? word : stemmer(word));

/** A name is also found by its parts, such as `acks`, and a word by its other forms. @param {string} word */
const termsOf = (word) => [...new Set([word, ...word.split(/[_-]/)].flatMap((it) => [it, stem(it)]))];

/** A query that has only fillers keeps them. @param {string} typed */
function keyWords(typed) {
  const all = [...new Set(words(typed))];
  const keys = all.filter((word) => !FILLERS.has(word));
  return (keys.length ? keys : all).slice(0, QUERY_WORDS_MAX);
}

/**
 * Returns the passage with the most of the terms. Its pieces are plain and matching in turn.
 * @param {string} text @param {string[]} terms
 */
function excerpt(text, terms) {
  const matches = [...text.matchAll(WORD)].flatMap(({ 0: word, index }) => {
    const term = termsOf(word.toLowerCase()).find((it) => terms.includes(it));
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
  /** The manual repeats a few thousand words, so each is stemmed once. @type {Map<string, string[]>} */
  const vocabulary = new Map();
  const index = new MiniSearch({
    fields: ["heading", "page", "text"],
    tokenize: words,
    processTerm: (word) => vocabulary.get(word) ?? vocabulary.set(word, termsOf(word)).get(word),
    searchOptions: {
      processTerm: stem,
      // "config" also finds "configuration", but "gossip" doesn't find every name that begins with `gossiper`.
      prefix: (term) => term.length > 2 && term !== "gossip",
      fuzzy: (term) => !known.has(term) && 0.2,
      weights: { prefix: 0.15, fuzzy: 0.15 },
      // A word is rarer among headings than in texts, and so already weighs more there.
      boost: { heading: 1, page: 0.5 },
      // A match on the first page counts twice as much as a match on the last, so the course comes before the internals.
      boostDocument: (id) => 2 - id / sections.length,
    },
  });
  index.addAll(sections.map((section, id) => ({ id, ...section })));
  /** @type {Set<string>} */
  const known = new Set([...vocabulary.values()].flat());

  return (/** @type {string} */ typed, /** @type {number} */ shown) => {
    // A question has words that its answer lacks, so a section needn't have them all. Each further word multiplies its score.
    const query = keyWords(typed);
    const found = index.search(query.join(" "));
    const best = found.slice(0, shown).map(({ id, terms }) => ({ ...sections[id], excerpt: excerpt(sections[id].text, terms) }));
    return { total: found.length, isExact: query.every((word) => found[0]?.terms.some((term) => term.startsWith(stem(word)))), best };
  };
}
