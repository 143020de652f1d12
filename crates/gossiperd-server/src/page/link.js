// The page's URL names the open topic and key, so that a runbook can link to a flag: `?topic=flags&key=checkout`.

/* global $, clearPost, closeEditor, hasUnsavedEdit, hasUnsentPost, may, openEditor, openTopic, readKey, refreshPermissions, report, searchTopic, sentence, topic, whyNotEditable */

/** @param {string} name @param {string} [key] */
const linkTo = (name, key) => `?${new URLSearchParams({ topic: name, ...(key && { key }) })}`;

/** @param {string} name @param {string} [key] */
export function showLink(name, key) {
  history.replaceState({ topic: name }, "", linkTo(name, key));
}

/** Names another topic in the URL, and lets Back return to the open topic. @param {string} name */
export function pushLink(name) {
  if (topic === null || name === topic) return showLink(name);
  history.replaceState({ topic }, "");
  history.pushState({ topic: name }, "", linkTo(name));
}

/** Discards what the operator has typed for the open topic, after a question. Returns whether the operator has agreed. */
export function mayLeaveTopic() {
  if (!closeEditor()) return false;
  if (hasUnsentPost() && !confirm(`Discard the message that you have typed for “${topic}”?`)) return false;
  clearPost();
  return true;
}

/** Opens the topic in the URL, and the editor for its key. Returns whether the URL has a topic. */
export async function followLink() {
  const query = new URLSearchParams(location.search);
  const [name, key] = [query.get("topic"), query.get("key")];
  if (!name) return false;
  // Until the node has accepted the token, the topic is hidden, and its key can't be read.
  if ($("live").hidden) return true;
  openTopic(name);
  if (key) {
    $("search").value = key;
    searchTopic();
  }
  try {
    await refreshPermissions();
    $("topic").scrollIntoView();
    if (key) await editLinkedKey(name, key);
  } catch (error) {
    report("trouble", sentence(error));
  }
  return true;
}

/** @param {string} name @param {string} key */
async function editLinkedKey(name, key) {
  const current = may("read") ? (await readKey(name, key)).current : undefined;
  if (name !== topic || $("key-history").open) return;
  const whyNot = whyNotEditable({ key, ...(current ?? { payload: "" }) });
  if (!may("write")) report("behind", `This token can't write to “${name}”, so you can't edit “${key}”.`);
  else if (whyNot) report("behind", `“${key}” ${whyNot}, so change it with “gossiperd set”.`);
  else openEditor(key, current);
}

addEventListener("popstate", ({ state }) => {
  const name = state?.topic ?? new URLSearchParams(location.search).get("topic");
  if (!name || topic === null || name === topic) return;
  if (!mayLeaveTopic()) return history.pushState({ topic }, "", linkTo(topic));
  $("key-history").close();
  openTopic(name);
});
addEventListener("beforeunload", (event) => (hasUnsavedEdit() || hasUnsentPost()) && event.preventDefault());
