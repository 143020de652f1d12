// The dialog that edits one key. It is modal, so only its own buttons, Back, and a reload can end an edit.

/* global $, Writer, clock, diffView, duration, el, isNewTopic, isSameValue, may, originOf, readKey, reloadLists, report, say, sentence, showLink, topic, valueView */

/** The states of an edit. Each state lists the reasons for leaving it, and the state that each reason leads to. */
const EDIT_STATES = {
  closed: { opened: "editing" },
  /** No write is pending. */
  editing: { submitted: "saving", keyChanged: "conflict", discarded: "closed" },
  /** A write is on its way. The operator may type on, but can't send a second write. */
  saving: { stored: "closed", storedOlderText: "editing", refused: "editing", keyChanged: "conflict", answerLost: "unanswered", discarded: "closed" },
  /** The write may have taken effect. The page asks the node for it, and the operator may repeat it. */
  unanswered: { stored: "closed", storedOlderText: "editing", submitted: "saving", keyChanged: "conflict", discarded: "closed" },
  /** The dialog shows somebody else's change. It doesn't load later changes, so Overwrite replaces only the one shown. */
  conflict: { submitted: "saving", yielded: "editing", renamed: "editing", discarded: "closed" },
};

/**
 * @typedef {object} Edit
 * @property {keyof typeof EDIT_STATES} state
 * @property {string} topic
 * @property {string} key The key that the dialog was opened with, or has saved.
 * @property {import("./writer.js").Value | undefined | null} base The value that the operator has seen, as for `Writer.change`.
 * @property {boolean} usesCrlf Whether the text was loaded with CRLF line ends.
 * @property {number} [lifetime] The TTL of the last value that the dialog has shown, which a save keeps.
 * @property {Writer} writer
 * @property {{last?: object, current?: object}} [rival] In a conflict, the key's state as `readKey` returns it.
 * @property {Error & {status: number}} [failure] Why a write has no answer, until the page has asked the node for that write.
 * @property {string} note The line beside the buttons.
 */

/** @type {Edit} */
let edit = { state: "closed" };

/**
 * The only place that changes the state.
 * @param {string} reason
 * @param {Partial<Edit>} [changes]
 */
function transition(reason, changes = {}) {
  const state = EDIT_STATES[edit.state][reason];
  if (!state) throw new Error(`an edit that is ${edit.state} can't be ${reason}`);
  Object.assign(edit, { state, note: "", rival: undefined, failure: undefined }, changes);
  if (state !== "closed") return showEditor();
  $("editor").close();
}

/** A text area turns each line end into LF, so only CRLF throughout can be put back. @param {string} text */
const hasOnlyCrlf = (text) => text.includes("\r\n") && !/[\r\n]/.test(text.replaceAll("\r\n", ""));

/**
 * Says why the dialog would change more than the operator does, or returns nothing.
 * @param {{key: string, payload?: string}} value
 */
export function whyNotEditable({ key, payload }) {
  if (payload === undefined) return "isn't text";
  if (/[\r\n]/.test(key)) return "has a line break in its key";
  return payload.includes("\r") && !hasOnlyCrlf(payload) && "has mixed line ends";
}

/**
 * Opens the dialog for a key of the open topic. Without a `base`, the dialog adds a key.
 * @param {string} [key]
 * @param {import("./writer.js").Value} [base]
 */
export function openEditor(key = "", base) {
  if (edit.state !== "closed") return;
  edit = { state: "closed", topic, key, writer: new Writer() };
  $("key").value = key;
  fillEditor(base);
  transition("opened", { base: may("read") ? base : null });
  $("editor").showModal();
  $(key ? "payload" : "key").focus();
}

/** @param {import("./writer.js").Value | undefined} value */
function fillEditor(value) {
  Object.assign(edit, { usesCrlf: hasOnlyCrlf(value?.payload ?? ""), lifetime: value?.lifetime_ms });
  $("payload").value = value?.payload ?? "";
  $("keeps-line-break").checked = /^\r?\n|\n$/.test(value?.payload ?? "");
}

/** Whether the text has one line, with a line break that Enter or a paste may have added by accident. @param {string} text */
export function hasStrayLineBreak(text) {
  const lines = text.split("\n");
  return lines.length > 1 && lines.filter(Boolean).length <= 1;
}

/** A program that compares a flag with "off" doesn't match "off\n", so such a line break is only stored on request. */
function typedText() {
  const text = $("payload").value;
  if (hasStrayLineBreak(text) && !$("keeps-line-break").checked) return text.replaceAll("\n", "");
  return edit.usesCrlf ? text.replaceAll("\n", "\r\n") : text;
}

/** A pasted name often ends with a space, which would make a twin of the key. */
const typedKey = () => ($("key").value === edit.key ? edit.key : $("key").value.trim());

const isSavePending = () => edit.state === "saving" || edit.state === "unanswered";

export const hasUnsavedEdit = () =>
  edit.state !== "closed" && (isSavePending() || typedKey() !== edit.key || typedText() !== (edit.base?.payload ?? ""));

export function showEditor() {
  if (edit.state === "closed") return;
  const { state, base, rival, note, lifetime } = edit;
  $("editor").dataset.state = state;
  say($("editor-title"), `${base ? "Edit" : "Add"} a key in ${isNewTopic() ? "the new topic " : ""}${edit.topic}`);
  // On a phone, the dialog covers the bar that has these warnings.
  say($("editor-warning"), $("offline").textContent || $("status").textContent);
  $("key").readOnly = Boolean(base) || isSavePending();
  $("payload").rows = Math.max(3, Math.min($("payload").value.split("\n").length, 16));
  $("line-break").hidden = !hasStrayLineBreak($("payload").value);
  say($("editor-lifetime"), lifetime ? `The key keeps its TTL: it expires ${duration(lifetime * 1000)} after you save.` : "");
  say($("send"), state === "saving" ? "Saving…" : "Save");
  // A disabled button would lose the focus.
  $("send").ariaDisabled = state === "saving" || state === "conflict";
  say($("editor-note"), note);
  $("conflict").hidden = !rival;
}

function showRival() {
  if (!edit.rival) return;
  const [{ current }, mine] = [edit.rival, typedText()];
  $("conflict-values").replaceChildren(
    el("div", { id: "theirs" }, el("h4", {}, "Their value"), valueView(current)),
    el("div", { id: "yours" }, el("h4", {}, "Your value"), valueView({ payload: mine })),
  );
  const hasDiff = current?.payload !== undefined && `${current.payload}${mine}`.includes("\n");
  $("conflict-diff").replaceChildren(...(hasDiff ? [el("h4", {}, "Overwriting would change"), diffView(current.payload, mine)] : []));
}

/** @param {NonNullable<Edit["rival"]>} rival */
function onKeyChanged(rival) {
  const { last, current } = rival;
  const who = last && (current || last.removed) ? `, ${originOf(last)} at ${clock(last.time_ms)}` : "";
  const what = !current ? "was removed while you were editing" : edit.base ? "was changed while you were editing" : "already has a value";
  transition("keyChanged", { rival, lifetime: current ? current.lifetime_ms : edit.lifetime, note: `“${typedKey()}” ${what}${who}. Yours isn't saved.` });
  showRival();
}

/** @param {string} key @param {import("./writer.js").Value} value */
function onStored(key, value) {
  edit.writer.reset();
  reloadLists();
  if (value.payload !== typedText()) {
    $("key").value = key;
    return transition("storedOlderText", { key, base: edit.base === null ? null : value, note: "The text that you sent is saved. What you have typed since isn't saved yet." });
  }
  transition("stored");
  showLink(edit.topic);
  report("up", `Saved “${key}”.`);
}

/** @param {Edit["base"]} seen */
async function save(seen) {
  const [started, key, value] = [edit, typedKey(), { payload: typedText(), lifetime_ms: edit.lifetime }];
  // After Overwrite, a retry must have the same condition.
  transition("submitted", { base: seen });
  const { id, error } = await edit.writer.change(edit.topic, key, seen, value).then((id) => ({ id }), (error) => ({ error }));
  if (started.state === "closed") return report(error ? "trouble" : "up", error ? `“${key}”: ${error.message}.` : `Saved “${key}”.`);
  if (!error) return onStored(key, { ...value, id });
  if (error.rival) onKeyChanged(error.rival);
  else transition(error.isUnanswered ? "answerLost" : "refused", { note: sentence(error), failure: error.cause });
  if (edit.rival) $("conflict").scrollIntoView({ block: "nearest" });
}

/** Whether the page must read the key even if the topic has no news. */
export const awaitsOwnWrite = () => Boolean(edit.failure);

/** Finds a colleague's change before the operator saves, and the operator's own write after a lost answer. */
export async function refreshEditor() {
  const [started, { state, base, failure }] = [edit, edit];
  if (base === null || !(state === "unanswered" || (state === "editing" && base))) return;
  const key = typedKey();
  const found = await readKey(edit.topic, key);
  // In this order, the page can't take a write of its own that arrives in between for a colleague's.
  const own = await started.writer.findStored(started.topic, key);
  if (edit !== started || edit.state !== state || edit.base !== base) return;
  if (own && state === "unanswered") {
    onStored(key, { ...own.value, id: own.id });
  } else if (!own && !isSameValue(found.current, base)) {
    onKeyChanged(found);
  } else if (failure && failure === edit.failure) {
    const finding = failure.status ? `${sentence(failure)} The node doesn't have your value.` : "The node answers again, and doesn't have your value.";
    Object.assign(edit, { note: `${finding} Press Save to send it again.`, failure: undefined });
    showEditor();
  }
}

/** Closes the dialog, after a question if that loses anything. Returns whether the dialog is closed. */
export function closeEditor() {
  const question = isSavePending() ? "The node hasn't confirmed your value, so it may not be saved. Close anyway?" : "Discard what you have typed?";
  if (hasUnsavedEdit() && !confirm(question)) return false;
  if (edit.state !== "closed") transition("discarded");
  return true;
}

const cancelEdit = () => closeEditor() && showLink(topic);

$("add-key").onclick = () => openEditor();
$("key").oninput = () => edit.state === "conflict" && transition("renamed", { lifetime: undefined });
$("key").onkeydown = (event) => {
  if (event.key !== "Enter" || event.isComposing) return;
  event.preventDefault();
  $("payload").focus();
};
$("payload").oninput = $("keeps-line-break").onchange = () => {
  showEditor();
  showRival();
};
$("write").onsubmit = (event) => {
  event.preventDefault();
  if (edit.state === "conflict") $("conflict").scrollIntoView({ block: "nearest" });
  else if (edit.state !== "saving") save(edit.base);
};
$("overwrite").onclick = () => {
  $("send").focus();
  save(edit.rival.current);
};
$("discard").onclick = () => {
  const [key, { current }] = [typedKey(), edit.rival];
  if (!current || whyNotEditable({ ...current, key })) {
    transition("discarded");
    return showLink(topic);
  }
  $("key").value = key;
  fillEditor(current);
  transition("yielded", { key, base: current });
  $("payload").focus();
  // The key may have changed again during the conflict. If this read fails, the condition of a save finds that change.
  refreshEditor().catch(() => {});
};
$("cancel").onclick = cancelEdit;
$("editor").oncancel = (event) => {
  event.preventDefault();
  cancelEdit();
};
// A browser closes a dialog at the second Esc, whatever the page says.
$("editor").onclose = () => edit.state !== "closed" && !$("editor").open && $("editor").showModal();
