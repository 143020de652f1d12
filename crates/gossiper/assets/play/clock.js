// Moves the picture through the recording.
//
// The nodes keep pace with real time, however slow the picture is. So the picture is a replay:
// it slows down while messages travel, and falls behind. It catches up by playing faster, and by
// skipping times in which no node gains a value and nothing breaks.

import { countUntil, pace } from "./model.js";
import { POLL, state } from "./state.js";

/** The picture shows this much before and after a notable moment, in ms of the recording. */
const [LEAD, TAIL] = [1500, 700];
/** While messages travel, it skips only if it is this far behind. */
const LAG_MAX = 8000;
/** The picture plays faster once it is this many hops behind, and at most this many times as fast. */
const [HOPS_BEHIND, HASTE_MAX] = [3, 3];
/** The time to read a caption, in ms. */
const READING = 2200;

let readUntil = 0;

/** The latest moment that can be shown. It moves smoothly between two requests. */
export function edge(wall) {
  const { trace, live, polled } = state;
  if (trace !== live) return trace.now;
  return Math.max(0, trace.now - POLL + Math.min(wall - polled, POLL));
}

const isNews = (message) => message.values.length > 0 && !message.duplicate;

/**
 * Advances `state.t` by one frame of `elapsed` ms, such that a hop takes `hopTime` ms; 0 is real
 * time. Returns the notable moments that it has passed.
 */
export function advance(wall, elapsed, hopTime, flights) {
  const { trace, t } = state;
  if (!state.isPlaying || wall < readUntil) return [];
  const end = Math.max(edge(wall), t);
  const moving = flights.filter((message) => pace(message, t) > 0);
  const haste = state.isFollowing && hopTime > 0 ? Math.max(1, Math.min((end - t) / (HOPS_BEHIND * hopTime), HASTE_MAX)) : 1;
  let next = t + elapsed * haste;
  if (hopTime === 0) {
    if (state.isFollowing) next = end;
  } else {
    if (moving.length > 0) {
      const mean = moving.reduce((sum, message) => sum + pace(message, t), 0) / moving.length;
      const matters = moving.some((it) => it.role === "tree" || it.role === "bypass" || isNews(it));
      next = t + elapsed * haste * Math.min(1, (mean / hopTime) * (matters ? 1 : 1.8));
    } else {
      // No message may pass unseen within one frame.
      next = Math.min(next, trace.messages[countUntil(trace.messages, t)]?.at ?? Infinity);
    }
    const coming = trace.notable[countUntil(trace.notable, t - TAIL)]?.at ?? Infinity;
    const target = Math.min(end, coming - LEAD);
    if (state.isFollowing && target - t > (moving.length > 0 ? LAG_MAX : 300)) next = target;
  }
  next = Math.min(next, end);
  const passed = trace.notable.slice(countUntil(trace.notable, t), countUntil(trace.notable, next));
  const note = hopTime > 0 && passed.find((moment) => moment.kind === "note");
  if (note) [next, readUntil] = [note.at, wall + READING];
  state.t = next;
  if (next >= end && trace === state.live) state.isFollowing = true;
  else if (next >= end) state.isPlaying = false;
  return passed.filter((moment) => moment.at <= next);
}
