// Shows measured programs side by side. The chart, the columns, and the cells are those of the page of `gossiper compare`.

import { cell, COLUMNS, coveragePanel, intervalOf, swatch } from "compare:figures.js";
import { count, el, ms, onTheme } from "play:report.js";
import { cut } from "../text.js";
import { byId } from "./dom.js";

/** @import { Key, Look } from "compare:figures.js" */
/** @import { Comparison, Row } from "../protocol.js" */
/** @typedef {{ id: string, name: string, look: Look, comparison: Comparison, isMain: boolean }} Entry One program's row and lines. */

/** The columns for the run without faults, and for the run with a partition. */
const KEYS = /** @type {const} */ ([["reached", "complete", "time_ms", "rounds", "other_messages_per_value"], ["reached", "complete", "time_ms"]]);

/** A row's figures as the table has them, for a sentence. @param {Row} row @param {Comparison} comparison @returns {import("./lessons.js").Words} */
export function wordsOf(row, comparison) {
  /** @param {Key} column @param {Row["reached"]} [spread] */
  const say = (column, spread = row[column]) => (typeof spread?.median === "number" ? COLUMNS[column].format(spread.median, comparison).replace(" ", "\u00a0") : "");
  const [messages, replies] = [row.other_messages_per_value ?? row.messages_per_value, row.empty_replies_per_value].map((it) => say("other_messages_per_value", it));
  const cost = `${messages} messages${row.empty_replies_per_value?.median ? ` and ${replies} empty replies` : ""}`;
  return { reached: say("reached"), complete: say("complete"), time: say("time_ms"), rounds: say("rounds"), interval: intervalOf(row), cost };
}

/** Two programs with rounds can be compared only at the same interval. @param {Comparison} comparison */
function intervalLabel({ cases: [calm] }) {
  const interval = intervalOf(calm.rows[0]);
  return interval ? [" ", el("span", { class: "interval" }, `every ${interval}`)] : [];
}

/** @param {{ partition_ms: number }} setting */
const titleOf = ({ partition_ms }) => (partition_ms > 0 ? `with a partition of ${partition_ms / 1000} s` : "without faults");

/** @param {Entry[]} entries */
function tableOf(entries) {
  const titles = entries[0].comparison.cases.map((one, place) => el("th", { scope: "colgroup", colspan: KEYS[place].length }, titleOf(one)));
  const heads = KEYS.flat().map((key) => el("th", { scope: "col", title: COLUMNS[key].meaning }, COLUMNS[key].title));
  const rows = entries.map(({ id, name, look, comparison, isMain }) => el(
    "tr",
    { "data-id": id, class: isMain && "main" },
    el("th", { scope: "row" }, swatch(look), name, intervalLabel(comparison)),
    comparison.cases.map(({ rows: [row] }, place) => KEYS[place].map((key) => cell(row, key, comparison))),
  ));
  return el("table", {}, el("thead", {}, el("tr", {}, el("th", { scope: "col", rowspan: 2 }, "Program"), titles), el("tr", {}, heads)), el("tbody", {}, rows));
}

/** What the figures rest on, and what each column means. @param {Comparison} comparison */
function methodOf({ cases, seeds, values, time_limit_ms, latency_ms, command }) {
  const runs = `${count(cases[0].nodes, "node")}, ${count(seeds, "run")} of ${time_limit_ms / 1000} s in each setting, ${count(values, "value")}, ${ms(latency_ms)} between nodes`;
  const definitions = KEYS[0].map((key) => [el("dt", {}, COLUMNS[key].title), el("dd", {}, COLUMNS[key].meaning)]);
  return [
    el("summary", {}, runs),
    el("p", {}, "A partition separates a random half of the nodes from the rest. Every program gets the same values at the same times."),
    el("dl", {}, definitions),
    el("p", {}, "A message with a msg_id asks for a reply. The starter gives every message a msg_id, and our examples leave it out of their gossip."),
    el("p", {}, "The installed program repeats this with ", el("code", { id: "command" }, command), ". ", el("a", { href: "manual/learn/compare.html", target: "_blank" }, "Comparing programs"), " describes the method."),
  ];
}

export class Figures {
  /** @type {Entry[]} */
  #entries = [];
  /** @type {ReturnType<typeof coveragePanel>[]} */
  #charts = [];

  constructor() {
    onTheme(() => this.#showTable());
    // The charts take the height that the texts and the table leave.
    new ResizeObserver(() => requestAnimationFrame(() => this.#fitCharts())).observe(byId("charts"));
  }

  /** @param {Entry[]} entries */
  show(entries) {
    this.#entries = entries;
    this.#charts.forEach((chart) => chart.remove());
    this.#charts = [];
    byId("measured").hidden = entries.length === 0;
    if (entries.length === 0) return;
    const main = entries.find((it) => it.isMain);
    const { comparison } = main ?? entries[0];
    const problem = main?.comparison.cases.flatMap(({ rows }) => rows[0].problems)[0];
    byId("problem").textContent = problem ? cut(problem) : "";
    byId("method").replaceChildren(...methodOf(comparison));
    this.#showTable();
    this.#charts = comparison.cases.map((one, place) => {
      // The main program's line is drawn last, and so lies on top.
      const all = [...entries.filter((it) => it !== main), ...(main ? [main] : [])];
      const lines = all.map(({ name, look, comparison }) => ({ ...comparison.cases[place].rows[0], program: name, look }));
      const title = `Nodes reached ${titleOf(one)}`;
      return coveragePanel(byId("charts"), comparison, { ...one, title, rows: lines }, { lines, height: 160 });
    });
    this.#fitCharts();
  }

  #showTable() {
    byId("table").replaceChildren(...(this.#entries.length > 0 ? [tableOf(this.#entries)] : []));
  }

  #fitCharts() {
    for (const [place, box] of [...byId("charts").querySelectorAll(".plot")].entries()) {
      if (box.clientWidth > 0) this.#charts[place].plot.setSize({ width: box.clientWidth, height: box.clientHeight });
    }
  }
}
