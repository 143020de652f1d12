// The page's URL names the open topic and key, so that a runbook can link to a flag: `?topic=flags&key=checkout`.

/* global $, draft, openTopic, readKey, refreshPermissions, searchTopic, topic, whyNotEditable */

export function showLink(name, key) {
  history.replaceState(null, "", `?${new URLSearchParams({ topic: name, ...(key && { key }) })}`);
}

/** Opens the topic in the URL, and puts the value of its key into the form. Returns whether the URL has a topic. */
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
    // The lists say why a key can't be read.
    const { current } = await readKey(name, key).catch(() => ({}));
    const isUntouched = name === topic && !$("key").value && !$("payload").value;
    if (isUntouched && !(current && whyNotEditable({ ...current, key }))) draft(key, current);
  }
  // The permissions reveal the form. Without it, the page may be too short to scroll this far.
  await refreshPermissions().catch(console.warn);
  if (key && !$("write").hidden) $("write").scrollIntoView({ block: "center" });
  else $("topic").scrollIntoView();
  return true;
}
