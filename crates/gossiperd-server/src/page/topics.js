// Browses, searches, follows, and changes topics.
//
// The lists ask once a second instead of opening streams. So a busy topic can't flood the page, and
// several tabs don't use up the browser's six connections.

/** With large payloads, a list ends after about this many bytes, until its reader asks for more. */
const LIST_BYTES = 2 << 20;
/** On a phone, the lists don't scroll by themselves, so they begin shorter. */
const FIRST_ROWS = matchMedia("(max-width: 640px)").matches ? 10 : ROWS;

/** One of the API's lists, with its pages. */
class List {
  items = [];
  wanted = FIRST_ROWS;

  constructor(box, field, row, onShow) {
    Object.assign(this, { field, row, onShow });
    this.list = el("ul", { class: "items", tabindex: "-1" });
    this.note = el("p", { class: "rest small", role: "status" });
    this.more = el("button", { class: "rest", hidden: "", onclick: () => this.extend() }, "Show more");
    box.append(this.list, this.note, this.more);
  }

  open(path, contains, whenEmpty) {
    Object.assign(this, { path, contains, whenEmpty, wanted: FIRST_ROWS, items: [] });
    this.show();
    return this.load();
  }

  extend() {
    this.wanted = this.items.length + ROWS;
    return this.load(this.items, this.next);
  }

  /** A search can take many pages. It stops when the list begins to load something else. */
  async load(items = [], next) {
    const run = (this.run = {});
    try {
      for (let goesOn = true; goesOn; ) {
        const page = await api("GET", this.path, { after: next, contains: this.contains, limit: this.wanted - items.length });
        if (run !== this.run) return;
        [items, next] = [[...items, ...page[this.field]], page.next];
        const bytes = items.reduce((sum, it) => sum + (it.payload ?? it.payload_base64 ?? "").length, 0);
        goesOn = page.more && items.length < this.wanted && (bytes < LIST_BYTES || items.length < this.items.length);
        if (goesOn && items.length < this.items.length) continue;
        Object.assign(this, { items, next, hasFailed: false });
        this.show();
        if (document.activeElement === this.more && (goesOn || !page.more)) this.list.focus({ preventScroll: true });
        this.more.hidden = goesOn || !page.more;
        say(this.note, goesOn ? "Searching…" : items.length ? "" : this.whenEmpty);
      }
    } catch (error) {
      if (run !== this.run) return;
      this.hasFailed = true;
      say(this.note, sentence(error));
    }
    this.run = null;
  }

  show() {
    update(this.list, this.items.map(this.row));
    this.onShow?.();
  }
}

/** The open topic, and the ids of the messages that are shown in full. */
let topic = null;
const expanded = new Set();
/** The newest message at the last look. During a search, the history may not show it. */
let newestId;
/** The newest message when the draft and the open history were last compared with their keys. */
let comparedId;

const topicList = new List($("topic-list"), "topics", ({ name, keys, messages }) => {
  const counts = el("span", { class: "small" }, keys && `${count(keys, "value")} · `, count(messages, "message"));
  const props = { "aria-current": name === topic && "true", onclick: () => chooseTopic(name) };
  return el("li", { "data-key": name }, el("button", props, el("b", {}, name), counts));
});
const valueList = new List($("values"), "keys", (it) => (it.damaged ? damagedRow(it) : messageRow(it, true)), showAgents);
const messageList = new List($("messages"), "messages", (it) => messageRow(it, false));

function messageRow(message, isValue) {
  const { id, key, time_ms, lifetime_ms, removed, payload_base64 } = message;
  const max = expanded.has(id) ? Infinity : PREVIEW;
  const [text, what] = [payloadText(message, $("format").value, max), describe(message, topic)];
  const payload = text ? el("bdi", {}, shortened(text, max)) : el("i", {}, removed ? "was removed" : "(empty)");
  const facts = [payload_base64 && "bytes", unseen(message.payload), lifetime_ms && `lasts ${duration(lifetime_ms * 1000)}`, originOf(message), clock(time_ms)];
  const mayChange = isValue && may("write");
  const whyNot = mayChange && whyNotEditable(message);
  if (whyNot) facts.push(`${whyNot}, so change it with “gossiperd set”`);
  const button = (name, onclick) => el("button", { "aria-label": `${name}: ${isValue ? key : what}`, onclick }, name);
  const applied = isValue && appliedSummary(key, message);
  const buttons = [
    text.length > max && button("Show all", () => {
      expanded.add(id);
      showTopic();
    }),
    button("Trace", action("way-error", async () => {
      await trace(id, what).finally(() => $("way").scrollIntoView());
      $("story").focus({ preventScroll: true });
    })),
    key && button(isValue ? "History" : "Key's history", () => {
      showLink(topic, key);
      openKeyHistory(key);
    }),
    mayChange && !whyNot && button("Edit", () => {
      showLink(topic, key);
      draft(key, message);
      $("payload").focus();
    }),
    mayChange && button("Remove", action("topic-error", () => remove(`the key “${key}”`, ["keys", key], conditionOn(message)))),
  ];
  return el(
    "li",
    { class: "item", "data-key": isValue ? key : id, "data-id": id },
    el("pre", {}, key && [el("bdi", { class: "key" }, key), isValue ? " = " : removed ? " " : el("i", {}, " was set to ")], payload),
    el("span", { class: "small" }, facts.filter(Boolean).join(" · "), applied && [" · ", applied]),
    el("span", { class: "buttons" }, buttons),
  );
}

function damagedRow({ key, error }) {
  const value = el("pre", {}, el("bdi", { class: "key" }, key), el("i", {}, " is damaged"));
  return el("li", { class: "item", "data-key": key }, value, el("span", { class: "small" }, error));
}

function showTopic() {
  valueList.show();
  messageList.show();
}

function openTopic(name) {
  topic = name;
  $("topic").hidden = false;
  $("search").value = "";
  say($("topic-name"), name);
  for (const id of ["topic-error", "done"]) say($(id), "");
  draft();
  topicList.show();
  searchTopic();
  refreshPermissions().catch(console.warn);
}

function chooseTopic(name) {
  showLink(name);
  openTopic(name);
}

function showTitles() {
  const follows = $("follow").checked;
  say($("values-title"), follows ? "Current values" : "Values (paused)");
  say($("history-title"), `History, newest first${follows && !$("search").value ? "" : " (paused)"}`);
}

function searchTopic() {
  const text = $("search").value;
  showTitles();
  valueList.open(["topics", topic, "keys"], text, text ? "No value matches." : "No key has a value.");
  messageList.open(["topics", topic, "newest"], text, text ? "No message matches." : "No messages yet.");
}

function searchTopics() {
  const text = $("topic-search").value;
  return topicList.open(["topics"], text, text ? "No topic matches. Press Enter to begin this one." : "No topics yet.");
}

async function refreshTopics() {
  if (!topicList.run) await (topicList.path ? topicList.load() : searchTopics());
  if (topic === null) {
    if (await followLink()) return;
    const first = topicList.items.find((it) => it.keys) ?? topicList.items[0];
    return first && openTopic(first.name);
  }
  await refreshPermissions();
  if (!may("read") || !$("follow").checked || valueList.run || messageList.run) return;
  const { messages } = await api("GET", messageList.path, { limit: 1 });
  const known = messageList.contains ? newestId : messageList.items[0]?.id;
  newestId = messages[0]?.id;
  const hasChanged = newestId !== known || messageList.hasFailed || valueList.hasFailed;
  // A search of the whole history is too costly to repeat for each new message.
  if (messageList.contains ? messageList.hasFailed : hasChanged) await messageList.load();
  // The values come second, so they are never older than the newest message. Lifetimes end without one.
  if (hasChanged || valueList.items.some((it) => it.lifetime_ms || it.damaged)) await valueList.load();
  // The user's own writes load the lists too, so these two keep track by themselves.
  if (newestId === comparedId) return;
  await Promise.all([refreshDraft(), refreshKeyHistory()]);
  comparedId = newestId;
}

async function change(method, path, body, done, query = {}, condition = {}) {
  say($("done"), "");
  await api(method, ["topics", topic, ...path], query, body, condition);
  say($("done"), done);
  reloadLists();
}

function reloadLists() {
  for (const list of [topicList, messageList, valueList]) list.load();
}

async function remove(what, path, condition) {
  if (!confirm(`Remove ${what} at every node?`)) return;
  await change("DELETE", path, undefined, `Removed ${what}.`, {}, condition).catch((error) => {
    reloadLists();
    throw error.status === 412 ? new Error(`${what} has just changed, so it stays. Look at its value first`) : error;
  });
  $("topic-name").focus();
}

$("topic-search").oninput = searchTopics;
$("search").oninput = searchTopic;
$("follow").onchange = showTitles;
$("format").onchange = showTopic;
$("remove-topic").onclick = action("topic-error", () => remove(`all messages and values of “${topic}”`, []));
$("open-topic").onsubmit = action("topic-error", async () => {
  chooseTopic($("topic-search").value);
  $("topic-name").focus();
});
