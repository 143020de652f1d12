// The form that publishes messages and sets values. It replaces only a value that its user has seen.

/* global $, action, change, clock, diffView, el, may, originOf, readKey, say, topic, valueView */

/** The key that Edit has put into the form, with its `base`: the change that the user has seen. */
let edited = {};
/** A change of the form's key that the user hasn't accepted yet, as `readKey` returns it. */
let rival = null;

/**
 * Headers that make one write fail unless the key still has this value, or still has none.
 * With the idempotency key, a write that a proxy or the browser repeats doesn't conflict with itself.
 */
export const conditionOn = (value) => ({
  ...(value ? { "If-Match": `"${value.id}"` } : { "If-None-Match": "*" }),
  "Idempotency-Key": crypto.getRandomValues(new Uint32Array(4)).join("-"),
});

/** An edited or restored value keeps its TTL. */
export const lifetimeOf = (value) => (value?.lifetime_ms ? { lifetime: `${value.lifetime_ms}ms` } : {});

/** A text area turns each line end into LF, so only CRLF throughout can be put back. */
const hasOnlyCrlf = (text) => text.includes("\r\n") && !/[\r\n]/.test(text.replaceAll("\r\n", ""));

/** Says why the form would change more than its user does, or returns nothing. */
export function whyNotEditable({ key, payload }) {
  if (payload === undefined) return "isn't text";
  if (/[\r\n]/.test(key)) return "has a line break in its key";
  return payload.includes("\r") && !hasOnlyCrlf(payload) && "has mixed line ends";
}

/** Fills the form with a value to edit, or empties it. */
export function draft(key = "", base) {
  edited = { key, base, usesCrlf: hasOnlyCrlf(base?.payload ?? "") };
  [$("key").value, $("payload").value] = [key, base?.payload ?? ""];
  $("keeps-line-break").checked = /^\r?\n|\n$/.test(base?.payload ?? "");
  showRival(null);
}

const baseOfDraft = () => ($("key").value === edited.key ? edited.base : undefined);

/** Whether the form has one line, with a line break that Enter or a paste may have added by accident. */
function hasStrayLineBreak() {
  const lines = $("payload").value.split("\n");
  return lines.length > 1 && lines.filter(Boolean).length <= 1;
}

/** A program that compares a flag with "off" doesn't match "off\n", so such a line break is only stored on request. */
function textOfDraft() {
  const text = $("payload").value;
  if (hasStrayLineBreak() && !$("keeps-line-break").checked) return text.replaceAll("\n", "");
  return $("key").value === edited.key && edited.usesCrlf ? text.replaceAll("\n", "\r\n") : text;
}

function showDraft() {
  say($("send"), $("key").value ? "Set value" : "Publish");
  $("payload").rows = Math.min($("payload").value.split("\n").length, 16);
  $("line-break").hidden = !hasStrayLineBreak();
  $("conflict").hidden = !rival;
  $("send").hidden = Boolean(rival);
  if (!rival) return;
  const { last, current } = rival;
  const [key, mine] = [$("key").value, textOfDraft()];
  const who = last && (current || last.removed) ? `, ${originOf(last)} at ${clock(last.time_ms)}` : "";
  const what = !baseOfDraft() ? "already has a value" : current ? "was changed while you were editing" : "was removed while you were editing";
  say($("conflict-story"), `“${key}” ${what}${who}. Yours isn't saved.`);
  $("conflict-values").replaceChildren(
    el("div", { id: "theirs" }, el("h4", {}, "Current value"), valueView(current)),
    el("div", { id: "yours" }, el("h4", {}, "Your value"), valueView({ payload: mine })),
  );
  const hasDiff = current?.payload !== undefined && `${current.payload}${mine}`.includes("\n");
  $("conflict-diff").replaceChildren(...(hasDiff ? [el("h4", {}, "Overwriting would change"), diffView(current.payload, mine)] : []));
}

function showRival(found) {
  rival = found;
  showDraft();
}

/** Compares the key with the draft's base. Returns whether they differ. */
async function findRival() {
  const [name, key, base] = [topic, $("key").value, baseOfDraft()];
  const found = await readKey(name, key);
  if (name !== topic || key !== $("key").value || base !== baseOfDraft()) return true;
  const { current } = found;
  // A renewal has a new id, but loses nothing if it is overwritten.
  const isSame = base ? current?.payload === base.payload : !current;
  if (isSame && base) edited.base = current;
  showRival(isSame ? null : found);
  return !isSame;
}

/** Warns of a colleague's change before the user saves. */
export async function refreshDraft() {
  if (!isSaving && (baseOfDraft() || rival)) await findRival();
}

/** The user's own write is no rival. */
let isSaving = false;

/** Sets the key if it still has the value `seen`. */
async function save(seen, mayRetry = true) {
  const key = $("key").value;
  // A token that can't read has no value to compare with.
  const condition = may("read") ? conditionOn(seen) : {};
  isSaving = true;
  try {
    await change("PUT", ["keys", key], textOfDraft(), `Set “${key}”.`, lifetimeOf(baseOfDraft()), condition);
    draft();
  } catch (error) {
    if (error.status !== 412) throw error;
    if (await findRival()) $("conflict-story").focus();
    else if (mayRetry) await save(baseOfDraft(), false);
    else throw error;
  } finally {
    isSaving = false;
  }
}

$("key").oninput = () => showRival(null);
$("payload").oninput = $("keeps-line-break").onchange = showDraft;
$("write").onsubmit = action("topic-error", async () => {
  if (rival) return $("conflict-story").focus();
  if ($("key").value) return save(baseOfDraft());
  await change("POST", ["messages"], textOfDraft(), "Published.");
  draft();
});
$("overwrite").onclick = action("topic-error", () => save(rival.current));
$("discard").onclick = () => {
  const [key, { current }] = [$("key").value, rival];
  if (current && !whyNotEditable({ ...current, key })) draft(key, current);
  else draft();
  $("payload").focus();
};
