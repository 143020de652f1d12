// The dialog with one key's history: authors, conflicts, diffs, and Restore.

/* global $, action, api, appliedRows, clock, conditionOn, diffView, duration, el, lifetimeOf, may, originOf, payloadText, reloadLists, say, sentence, shortened, topic, update */

const HISTORY_PAGE = 10;
/** A binary value shows this many bytes. */
const HISTORY_BYTES = 240;

/** The open history. Its `changes` are newest first, and `whole` has the ids of those shown without a diff. */
let viewed = null;

/** Returns up to `wanted` changes of a key, and whether there are older ones. */
async function readHistory(name, key, wanted) {
  const changes = [];
  let page = { more: true };
  while (page.more && changes.length < wanted) {
    page = await api("GET", ["topics", name, "history", key], { after: page.next, limit: wanted - changes.length });
    changes.push(...page.changes);
  }
  return { changes, more: page.more };
}

/** The change that gives a key its value, if it has one. */
const currentOf = (changes) => changes.find((it) => it.current && !it.removed);

/** The newest change of a key, and the same as `current` if it is a value. */
export async function readKey(name, key) {
  const { changes } = await readHistory(name, key, 1);
  return { last: changes[0], current: currentOf(changes) };
}

export async function openKeyHistory(key) {
  viewed = { topic, key, wanted: HISTORY_PAGE, changes: [], whole: new Set() };
  say($("key-name"), key);
  for (const id of ["key-error", "key-done"]) say($(id), "");
  showKeyHistory();
  $("key-history").showModal();
  await refreshKeyHistory();
}

export async function refreshKeyHistory() {
  if (!viewed) return;
  const [history, request] = [viewed, {}];
  history.request = request;
  try {
    // The oldest change that is shown needs the one before it for its diff.
    const found = await readHistory(history.topic, history.key, history.wanted + 1);
    if (history.request === request) Object.assign(history, found, { isLoaded: true });
  } catch (error) {
    say($("key-error"), sentence(error));
  }
  showKeyHistory();
}

export function showKeyHistory() {
  if (!viewed) return;
  const { key, changes, wanted, isLoaded } = viewed;
  update($("key-agents"), changes.length ? appliedRows(key, changes[0]) : []);
  update($("key-changes"), changes.slice(0, wanted).map((it, at) => changeRow(it, changes[at + 1])));
  $("key-more").hidden = changes.length <= wanted;
  say($("key-note"), isLoaded && !changes.length ? "This node has no change of this key." : "");
}

function changeRow(change, previous) {
  const { id, time_ms, lifetime_ms, removed, current, conflict_with = [] } = change;
  const hasDiff = !removed && change.payload !== undefined && previous?.payload !== undefined && !previous.removed;
  const showsDiff = hasDiff && !viewed.whole.has(id);
  const button = (name, onclick) => el("button", { "aria-label": `${name}: ${clock(time_ms)}`, onclick }, name);
  const toggle = () => {
    if (!viewed.whole.delete(id)) viewed.whole.add(id);
    showKeyHistory();
  };
  const facts = [clock(time_ms), originOf(change), lifetime_ms && `lasts ${duration(lifetime_ms * 1000)}`];
  return el(
    "li",
    { class: "item", "data-key": id },
    current && el("b", { class: "badge up" }, "Current"),
    conflict_with.length > 0 && el("b", { class: "badge trouble" }, "Conflict"),
    el("span", { class: "small" }, facts.filter(Boolean).join(" · ")),
    el(
      "span",
      { class: "buttons" },
      hasDiff && button(showsDiff ? "Show value" : "Show diff", toggle),
      may("write") && !current && !removed && !change.damaged && button("Restore", action("key-error", () => restore(change))),
    ),
    conflict_with.length > 0 && el("p", { class: "small" }, conflictText(conflict_with)),
    showsDiff ? diffView(previous.payload, change.payload) : valueView(change),
  );
}

function conflictText(ids) {
  const others = ids.map((id) => viewed.changes.find((it) => it.id === id));
  const names = others.map((it) => (it ? `the change ${originOf(it)} at ${clock(it.time_ms)}` : "another change"));
  return `Made without knowing of ${names.join(" and ")}. The higher one in this list has won.`;
}

/** An element with a whole value. */
export function valueView(change) {
  if (!change || change.removed) return el("pre", {}, el("i", {}, change ? "(removed)" : "(no value)"));
  if (change.damaged) return el("pre", {}, el("i", {}, "(damaged)"));
  const text = change.payload !== undefined ? payloadText(change, "text") : `${shortened(payloadText(change, "bytes", HISTORY_BYTES), HISTORY_BYTES)} (bytes)`;
  return el("pre", { class: "value" }, text ? el("bdi", {}, text) : el("i", {}, "(empty)"));
}

async function restore(change) {
  const { topic: name, key, changes } = viewed;
  if (!confirm(`Set “${key}” to its value of ${clock(change.time_ms)}, at every node?`)) return;
  const body = change.payload ?? Uint8Array.from(atob(change.payload_base64), (char) => char.charCodeAt(0));
  say($("key-done"), "");
  try {
    await api("PUT", ["topics", name, "keys", key], lifetimeOf(change), body, conditionOn(currentOf(changes)));
    say($("key-done"), `Restored the value of ${clock(change.time_ms)}.`);
  } catch (error) {
    throw error.status === 412 ? new Error("nothing is restored, because the key has just changed. Look at that change first") : error;
  } finally {
    reloadLists();
    await refreshKeyHistory();
  }
}

$("key-more").onclick = () => {
  viewed.wanted += HISTORY_PAGE;
  refreshKeyHistory();
};
$("key-close").onclick = () => $("key-history").close();
$("key-history").onclose = () => {
  if (!$("key-history").open) viewed = null;
};
