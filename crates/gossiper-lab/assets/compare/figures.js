// The columns of a comparison's table, and their cells. The static page shows them, too.

/* global el, num */

/** A share in whole percent. Only everything is 100 %. */
const share = (value) => `${value < 1 ? Math.min(99, Math.round(value * 100)) : 100} %`;

/** A figure with two significant digits, such as 4.5 or 120. A third digit would show only chance. */
function rough(value) {
  const rounded = Number(value.toPrecision(2));
  return rounded === 0 || rounded >= 10 ? num(rounded) : rounded.toPrecision(2);
}

/** A figure with two digits in the largest unit that fits. Each of the units is 1,000 times the one before. */
const scaled = (value, [unit, ...larger]) => (value >= 995 && larger.length ? scaled(value / 1000, larger) : `${rough(value)} ${unit}`);

const roughMs = (value) => scaled(value, ["ms", "s"]);

/** The time between a row's gossip rounds, such as "500 ms"; empty without rounds. */
// eslint-disable-next-line no-unused-vars -- compare.js and the static page call it.
function intervalOf({ round_ms }) {
  if (!round_ms) return "";
  const time = Number(round_ms.median.toPrecision(3));
  return time < 1000 ? `${Math.round(time)} ms` : `${time / 1000} s`;
}

/** The columns by their key in a row. `format` gets a figure and its comparison. */
const COLUMNS = {
  reached: {
    title: "Nodes reached",
    format: share,
    meaning: "The share of the nodes that have a value at the end of the run, averaged over the values.",
  },
  complete: {
    title: "Complete values",
    format: (value, { values }) => `${Math.round(value * values)} of ${values}`,
    meaning: "The number of values that have reached every node at the end of the run.",
  },
  time_ms: {
    title: "Time to all",
    format: roughMs,
    meaning: "The time from a broadcast until all nodes have the value, for the median value. “Never” means that the nodes have fallen silent. “Beyond the run” means that the run ended first.",
  },
  rounds: {
    title: "Rounds",
    format: rough,
    meaning: "The time to all, divided by the interval at which the program’s nodes were seen to send. A program without a timer has no rounds.",
  },
  hops: {
    title: "Hops",
    format: num,
    meaning: "The messages that a value passed through on its way to the farthest node. Only values that reached all nodes count.",
  },
  other_messages_per_value: {
    title: "Messages/value + empty replies",
    format: rough,
    meaning: "The messages between nodes during the whole run, divided by the number of values. Lost messages and idle rounds count. Replies that bring no new value, such as acknowledgements, follow the plus sign.",
  },
  bytes_per_value: {
    title: "Bytes per value",
    format: (value) => scaled(value, ["B", "kB", "MB"]),
    meaning: "The bytes of all messages and replies. A round that repeats all values is few messages, but many bytes.",
  },
};

/** The words for a time that the run didn't see. Figures that 0.8.0 has stored don't say whether the nodes had fallen silent. */
const endless = ({ still_sending }) => (still_sending === undefined ? "not in the run" : still_sending ? "beyond the run" : "never");

// eslint-disable-next-line no-unused-vars -- compare.js and the static page call it.
function cell(row, key, comparison) {
  const isCost = key === "other_messages_per_value";
  // If the messages don't show their values, only their total is known.
  const spread = row[key] ?? (isCost ? row.messages_per_value : null);
  if (!spread || (key === "rounds" && spread.median === null)) return el("td", { class: "zero" }, "–");
  const [min, median, max] = [spread.min, spread.median, spread.max].map((it) => (it === null ? endless(row) : COLUMNS[key].format(it, comparison)));
  const replies = row.empty_replies_per_value ? ` + ${rough(row.empty_replies_per_value.median)}` : " in all";
  const isBad = spread.median === null || (["reached", "complete"].includes(key) && spread.median < 1);
  const isWordy = spread.median === null && row.still_sending !== false;
  return el("td", { class: isWordy ? "warn wordy" : isBad && "warn" }, median, isCost ? replies : null, el("small", {}, min === max ? "" : `${min} to ${max}`));
}
