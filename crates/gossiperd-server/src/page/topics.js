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

  /** `findExact` returns the item whose name is `contains`, if there is one. That item comes first. */
  open(path, contains, whenEmpty, findExact) {
    Object.assign(this, { path, contains, whenEmpty, findExact, wanted: FIRST_ROWS, items: [], exact: undefined, isComplete: false });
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
      const exact = this.contains ? await this.findExact?.(this.contains) : undefined;
      for (let goesOn = true; goesOn; ) {
        const page = await api("GET", this.path, { after: next, contains: this.contains, limit: this.wanted - items.length });
        if (run !== this.run) return;
        [items, next] = [[...items, ...page[this.field]], page.next];
        const bytes = items.reduce((sum, it) => sum + (it.payload ?? it.payload_base64 ?? "").length, 0);
        goesOn = page.more && items.length < this.wanted && (bytes < LIST_BYTES || items.length < this.items.length);
        if (goesOn && items.length < this.items.length) continue;
        Object.assign(this, { items, next, exact, isComplete: !page.more, hasFailed: false });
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

  /** The items in the order of their rows. */
  get shown() {
    const { exact, items } = this;
    return exact ? [exact, ...items.filter((it) => (it.key ?? it.name) !== this.contains)] : items;
  }

  show() {
    update(this.list, this.shown.map(this.row));
    this.onShow?.();
  }
}

/** The open topic, and the ids of the messages that are shown in full. */
let topic = null;
const expanded = new Set();
/** The newest message at the last look. During a search, the history may not show it. */
let newestId;
/** The open topic, if this node has nothing in it. */
let newTopic = null;
const isNewTopic = () => topic === newTopic;
const remover = new Writer();

/** The API lists topics only after a name, so this asks for the first one after the name just before `name`. */
async function findTopic(name) {
  const chars = [...name];
  const before = String.fromCodePoint(Math.max(0, chars.pop().codePointAt(0) - 1), 0x10ffff);
  const { topics } = await api("GET", ["topics"], { after: chars.join("") + before, limit: 1 });
  return topics.find((it) => it.name === name);
}

async function findKey(name, key) {
  const { keys } = await api("GET", ["topics", name, "keys"], { prefix: key, limit: 1 });
  return keys.find((it) => it.key === key);
}

const topicList = new List($("topic-list"), "topics", ({ name, keys, messages }) => {
  const counts = el("span", { class: "small" }, keys && `${count(keys, "value")} · `, count(messages, "message"));
  const props = { "aria-current": name === topic && "true", onclick: () => chooseTopic(name) };
  return el("li", { "data-key": name }, el("button", props, el("b", {}, name), counts));
}, showNewTopicButton);
const valueList = new List($("values"), "keys", (it) => (it.damaged ? damagedRow(it) : messageRow(it, true)), () => {
  showAgents();
  showConflictsWithoutRow(valueList.shown);
});
const messageList = new List($("messages"), "messages", (it) => messageRow(it, false), () => recognizePost(messageList.items));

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
    key && button(isValue ? "History" : "Key's history", () => openKeyHistory(key)),
    mayChange && !whyNot && button("Edit", () => {
      showLink(topic, key);
      openEditor(key, message);
    }),
    mayChange && button("Remove", () => removeKey(message)),
  ];
  return el(
    "li",
    { class: "item", "data-key": isValue ? key : id, "data-id": id },
    el("pre", {}, key && [el("bdi", { class: "key" }, key), isValue ? " = " : removed ? " " : el("i", {}, " was set to ")], payload),
    !isValue && conflictBadge(message),
    el("span", { class: "small" }, facts.filter(Boolean).join(" · "), applied && [" · ", applied]),
    el("span", { class: "buttons" }, buttons),
    isValue && conflictNotice(key),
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
  say($("topic-note"), "");
  topicList.show();
  searchTopic();
  refreshPermissions().then(refreshNewness).catch(console.warn);
}

async function refreshNewness() {
  const name = topic;
  const isNew = may("monitor") && !(await findTopic(name));
  if (name !== topic) return;
  newTopic = isNew ? name : null;
  say($("topic-note"), isNew ? "This topic is new: this node has nothing in it. The first value or message creates it." : "");
  showEditor();
}

function chooseTopic(name) {
  if (name !== topic && !mayLeaveTopic()) return;
  pushLink(name);
  openTopic(name);
}

function showTitles() {
  const follows = $("follow").checked;
  say($("values-title"), follows ? "Current values" : "Values (paused)");
  say($("history-title"), `History, newest first${follows && !$("search").value.trim() ? "" : " (paused)"}`);
}

function searchTopic() {
  const [name, text] = [topic, $("search").value.trim()];
  showTitles();
  valueList.open(["topics", topic, "keys"], text, text ? "No value matches." : "No key has a value.", (key) => findKey(name, key));
  messageList.open(["topics", topic, "newest"], text, text ? "No message matches." : "No messages yet.");
}

function searchTopics() {
  const text = $("topic-search").value.trim();
  return topicList.open(["topics"], text, text ? "No topic matches." : "No topics yet.", findTopic);
}

function showNewTopicButton() {
  $("new-topic").hidden = !topicList.contains || Boolean(topicList.exact) || topicList.contains === topic;
  say($("new-topic"), `New topic “${topicList.contains}”`);
}

/** Opens the topic of exactly this name, or else the only match, or else a new topic. Among several matches, the operator chooses. */
async function openSearchedTopic() {
  const text = $("topic-search").value.trim();
  // The list may not have all matches yet.
  await searchTopics();
  const { contains, exact, items, isComplete, hasFailed } = topicList;
  if (!text || contains !== text || hasFailed) return;
  if (!exact && (items.length > 1 || !isComplete)) return topicList.list.querySelector("button")?.focus();
  chooseTopic((exact ?? items[0])?.name ?? text);
  $("topic-name").focus();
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
  if (hasChanged || valueList.shown.some((it) => it.lifetime_ms || it.damaged)) await valueList.load();
  if (isNewTopic() !== !newestId) await refreshNewness();
}

/** Returns a function that does `work` if the open topic has a new message, or if `isDue`. It ignores whether the lists are paused. */
function onNews(isWanted, work, isDue) {
  let handled;
  return async () => {
    const name = topic;
    if (!may("read") || !isWanted()) return (handled = undefined);
    const { messages } = await api("GET", ["topics", name, "newest"], { limit: 1 });
    const newest = messages[0]?.id ?? name;
    if (newest === handled && !isDue()) return;
    await work();
    handled = newest;
  };
}

function reloadLists() {
  for (const list of [topicList, messageList, valueList]) list.load();
  refreshNewness().catch(console.warn);
}

/** The question quotes the value, because the row may have changed just before the click. */
async function removeKey(value) {
  const [name, { key }] = [topic, value];
  if (!confirm(`Remove the key “${key}” at every node? Its value is:\n\n${shortened(payloadText(value, "text", PREVIEW), PREVIEW)}`)) return;
  await reporting(`Removing “${key}”…`, async () => {
    await remover.change(name, key, value).catch((error) => {
      if (!error.rival) throw error;
      throw new Error(`the key “${key}” ${error.rival.current ? "has just changed, so it stays. Look at its value first" : "is already gone"}`);
    });
    valueList.list.focus({ preventScroll: true });
    return `Removed the key “${key}”.`;
  });
  reloadLists();
}

async function removeTopic() {
  const name = topic;
  if (!confirm(`Remove all messages and values of “${name}” at every node?`)) return;
  await reporting(`Removing “${name}”…`, async () => {
    await api("DELETE", ["topics", name]).catch((error) => {
      throw error.status === 0 ? new Error("the node didn't answer. The topic may have been removed") : error;
    });
    $("topic-name").focus();
    return `Removed all messages and values of “${name}”.`;
  });
  reloadLists();
}

$("topic-search").oninput = searchTopics;
$("search").oninput = searchTopic;
$("follow").onchange = showTitles;
$("format").onchange = showTopic;
$("remove-topic").onclick = removeTopic;
$("new-topic").onclick = () => {
  chooseTopic(topicList.contains);
  $("topic-name").focus();
};
$("open-topic").onsubmit = (event) => {
  event.preventDefault();
  openSearchedTopic();
};
