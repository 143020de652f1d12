// The timeline: a lane for each node, with a tick for each message that the node has sent. A timer
// shows as a regular pattern, and a dead timer as the end of that pattern.

import { edge } from "./clock.js";
import { countUntil } from "./model.js";
import { ROLES, circle, fill, prepare, stroke, toneOf, write } from "./paint.js";
import { color, faint, icon, moment } from "./report.js";
import { change, focusedValue, goLive, onRefresh, reveal, seek, state } from "./state.js";
import { byId, setText } from "./view.js";

/** The lanes show this much of the recording, in ms. */
const SPAN = 15000;
const [LEFT, RIGHT, TOP, BOTTOM] = [40, 14, 6, 18];
const SIGNS = { back: "M6 5v14M18 5l-9 7l9 7z", forward: "M18 5v14M6 5l9 7l-9 7z", pause: "M8 5v14M16 5v14", play: "M7 4l13 8l-13 8z" };

const canvas = byId("lanes");
const range = { from: 0, span: SPAN, isDragged: false };

const laneHeight = () => Math.max(2, Math.min(14, Math.floor((innerHeight <= 760 && state.trace.nodes.length > 12 ? 50 : 100) / state.trace.nodes.length)));

export function drawTimeline(wall) {
  const { trace, t } = state;
  const [width, lane] = [canvas.clientWidth, laneHeight()];
  setText(byId("time"), moment(t / 1000));
  if (width === 0) return;
  const bottom = TOP + lane * trace.nodes.length;
  canvas.style.height = `${bottom + BOTTOM}px`;
  const end = Math.max(edge(wall), t);
  if (!range.isDragged) {
    range.span = trace === state.live ? SPAN : Math.max(Math.min(SPAN, end - trace.since), 10);
    const isVisible = t >= range.from && t <= range.from + range.span && range.trace === trace;
    const from = Math.max(trace.since, Math.min(end - range.span, t - range.span * 0.2));
    if (state.isPlaying || !isVisible) Object.assign(range, { from, trace });
  }
  const { from, span } = range;
  const until = Math.min(end, from + span);
  const x = (at) => LEFT + ((Math.max(from, Math.min(at, from + span)) - from) / span) * (width - LEFT - RIGHT);
  const pen = prepare(canvas, width, bottom + BOTTOM);
  const value = focusedValue();
  for (const node of trace.nodes) {
    const y = TOP + node.index * lane;
    const tall = lane - (lane > 3 ? 1 : 0);
    const band = (start, stop, paint) => {
      pen.fillStyle = paint;
      pen.fillRect(x(start), y, Math.max(0, x(Math.min(stop, until)) - x(start)), tall);
    };
    band(from, until, faint("type-7", 0.1));
    for (const it of node.values.get(value) ?? []) band(it.at, it.until, faint(toneOf(trace, value), 0.25));
    for (const it of node.unknown.get(value) ?? []) band(it.at, it.until, faint(toneOf(trace, value), 0.09));
    node.lives.forEach((life, index) => life.up || band(life.at, node.lives[index + 1]?.at ?? until, faint("type-7", 0.55)));
    let last = "";
    for (let index = countUntil(node.sent, from); node.sent[index]?.at <= until; index++) {
      const { at, role } = node.sent[index];
      const inset = role === "ack" ? tall * 0.35 : 0;
      const key = `${Math.round(x(at))} ${role}`;
      if (key === last) continue;
      last = key;
      pen.fillStyle = color(role === "tree" ? "text" : ROLES[role].tone);
      pen.fillRect(x(at) - 1, y + inset, 2, tall - 2 * inset);
    }
    for (const crash of node.crashes.filter(({ at }) => at >= from && at <= until)) {
      circle(pen, { x: x(crash.at), y: y + tall / 2 }, Math.max(3, tall / 2));
      fill(pen, "bad");
    }
    if (node.index % Math.ceil(12 / lane) === 0) write(pen, node.name, { x: LEFT / 2 + 3, y: y + tall / 2 }, 10, "text-2", 400);
  }
  const step = [1, 5, 20, 100, 500, 1000, 2000, 5000].find((it) => (it / span) * width > 70) ?? 5000;
  for (let at = Math.ceil(from / step) * step; at <= from + span; at += step) {
    write(pen, `${at / 1000} s`, { x: Math.min(x(at), width - 20), y: bottom + 10 }, 10, "text-2", 400);
  }
  pen.beginPath();
  pen.moveTo(x(t), TOP - 2);
  pen.lineTo(x(t), bottom + 1);
  stroke(pen, "accent", 2);
  circle(pen, { x: x(t), y: TOP - 2 }, 3.5);
  fill(pen, "accent");
}

export function togglePause() {
  const isAtEnd = state.trace !== state.live && state.t >= state.trace.now;
  change({ isPlaying: !state.isPlaying, isFollowing: false, t: isAtEnd ? 0 : state.t });
}

/** Goes to the previous message (-1) or the next one (1). */
export function stepThrough(direction) {
  const { messages, byId: known } = state.trace;
  const selected = !state.isPlaying && known.get(state.selection?.id);
  const isHere = selected && selected.at <= state.t && state.t <= selected.gone;
  const index = isHere ? messages.indexOf(selected) + direction : countUntil(messages, state.t) + Math.min(direction, 0);
  if (messages[index]) reveal(messages[index]);
}

export function startTimeline() {
  const [scrub, pause] = [byId("scrub"), byId("pause")];
  const drag = (event) => {
    if (range.isDragged) seek(range.from + ((event.offsetX - LEFT) / (canvas.clientWidth - LEFT - RIGHT)) * range.span);
  };
  canvas.addEventListener("pointerdown", (event) => {
    range.isDragged = true;
    canvas.setPointerCapture(event.pointerId);
    drag(event);
  });
  canvas.addEventListener("pointermove", drag);
  canvas.addEventListener("lostpointercapture", () => (range.isDragged = false));
  scrub.addEventListener("input", () => seek(Number(scrub.value)));
  scrub.addEventListener("keydown", (event) => {
    const direction = { ArrowLeft: -1, ArrowRight: 1 }[event.key];
    if (!direction) return;
    event.preventDefault();
    seek(state.t + direction * (event.shiftKey ? 1000 : Math.max(state.trace.network(state.t).latency, 4) / 4));
  });
  for (const [id, direction] of [["back", -1], ["forward", 1]]) {
    byId(id).append(icon(SIGNS[id]));
    byId(id).addEventListener("click", () => stepThrough(direction));
  }
  pause.addEventListener("click", togglePause);
  byId("now").addEventListener("click", goLive);
  onRefresh(() => {
    const { trace, t, isPlaying, isFollowing } = state;
    Object.assign(scrub, { min: trace.since, max: trace.now, value: t });
    scrub.setAttribute("aria-valuetext", moment(t / 1000));
    const label = isPlaying ? "Pause the picture" : "Play";
    if (pause.getAttribute("aria-label") !== label) {
      pause.setAttribute("aria-label", label);
      pause.title = `${label}. Key: P`;
      pause.replaceChildren(icon(SIGNS[isPlaying ? "pause" : "play"]));
    }
    byId("now").setAttribute("aria-pressed", isFollowing);
    const behind = `${((trace.now - t) / 1000).toFixed(1)} s behind the nodes`;
    let text = "A tick is a sent message. A lane is colored while its node has the value, and gray while it is down.";
    if (trace.nodes.some((node) => node.unknown.has(focusedValue()))) text += " It is pale where the run doesn’t show whether the node has the value.";
    if (trace === state.live && !isFollowing) text = `This is the recording, ${behind}. No process is rewound; a click acts in the present.`;
    else if (trace === state.live && trace.now - t > 600) text = `Slow motion: the picture is ${behind}, and skips ahead when nothing changes. A tick is a sent message.`;
    setText(byId("lag"), text);
  });
}
