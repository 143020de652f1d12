// The token's permissions, and the node's status. The node enforces the permissions; the page only hides
// the buttons that it would refuse.

/* global $, api, say, showTopic, topic */

/** The token's permissions for the open topic. */
let permissions = [];

export const may = (permission) => permissions.includes(permission);

export async function permissionsFor(name) {
  const answer = await api("GET", ["token"], { topic: name });
  say($("token-name"), answer.name ?? "");
  return answer.permissions;
}

/** The topic that `permissions` belongs to. A token whose permissions change has to sign in again. */
let permittedTopic = null;

export async function refreshPermissions() {
  const name = topic;
  if (name === permittedTopic) return;
  showPermissions(null, []);
  const found = await permissionsFor(name);
  if (name === topic) showPermissions(name, found);
}

function showPermissions(name, found) {
  [permittedTopic, permissions] = [name, found];
  $("add-key").hidden = $("post").hidden = !may("write");
  $("remove-topic").hidden = !may("admin");
  showTopic();
}

/** The topic that the form "Publish and trace" is set up for. */
let publishTopic = null;

export async function refreshPublishing() {
  const name = $("publish-topic").value;
  if ($("live").hidden || !name || name === publishTopic) return;
  const mayWrite = (await permissionsFor(name)).includes("write");
  if (name !== $("publish-topic").value) return;
  publishTopic = name;
  $("publish-button").hidden = $("publish-button").disabled = !mayWrite;
  say($("publish-note"), mayWrite ? "" : `This token can't publish to “${name}”.`);
}

$("publish-topic").oninput = () => refreshPublishing().catch(console.warn);

/** Warns if the headers of an answer say that the node's values may be stale. */
export function showStatus(headers, isStoring) {
  const [up, members] = [headers.get("Gossiper-Members-Up"), headers.get("Gossiper-Members")];
  // A node that waits for a seed is isolated although all members may be up.
  const count = up === members ? "" : `: it sees ${up} of ${members} members as up`;
  const why = isStoring ? count : ": it can't store messages";
  const warnings = {
    caught_up: "",
    catching_up: "This node is catching up. Its values may be stale.",
    isolated: `This node is isolated${why}. Its values may be stale, and your changes may not reach the others yet.`,
  };
  say($("status"), warnings[headers.get("Gossiper-Status")] ?? "");
}
