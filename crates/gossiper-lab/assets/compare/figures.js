// The columns of a comparison's table, and their cells. The static page shows them, too.

/* global bytes, el, ms, num */

/** A share in whole percent. Only everything is 100 %. */
const share = (value) => `${value < 1 ? Math.min(99, Math.round(value * 100)) : 100} %`;

const tenths = (value) => value.toFixed(1);

/** The columns: title, key in a row, format, and definition. */
// eslint-disable-next-line no-unused-vars -- compare.js and the static page read it.
const COLUMNS = [
  ["Nodes reached", "reached", share, "The share of the nodes that have a value at the end of the run, averaged over the values."],
  ["Time to all", "time_ms", (value) => ms(Math.round(value)), "The time from a broadcast until all nodes have the value, for the median value. “Never” means not within the run."],
  ["Rounds", "rounds", tenths, "That time, divided by the interval at which the program’s nodes were seen to send. A program without a timer has no rounds."],
  ["Hops", "hops", num, "The messages that a value passed through on its way to the farthest node. Only values that reached all nodes count."],
  ["Messages per value", "messages_per_value", tenths, "All messages between nodes during the whole run, divided by the number of values. Lost messages, acknowledgements, and idle rounds count."],
  ["Bytes per value", "bytes_per_value", (value) => bytes(Math.round(value)), "The bytes of these messages. A round that repeats all values is few messages, but many bytes."],
];

// eslint-disable-next-line no-unused-vars -- compare.js and the static page call it.
function cell(spread, key, format) {
  if (!spread) return el("td", { class: "zero" }, "–");
  const [min, median, max] = [spread.min, spread.median, spread.max].map((value) => (value === null ? "never" : format(value)));
  const isBad = spread.median === null || (key === "reached" && spread.median < 1);
  return el("td", { class: isBad ? "warn" : null }, median, el("small", {}, min === max ? "" : `${min} to ${max}`));
}
