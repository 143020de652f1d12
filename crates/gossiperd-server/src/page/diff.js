// Shows how two values differ, line by line.

/* global count, el, hidePrivateKeys, shortened */

/** The unchanged lines around a change. */
const DIFF_CONTEXT = 2;
/** Beyond this product of their line counts, two differing parts are shown as removed and added whole. */
const DIFF_CELLS_MAX = 4e6;
const DIFF_LINES_MAX = 400;
const DIFF_LINE_MAX = 2000;

/** Returns all lines of both lists in order, each with its sign: "-", "+", or " ". */
function alignLines(before, after) {
  const shorter = Math.min(before.length, after.length);
  let [head, tail] = [0, 0];
  while (head < shorter && before[head] === after[head]) head++;
  while (head + tail < shorter && before.at(-1 - tail) === after.at(-1 - tail)) tail++;
  const [removed, added] = [before, after].map((lines) => lines.slice(head, lines.length - tail));
  const middle = removed.length * added.length > DIFF_CELLS_MAX
    ? [...signed("-", removed), ...signed("+", added)]
    : alignByCommonLines(removed, added);
  return [...signed(" ", before.slice(0, head)), ...middle, ...signed(" ", before.slice(before.length - tail))];
}

const signed = (sign, lines) => lines.map((text) => ({ sign, text }));

/** Keeps a longest common subsequence. */
function alignByCommonLines(before, after) {
  const width = after.length + 1;
  const lengths = new Uint16Array((before.length + 1) * width);
  const common = (i, j) => lengths[i * width + j];
  for (let i = before.length - 1; i >= 0; i--) {
    for (let j = after.length - 1; j >= 0; j--) {
      lengths[i * width + j] = before[i] === after[j] ? common(i + 1, j + 1) + 1 : Math.max(common(i + 1, j), common(i, j + 1));
    }
  }
  const lines = [];
  let [i, j] = [0, 0];
  while (i < before.length && j < after.length) {
    if (before[i] === after[j]) {
      lines.push({ sign: " ", text: before[i++] });
      j++;
    } else if (common(i + 1, j) >= common(i, j + 1)) {
      lines.push({ sign: "-", text: before[i++] });
    } else {
      lines.push({ sign: "+", text: after[j++] });
    }
  }
  return [...lines, ...signed("-", before.slice(i)), ...signed("+", after.slice(j))];
}

/** Lines keep their ends, so that a change of only those shows. */
const linesOf = (text) => text.match(/[^\n]*\n|[^\n]+/g) ?? [];

/** An element with the changes from one text to another. */
export function diffView(before, after) {
  if (before === after) return el("p", { class: "small" }, "The value is the same.");
  const numbers = new Map();
  const lines = alignLines(...[before, after].map((it) => linesOf(hidePrivateKeys(it, numbers))));
  const marksCr = before.includes("\r") !== after.includes("\r");
  const marksEnd = before && after && before.endsWith("\n") !== after.endsWith("\n");
  const isNearChange = (at) => lines.slice(Math.max(0, at - DIFF_CONTEXT), at + DIFF_CONTEXT + 1).some((it) => it.sign !== " ");
  const rows = [];
  for (const [at, { sign, text }] of lines.entries()) {
    if (rows.length >= DIFF_LINES_MAX) {
      rows.push(el("i", {}, `… ${count(lines.length - at, "more line")}`));
      break;
    }
    if (isNearChange(at)) {
      const shown = shortened(text.replace(/\n$/, "").replaceAll("\r", marksCr ? "␍" : ""), DIFF_LINE_MAX);
      const end = marksEnd && !text.endsWith("\n") && el("i", {}, " (no line break)");
      rows.push(el({ "-": "del", "+": "ins", " ": "span" }[sign], {}, `${sign} `, el("bdi", {}, shown), end));
    } else if (at === 0 || isNearChange(at - 1)) {
      rows.push(el("i", {}, "…"));
    }
  }
  return el("pre", { class: "diff" }, rows);
}
