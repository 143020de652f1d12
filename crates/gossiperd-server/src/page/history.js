// The dialog with one key's history: authors, conflicts, diffs, and Restore.

/* global $, Writer, api, appliedRows, clock, diffView, duration, el, isSameValue, may, originOf, payloadText, reloadLists, report, reporting, say, sentence, shortened, showLink, topic, update */

const HISTORY_PAGE = 10;
/** A binary value shows this many bytes. */
const HISTORY_BYTES = 240;

/**
 * The open history. Its `changes` are newest first, and `whole` has the ids of those shown without a diff.
 *
 * `seen` is the key's value as the operator knows it: from opening the dialog, from Restore, or from asking for a newer
 * change. A change that merely arrives in the list isn't seen, because the top of the list may be out of view.
 */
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

/** A key's newest `changes`. `last` is the first of them, and the same as `current` if it is a value. */
export async function readKey(name, key, depth = 1) {
  const { changes } = await readHistory(name, key, depth);
  return { changes, last: changes[0], current: currentOf(changes) };
}

export async function openKeyHistory(key) {
  viewed = { topic, key, wanted: HISTORY_PAGE, changes: [], whole: new Set(), writer: new Writer() };
  say($("key-name"), key);
  showLink(topic, key);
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
    if (history.request !== request) return;
    if (!history.isLoaded) history.seen = currentOf(found.changes);
    Object.assign(history, found, { isLoaded: true, error: undefined });
    const own = await history.writer.findStored(history.topic, history.key);
    if (own) {
      history.writer.reset();
      history.seen = { ...own.value, id: own.id };
      report("up", `Restored “${history.key}”.`);
    }
  } catch (error) {
    history.error = sentence(error);
  }
  showKeyHistory();
}

/** Whether the page must read the key even if the topic has no news. */
export const hasHistoryFailed = () => Boolean(viewed?.error);

export function showKeyHistory() {
  if (!viewed) return;
  const { key, changes, wanted, isLoaded, seen, error } = viewed;
  const [last] = changes;
  $("key-news").hidden = !last || isSameValue(currentOf(changes), seen);
  const news = currentOf(changes) || last?.removed ? `was changed ${originOf(last)} at ${clock(last.time_ms)}` : "has expired";
  say($("key-news-text"), $("key-news").hidden ? "" : `Since you opened this history, the key ${news}.`);
  update($("key-agents"), changes.length ? appliedRows(key, changes[0]) : []);
  update($("key-changes"), changes.slice(0, wanted).map((it, at) => changeRow(it, changes[at + 1])));
  $("key-more").hidden = changes.length <= wanted;
  say($("key-note"), error ?? (isLoaded && !changes.length ? "This node has no change of this key." : ""));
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
      may("write") && !current && !removed && !change.damaged && button("Restore", () => restore(change)),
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
  const history = viewed;
  const { topic: name, key, seen, writer } = history;
  if (!confirm(`Set “${key}” to its value of ${clock(change.time_ms)}, at every node?`)) return;
  await reporting("Restoring…", async () => {
    const id = await writer.change(name, key, seen, change).catch((error) => {
      throw error.rival ? new Error("nothing is restored, because the key has changed. Look at that change first") : error;
    });
    history.seen = { ...change, id };
    return `Restored “${key}” to its value of ${clock(change.time_ms)}.`;
  });
  reloadLists();
  await refreshKeyHistory();
}

$("key-show-news").onclick = () => {
  viewed.seen = currentOf(viewed.changes);
  showKeyHistory();
  $("key-changes").focus({ preventScroll: true });
  $("key-history").scrollTo(0, 0);
};
$("key-more").onclick = () => {
  viewed.wanted += HISTORY_PAGE;
  refreshKeyHistory();
};
$("key-close").onclick = () => $("key-history").close();
$("key-history").onclose = () => {
  if ($("key-history").open) return;
  viewed = null;
  say($("key-result"), "");
  showLink(topic);
};
