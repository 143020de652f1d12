// Turns clicks and keys into commands of `gossiper play`.

import { inspect } from "./inspector.js";
import { isHeld } from "./model.js";
import { el } from "./report.js";
import { find, scene } from "./stage.js";
import { change, focusedValue, goLive, onRefresh, select, send, state } from "./state.js";
import { stepThrough, togglePause } from "./timeline.js";
import { byId, setText, sync } from "./view.js";

const COUNTS = [1, 2, 3, 5, 7, 9, 16, 25, 50];
const TOPOLOGIES = { tree2: "tree", tree3: "tree of 3", tree4: "tree of 4", line: "line", grid: "grid", total: "all linked", none: "none" };
const STRATEGIES = ["flood", "tree", "gossip", "hybrid"];

/** The value of the last click. Values begin at 42, so that they don't resemble a count or a msg_id. */
const last = { run: 0, value: 41 };

function nextValue() {
  const { live } = state;
  if (last.run !== live.run) Object.assign(last, { run: live.run, value: 41 });
  do last.value += 1;
  while (live.values.has(`${last.value}`));
  return last.value;
}

const network = () => state.live.network(Infinity);
const toggleHold = () => send(network().hold ? "release" : state.status.why_real ? "hold" : "freeze");
const chooseTool = (tool) => change({ tool, cutFrom: undefined });

function toggleCut(one, other) {
  const isCut = network().blocked.some((cut) => cut.includes(one) && cut.includes(other));
  send(`${isCut ? "heal" : "cut"} ${one} ${other}`);
}

function onNode(name) {
  const { tool, cutFrom, trace, live } = state;
  if (tool === "inspect" || trace !== live) select({ name });
  else if (tool === "broadcast") {
    state.value = undefined;
    send(`${name} broadcast ${nextValue()}`);
  } else if (tool === "kill") send(`${live.byName.get(name).life(Infinity).up ? "kill" : "start"} ${name}`);
  else {
    change({ cutFrom: cutFrom ? undefined : name });
    if (cutFrom && cutFrom !== name) toggleCut(cutFrom, name);
  }
}

/** Puts an invisible button over each node, for the pointer, the keyboard, and screen readers. */
export function placeButtons() {
  const { trace, t } = state;
  if (scene.trace !== trace) return;
  const [all, focus] = [trace.valuesAt(t), focusedValue()];
  const values = all.filter((value, index) => index >= all.length - 10 || value === focus);
  sync(byId("nodes"), trace.nodes.map((node) => ({
    key: node.name,
    make: () => el("button", { type: "button", onclick: () => onNode(node.name) }),
    update: (button) => {
      const { x, y } = scene.places[node.index];
      const size = `${2 * scene.radius + 4}px`;
      Object.assign(button.style, { left: `${x}px`, top: `${y}px`, width: size, height: size });
      const [own, open] = ["has", "mayHave"].map((test) => values.filter((value) => node[test](value, t)).join(", "));
      const none = values.length < all.length ? `none of ${values.join(", ")}` : "no value";
      const held = [(own || !open) && `has ${own || none}`, open && `may have ${open}`].filter(Boolean).join("; ");
      const silence = trace.silence(node, t);
      button.setAttribute("aria-label", `${node.name}: ${node.life(t).up ? `${held}${silence ? `; ${silence}` : ""}` : "down"}`);
    },
  })));
}

function startStage() {
  const canvas = byId("canvas");
  const under = (event) => {
    const { message, link } = find({ x: event.offsetX, y: event.offsetY });
    return { message, link: state.trace === state.live && state.tool !== "inspect" ? link : undefined };
  };
  canvas.addEventListener("pointermove", (event) => {
    const { message, link } = under(event);
    scene.hovered = link;
    canvas.style.cursor = message || link ? "pointer" : "";
  });
  canvas.addEventListener("pointerleave", () => (scene.hovered = undefined));
  canvas.addEventListener("click", (event) => {
    const { message, link } = under(event);
    if (message && !isHeld(message, state.t)) {
      change({ isPlaying: false, isFollowing: false });
      select({ id: message.id });
    } else if (message) inspect(message);
    else if (link) toggleCut(link.a.name, link.b.name);
    else change({ selection: undefined, cutFrom: undefined, tab: state.tab === "inspector" ? "roster" : state.tab });
  });
}

/** A control that sends a command, and otherwise shows the session's setting. */
function setting(id, command, current, describe) {
  const input = byId(id);
  let known;
  const show = () => describe && setText(byId(`${id}-shown`), describe(input.value));
  input.addEventListener("input", show);
  input.addEventListener("change", () => send(command(input.value)));
  onRefresh(() => {
    const value = `${current()}`;
    if (value === known) return;
    known = value;
    if (input.options && ![...input.options].some((option) => option.value === value)) {
      input.append(el("option", { value }, id === "count" ? value : "given links"));
    }
    input.value = value;
    if (describe) setText(byId(`${id}-shown`), describe(value));
  });
}

function startSettings() {
  const options = (id, pairs) => byId(id).append(...pairs.map(([value, text]) => el("option", { value }, text)));
  options("count", COUNTS.map((count) => [count, count]));
  options("topology", Object.entries(TOPOLOGIES));
  options("strategy", STRATEGIES.map((name) => [name, name]));
  const count = () => state.live.nodes.length;
  const named = (number) => (state.live.byName.has("n0") ? `n0..n${number - 1}` : number);
  // Links that were given one by one don't fit another number of nodes.
  const shape = () => (Object.hasOwn(TOPOLOGIES, state.status.topology) ? state.status.topology : "tree2");
  setting("loss", (value) => `loss ${value}%`, () => Math.round(network().loss * 100), (value) => `${value} %`);
  setting("latency", (value) => `latency ${value}`, () => network().latency, (value) => `${value} ms`);
  setting("count", (value) => `nodes ${named(value)} ${shape()}`, count);
  setting("topology", (value) => `nodes ${named(count())} ${value}`, () => state.status.topology);
  setting("strategy", (value) => `strategy ${value}`, () => state.status.strategy ?? "hybrid");
}

/** These keys act on the live cluster, so they do nothing while a recording is shown. */
const LIVE_KEYS = {
  b: () => chooseTool("broadcast"),
  k: () => chooseTool("kill"),
  c: () => chooseTool("cut"),
  i: () => chooseTool("inspect"),
  h: toggleHold,
  s: () => send("step"),
  d: () => send("drop"),
};

const KEYS = {
  l: goLive,
  p: togglePause,
  ",": () => stepThrough(-1),
  ".": () => stepThrough(1),
  escape: () => change({ selection: undefined, cutFrom: undefined, tab: "roster" }),
};

export function startControls() {
  startStage();
  startSettings();
  for (const button of document.querySelectorAll("[data-command]")) button.addEventListener("click", () => send(button.dataset.command));
  const tools = document.querySelectorAll("[data-tool]");
  for (const button of tools) button.addEventListener("click", () => chooseTool(button.dataset.tool));
  byId("hold").addEventListener("click", toggleHold);
  byId("command").addEventListener("keydown", ({ key, target }) => {
    if (key !== "Enter" || !target.value.trim()) return;
    // A user who watches the messages wants to see those that the command causes.
    if (state.tab === "messages") state.isLogUnread = true;
    else state.tab = "log";
    send(target.value);
    target.value = "";
  });
  document.addEventListener("keydown", (event) => {
    const key = event.key.toLowerCase();
    const isTyping = event.target.matches("#command, #filter, select") || event.ctrlKey || event.metaKey || event.altKey;
    const keys = state.trace === state.live ? { ...KEYS, ...LIVE_KEYS } : KEYS;
    if (state.trace && !isTyping && Object.hasOwn(keys, key)) keys[key]();
  });
  onRefresh(() => {
    const { hold } = network();
    for (const button of tools) button.setAttribute("aria-pressed", button.dataset.tool === state.tool);
    byId("hold").classList.toggle("primary", hold);
    const why = state.status.why_real;
    setText(byId("hold"), hold ? "Release" : why ? "Hold" : "Freeze");
    const timers = why ? `. The nodes’ own timers go on: the program runs in real time, because ${why}` : ", and the nodes’ timers";
    byId("hold").title = `Stop messages in flight${timers}. Key: H`;
    byId("step").disabled = byId("drop").disabled = !hold;
    byId("strategy").parentNode.hidden = !state.status.strategy;
    placeButtons();
  });
}
