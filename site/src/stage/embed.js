// Connects the page of `gossiper play` to the show that page/theater.js has put on the frame.

import { el } from "play:report.js";
import { change, onRefresh, send, session, showOpened, state } from "play:state.js";
import { errorOf } from "play:view.js";
import { LINES_SHOWN_MAX } from "../limits.js";
import { button, byId, inputById } from "../page/dom.js";
import { cut } from "../text.js";

/** The keys that hold, step, drop, and go to the present need a live cluster. */
const LIVE_KEYS = /^[hsdl]$/i;
/** An exception becomes a headline. The node's details have its whole text. */
const ERROR_CHARS_MAX = 160;

export const frame = /** @type {HTMLIFrameElement & { show: import("../page/theater.js").Show }} */ (frameElement);
const { show } = frame;
/** An experiment that the user has typed changes the settings, but not on the user's behalf. */
let hasExperiment = false;

/** Calls a function once the trace is on the stage. @param {() => void} start */
function onShown(start) {
  let isShown = false;
  onRefresh(() => {
    if (!isShown) queueMicrotask(start);
    isShown = true;
  });
}

function rewind() {
  const first = state.trace?.messages.find((it) => it.role !== "client");
  change({ t: Math.max(0, (first?.at ?? 0) - 1), isPlaying: true });
}

/** A scene plays once, and its outcome stays. A user who has asked for less motion sees only the outcome. */
function startStory() {
  const isCalm = matchMedia("(prefers-reduced-motion: reduce)").matches;
  onShown(() => change(isCalm ? { t: state.trace?.now } : { isPlaying: true }));
  // A recording begins with the start of the nodes, and a scene with the broadcast.
  onRefresh(() => {
    const t = (state.trace?.messages.find((it) => it.values.length > 0)?.at ?? 0) - 1;
    if (state.t < t) change({ t });
  });
  byId("nodes").inert = byId("canvas").inert = true;
  byId("theater").append(byId("pause"));
}

function startFailure() {
  inputById("speed").value = "400";
  byId("now").after(el("div", { class: "group" }, button("From the start", rewind), button("To the failure", showOpened)));
  onShown(() => {
    let { selection } = state;
    onRefresh(() => {
      if (selection === state.selection) return;
      selection = state.selection;
      show.onLine?.(state.trace?.byId.get(selection?.id)?.source?.number);
    });
  });
}

/** Reports each setting that changes. Links that were given one by one fit no other cluster, so only a named topology counts. */
function reportSettings() {
  /** @type {Record<string, unknown> | undefined} */
  let before;
  onRefresh(() => {
    const { trace, status: { topology = "" } } = state;
    if (!trace || hasExperiment) return;
    const { loss, latency } = trace.network(Infinity);
    const now = { nodes: trace.nodes.length, loss: Math.round(loss * 100), latency: Math.round(latency), ...(/^\w+$/.test(topology) ? { topology } : {}) };
    const changes = Object.entries(now).filter(([name, value]) => before && before[name] !== value);
    before = now;
    if (changes.length > 0) show.onSettings?.(Object.fromEntries(changes));
  });
}

/** Reports the first traceback, with the last line of the program that Python names in it. */
function reportCrash() {
  let isReported = false;
  onRefresh(() => {
    const node = state.trace?.nodes.find(({ crashes }) => crashes.length > 0);
    if (!node || isReported) return;
    isReported = true;
    const [crash] = node.crashes;
    const line = [...crash.text.matchAll(/File "[^"]*main\.py", line (\d+)/g)].at(-1)?.[1];
    show.onCrash?.({ node: node.name, error: errorOf(crash).slice(0, ERROR_CHARS_MAX), line: Number(line) || undefined });
  });
}

function startLive() {
  reportSettings();
  reportCrash();
  onShown(() => show.command && send(show.command));
  byId("now").after(button("Save", () => show.onSave?.()));
  onRefresh(() => {
    const lines = (state.trace?.nodes ?? []).flatMap(({ name, stderr }) => stderr.slice(-LINES_SHOWN_MAX).map((it) => ({ ...it, name })));
    const latest = lines.sort((one, other) => one.at - other.at).slice(-LINES_SHOWN_MAX);
    show.onStderr?.(latest.map(({ name, line }) => `${name}  ${cut(line)}`).join("\n"));
  });
}

/** The command `save` would write to the worker's memory, so it acts like the button. @type {typeof session.fetch} */
async function fetchOrSave(url, options) {
  hasExperiment ||= /^\s*experiment\b/.test(options?.body ?? "");
  if (!/^\s*save\b/.test(options?.body ?? "")) return show.fetch(url, options);
  show.onSave?.();
  return Response.json({});
}

session.fetch = fetchOrSave;
document.body.dataset.mode = show.mode;
addEventListener("keydown", (event) => show.mode !== "live" && LIVE_KEYS.test(event.key) && event.stopPropagation(), true);
({ story: startStory, failure: startFailure, live: startLive })[show.mode]();
