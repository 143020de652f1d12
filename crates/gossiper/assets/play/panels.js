// The texts around the stage: banners, values, faults, the caption, findings, and the lists.

import { findings } from "./findings.js";
import { inspect, inspectorItems, matching, messageItems } from "./inspector.js";
import { countUntil, isHeld, latest } from "./model.js";
import { cross, marker, prepare, route, short, trail } from "./paint.js";
import { count, el, onTheme } from "./report.js";
import { change, focusedValue, goLive, onRefresh, refresh, reveal, select, send, showOpened, state } from "./state.js";
import { byId, errorOf, followEnd, setText, sync, tally, textItem, tinted, valueItems } from "./view.js";

/** Each symbol's name, its meaning, its look, and whether a message between nodes is drawn with it. */
const LEGEND = [
  ["tree", "Passes a new value on along a link of the topology", { role: "tree" }, (it) => it.role === "tree"],
  ["gossip", "Belongs to the periodic gossip, or is a push to a random peer", { role: "gossip" }, (it) => it.role === "gossip"],
  ["bypass", "Goes around a neighbor that hasn’t acknowledged", { role: "bypass" }, (it) => it.role === "bypass"],
  ["duplicate", "Its values have reached the receiver before", { role: "tree", duplicate: true }, (it) => it.duplicate && it.role !== "ack"],
  ["no value", "Carries no value that the page can see and follows", { role: "gossip", tones: [] }, (it) => it.values.length === 0 && it.role !== "ack"],
  ["ack", "Answers another message", { role: "ack" }, (it) => it.role === "ack"],
  ["lost", "Never arrives", { role: "tree", isLost: true }, (it) => it.fails !== undefined],
];

const HINTS = {
  broadcast: "Click a node to broadcast a value, a link to cut it, or a message to read it.",
  kill: "Click a node to kill it, or to start it again.",
  cut: "Click two nodes to cut the link between them, or to repair it.",
  inspect: "Click a node or a message to see its details.",
};

function showLegend() {
  const items = LEGEND.map(([name, title, look]) => {
    const canvas = el("canvas", { "aria-hidden": "true" });
    const pen = prepare(canvas, 52, 24);
    const way = route({ x: 0, y: 12 }, { x: 42, y: 12 }, 0, 0);
    trail(pen, way, 0, 1, look.role, 0.8);
    marker(pen, way, 1, 7, { tones: ["type-0"], ...look });
    if (look.isLost) [["panel", 5], ["bad", 2.5]].forEach(([tone, width]) => cross(pen, way(1), 6, tone, width));
    return el("li", { title, hidden: true }, canvas, name);
  });
  byId("legend").replaceChildren(...items);
}

/** Leaves only the symbols that occur in the trace in sight. */
function filterLegend() {
  const { messages } = state.trace;
  LEGEND.forEach(([, , , occurs], place) => {
    byId("legend").children[place].hidden = !messages.some((it) => it.role !== "client" && occurs(it));
  });
}

/** The verdict of a run and its first reason. The other reasons open on request, so that the cluster keeps its room. */
function folded(title, reasons) {
  const [first, ...rest] = reasons.split("\n");
  const head = [el("strong", {}, title), " ", first];
  return rest.length > 0 ? el("details", {}, el("summary", {}, head), rest.join("\n")) : head;
}

export function showBanners() {
  const { trace, opened, status, isConnected } = state;
  const banners = [];
  const add = (tone, title, text, ...actions) => addWith(tone, `${title} ${text}`, () => [el("strong", {}, title), " ", text], actions);
  const addWith = (tone, key, content, actions) => {
    const button = ([label, onclick], index) => el("button", { type: "button", class: index === 0 && "primary", onclick }, label);
    const make = () => el("div", { class: `banner ${tone}` }, el("div", {}, content()), actions.map(button));
    banners.push({ key, make });
  };
  byId("save").hidden = !isConnected;
  if (!isConnected) add("bad", "The session has ended.", "The recording still plays, but can’t be saved any more. To go on, run gossiper play --web again, and open its new address.");
  if (trace && trace === opened) {
    const { mark, title, followed } = opened.head;
    const marked = (mark?.messages ?? []).map((id) => opened.byId.get(id)).filter(Boolean).slice(-4).reverse();
    const [rule, detail] = [mark?.rule ?? (followed ? "A saved run" : "A saved session"), mark?.detail ?? ""];
    const about = [title && `${title}.`, status.no_replay && "To replay it, add the program to your command."].filter(Boolean).join(" ");
    const content = () => [followed ? folded(rule, detail) : [el("strong", {}, rule), " ", detail], el("div", { class: "about" }, about)];
    addWith(mark ? "bad" : "", `${rule} ${detail} ${about}`, content, [
      ...marked.map((it) => [`${it.from} → ${it.to} ${short(it.kind, 20)}`, () => reveal(it)]),
      ...(status.no_replay ? [] : [["Replay on the live cluster", () => send("replay")]]),
      ["Live cluster", goLive],
    ]);
  } else if (opened) add("", "This is the live cluster.", "A replay may differ from the recording.", ["Back to the recording", showOpened]);
  if (status.changed) add("", `${status.changed} has changed.`, "The nodes still run the old program.", ["Restart with it", () => send("restart")]);
  sync(byId("banners"), banners);
}

function showStrip() {
  const { trace, t } = state;
  const focus = focusedValue();
  const all = trace.valuesAt(t);
  // More buttons would cover the nodes.
  const most = trace.guilty ? 0 : all.slice(-4).some((value) => value.length > 4) ? 2 : 4;
  const spelled = (value, chars) => (trace.label(value) === value ? value : `${trace.label(value)} = ${short(value, chars)}`);
  const values = all.filter((value, index) => index >= all.length - most || value === focus || value === trace.guilty);
  const chips = values.map((value) => ({
    key: `${trace.values.get(value).index} ${value}`,
    make: () => tinted(el("button", { type: "button", onclick: () => change({ value }) }, el("b"), el("span")), value),
    update: (button) => {
      const holders = tally(trace.nodes.map((node) => [node, value]));
      setText(button.lastChild, value === focus ? `at ${holders} of ${count(trace.nodes.length, "node")}` : `${holders}/${trace.nodes.length}`);
      setText(button.firstChild, value === focus ? spelled(value, 12) : trace.label(value));
      button.classList.toggle("guilty", value === trace.guilty);
      button.setAttribute("aria-pressed", value === focus);
    },
  }));
  const choose = ({ target }) => {
    change({ value: target.value });
    target.selectedIndex = 0;
  };
  const options = all.map((value) => textItem(`=${value}`, "option", { value }, spelled(value, 24)));
  const menu = {
    key: "all",
    make: () => el("select", { "aria-label": "All values", onchange: choose }),
    update: (it) => sync(it, [textItem("count", "option", { value: "" }, count(all.length, "value")), ...options]),
  };
  sync(byId("values"), values.length < all.length ? [menu, ...chips] : chips);
  const { loss, lose, rules, hold, frozen } = trace.network(t);
  const held = hold ? trace.inFlight(t, Infinity).filter((message) => isHeld(message, t)).length : 0;
  const faults = [loss > 0 && `${Math.round(loss * 100)} % loss`, ...lose.slice(0, 3).map((rule) => `lose ${rule}`), ...rules.map((rule) => short(rule, 40)), hold && `${held} held`, frozen && "timers frozen"];
  sync(byId("faults"), faults.filter(Boolean).map((text, index) => textItem(`${index}`, "span", {}, text)));
}

function showCaption() {
  const { trace, t, error, status, cutFrom, tool, actedAt } = state;
  const isLive = trace === state.live;
  const note = latest(trace.notes, t);
  let [kind, text] = ["", isLive ? HINTS[tool] : HINTS.inspect];
  if (performance.now() < error?.until) [kind, text] = ["error", short(error.text, 300)];
  else if (isLive && cutFrom) text = `Now click the node to cut off from ${cutFrom}.`;
  else if (note && !(isLive && note.at <= actedAt && actedAt <= t)) [kind, text] = ["note", note.text];
  else if (!isLive && !state.isPlaying && t === 0) text = "Press Play to watch the recording.";
  else if (isLive && status.starting) text = "The nodes are starting…";
  else if (isLive && trace.network(t).hold) {
    const why = status.why_real ? `: the program runs in real time, because ${status.why_real}` : "";
    text = `Messages wait for Step, Drop, or Release. The nodes’ own timers ${trace.network(t).frozen ? "stand still" : `go on${why}`}.`;
  }
  byId("caption").className = kind;
  setText(byId("caption"), text);
}

function showFindings() {
  const { byId: messages } = state.trace;
  const items = findings().map(({ key, text, tone, node, message }) => ({
    key: `${key} ${node} ${messages.get(message)?.id}`,
    make: () => {
      const onclick = () => (node ? select({ name: node }) : inspect(state.trace.byId.get(message)));
      return el("li", {}, el("span"), node || messages.has(message) ? el("button", { type: "button", class: "link", onclick }, "Show") : null);
    },
    update: (item) => {
      item.className = tone;
      setText(item.firstChild, text);
    },
  }));
  sync(byId("findings"), items.length > 0 ? items : [textItem("none", "li", {}, "Nothing so far.")]);
}

function rosterItems() {
  const { trace, t } = state;
  return trace.nodes.map((node) => ({
    key: node.name,
    make: () =>
      el("button", { type: "button", class: "item", onclick: () => select({ name: node.name }) },
        el("b", {}, node.name), el("span"), el("span", { class: "aside" }), el("span")),
    update: ({ children: [, values, aside, line] }) => {
      const [life, crash] = [node.life(t), node.crash(t)];
      sync(values, life.up ? valueItems(node, 4) : [textItem("down", "span", { class: "bad" }, life.status ?? "down")]);
      setText(aside, [life.up && trace.silence(node, t), !trace.isPartial && `sent ${countUntil(node.sent, t)}`].filter(Boolean).join(", "));
      setText(line, short(crash ? errorOf(crash) : (latest(node.stderr, t)?.line ?? ""), 200));
      line.className = crash ? "line bad" : "line";
    },
  }));
}

function logItems() {
  const { log, run } = state.trace;
  const end = countUntil(log, state.t);
  const start = Math.max(0, end - 200);
  return log.slice(start, end).map(({ text, isTyped, at }, index) => ({
    key: `${run} ${start + index} ${at}`,
    make: () => el("div", { class: isTyped && "typed" }, isTyped ? `> ${text}` : text),
  }));
}

const PANES = { roster: rosterItems, messages: () => messageItems(matching(byId("filter").value)), log: logItems, inspector: inspectorItems };

function showDetails() {
  const { selection, tab } = state;
  byId("selected").hidden = !selection;
  setText(byId("selected"), selection?.name ?? `#${selection?.id}`);
  for (const button of byId("tabs").children) {
    button.setAttribute("aria-pressed", button.dataset.tab === tab);
    byId(button.dataset.tab).hidden = button.dataset.tab !== tab;
  }
  byId("filter").hidden = tab !== "messages";
  if (tab === "log") state.isLogUnread = false;
  setText(byId("tabs").querySelector("[data-tab=log]"), state.isLogUnread ? "Log (new)" : "Log");
  const pane = byId(tab);
  const update = () => sync(pane, PANES[tab]());
  if (tab === "log") followEnd(pane, update);
  else update();
}

export function startPanels() {
  showLegend();
  onTheme(showLegend);
  byId("filter").addEventListener("input", refresh);
  for (const button of byId("tabs").children) button.addEventListener("click", () => change({ tab: button.dataset.tab }));
  onRefresh(() => {
    document.body.classList.toggle("opened", state.trace === state.opened);
    setText(byId("program"), state.trace.head.program);
    for (const show of [showBanners, showStrip, showCaption, filterLegend, showFindings, showDetails]) show();
  });
}
