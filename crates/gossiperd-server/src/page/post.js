// The form that publishes a message to the open topic.

/* global $, Writer, hasStrayLineBreak, reloadLists, report, reporting, say, topic */

const poster = new Writer();
let isPosting = false;

/** As in the editor, the line break after a single line is only published on request. */
function typedPost() {
  const text = $("post-text").value;
  return hasStrayLineBreak(text) && !$("post-keeps-line-break").checked ? text.replaceAll("\n", "") : text;
}

export const hasUnsentPost = () => $("post-text").value !== "";

function showPost() {
  $("post-text").rows = Math.min($("post-text").value.split("\n").length, 16);
  $("post-line-break").hidden = !hasStrayLineBreak($("post-text").value);
  $("post-button").ariaDisabled = isPosting;
  say($("post-button"), isPosting ? "Publishing…" : "Publish");
}

export function clearPost() {
  $("post").reset();
  poster.reset();
  showPost();
}

/** Text that the operator has typed since stays in the form. @param {string} payload */
function onPosted(payload) {
  poster.reset();
  if (payload === typedPost()) clearPost();
  return "Published the message.";
}

/**
 * Looks for a message whose answer is lost.
 * @param {{payload: string, request?: string}[]} messages
 */
export function recognizePost(messages) {
  const own = !isPosting && messages.find((it) => poster.recognizes(it));
  if (own) report("up", onPosted(own.payload));
}

$("post-text").oninput = showPost;
$("post").onsubmit = async (event) => {
  event.preventDefault();
  if (isPosting) return;
  const payload = typedPost();
  isPosting = true;
  showPost();
  await reporting("Publishing…", () => poster.send("POST", ["topics", topic, "messages"], { payload }).then(() => onPosted(payload)));
  isPosting = false;
  showPost();
  reloadLists();
};
