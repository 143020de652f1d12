// Watches the keys that this tab has saved. Each node checks a condition only against its own copy, so a write that has
// succeeded can turn out to conflict with a write at another node, as after an outage.

/* global API, $, clock, el, openKeyHistory, originOf, readKey, report, showTopic, stored, topic, update */

/** How many changes of a key the page reads, besides as many as this tab has made. */
const CONFLICT_DEPTH = 10;

/**
 * @typedef {object} SavedKey
 * @property {string} topic
 * @property {string} key
 * @property {string[]} ids This tab's writes of the key.
 * @property {boolean} [isChecked] Whether the page has read the key's history since the last of those writes.
 * @property {{story: string, ids: string[], winner?: string}} [conflict] The ids are those of both sides.
 */

/** @param {string} [text] */
const storedSavedKeys = (text) => stored("sessionStorage", `saved keys for ${API}`, text);

/** It outlasts a reload, which is likely during an outage. @type {SavedKey[]} */
let savedKeys = JSON.parse(storedSavedKeys() ?? "[]");

/** @param {SavedKey[]} keys */
function setSavedKeys(keys) {
  savedKeys = keys;
  storedSavedKeys(JSON.stringify(keys.map(({ topic, key, ids }) => ({ topic, key, ids }))));
}

export const forgetSaved = () => setSavedKeys([]);

const savedInTopic = () => savedKeys.filter((it) => it.topic === topic);

export const hasSavedKeys = () => savedInTopic().length > 0;

/** Whether the page must read a key even if the topic has no news. */
export const hasUncheckedKeys = () => savedInTopic().some((it) => !it.isChecked);

/**
 * A write settles the conflict that the page has shown for its key.
 * @param {string} name
 * @param {string} key
 * @param {string} id
 */
export function noteSaved(name, key, id) {
  const earlier = savedKeys.find((it) => it.topic === name && it.key === key);
  const ids = earlier && !earlier.conflict ? [...new Set([...earlier.ids, id])] : [id];
  setSavedKeys([...savedKeys.filter((it) => it !== earlier), { topic: name, key, ids }]);
}

/** @returns {Promise<void>} */
export async function refreshConflicts() {
  for (const saved of savedInTopic()) {
    const { changes, last } = await readKey(saved.topic, saved.key, saved.ids.length + CONFLICT_DEPTH);
    saved.isChecked = true;
    const mine = changes.find((it) => saved.ids.includes(it.id) && it.conflict_with);
    if (!mine || !savedKeys.includes(saved)) continue;
    const other = changes.find((it) => mine.conflict_with.includes(it.id));
    const theirs = other ? `the change ${originOf(other)} at ${clock(other.time_ms)}` : "another change";
    const outcome = saved.ids.includes(last.id) ? "Yours has won, so theirs isn't in effect." : "Yours isn't in effect.";
    const story = `Your change at ${clock(mine.time_ms)} and ${theirs} were made without knowing of each other. ${outcome}`;
    if (!saved.conflict) report("trouble", `Your change of “${saved.key}” conflicts with a change ${other ? originOf(other) : "at another node"}.`);
    saved.conflict = { story, ids: [mine.id, ...mine.conflict_with], winner: changes.find((it) => it === mine || it === other).id };
    showTopic();
  }
}

/** @param {string} key */
const conflictedKey = (key) => savedKeys.find((it) => it.conflict && it.topic === topic && it.key === key);

/**
 * The notice for a key's row, if the key has a conflict.
 * @param {string} key
 */
export function conflictNotice(key) {
  const saved = conflictedKey(key);
  if (!saved) return undefined;
  const dismiss = () => {
    setSavedKeys(savedKeys.filter((it) => it !== conflictedKey(key)));
    showTopic();
  };
  const button = (/** @type {string} */ name, /** @type {() => unknown} */ onclick) => el("button", { "aria-label": `${name}: ${key}`, onclick }, name);
  const buttons = el("span", { class: "buttons" }, button("Compare", () => openKeyHistory(key)), button("Dismiss", dismiss));
  return el("div", { class: "notice" }, el("p", {}, el("b", {}, "Conflict. "), saved.conflict.story), buttons);
}

/**
 * The mark for a message in the topic's history, where the change that has arrived last is on top even if it has lost.
 * @param {{id: string, key?: string}} message
 */
export function conflictBadge({ id, key }) {
  const conflict = conflictedKey(key)?.conflict;
  return conflict?.ids.includes(id) && el("b", { class: "badge trouble" }, id === conflict.winner ? "Won a conflict" : "Lost a conflict");
}

/**
 * A key has no row if its removal has won, or if it is beyond the list's end or doesn't match the search.
 * @param {{key: string}[]} rows
 */
export function showConflictsWithoutRow(rows) {
  const keys = savedInTopic().filter(({ key, conflict }) => conflict && !rows.some((it) => it.key === key)).map((it) => it.key);
  update($("conflicts"), keys.map((key) => el("li", { class: "item", "data-key": key }, el("pre", {}, el("bdi", { class: "key" }, key)), conflictNotice(key))));
}
