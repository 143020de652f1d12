// The page of `gossiper compare`: coverage over time with a panel per setting, and one table.

/* global LOOKS, build, bytes, chart, color, commandBox, count, el, faint, hidden, listed, lookOf, ms, num, onTheme */
/* global roundAxis, run, scrolling, section, sharedLegend, showGrowth, swatch, tickMs, tickPercent */

const ages = run.ages_ms;
const rows = run.cases.flatMap((one) => one.rows);
const programs = [...new Set(rows.map((row) => row.program))];

// Lines differ in more than color.
const DASHES = [undefined, [9, 5], [2, 4], [11, 4, 2, 4], [5, 3]];
programs.forEach((program, place) => {
  const look = { color: `type-${place % 8}`, dash: DASHES[place % DASHES.length], width: 2.5 };
  Object.defineProperty(LOOKS, program, { value: look });
});

/** Lateness in ms from which on the machine distorts the figures. */
const LATE_MS = Math.max(10, run.latency_ms / 2);

/** A share in whole percent. Only everything is 100 %. */
const share = (value) => `${value < 1 ? Math.min(99, Math.round(value * 100)) : 100} %`;

/** The share at an age. */
const shareAt = (shares, age) => shares[Math.max(0, ages.findLastIndex((one) => one <= age))] ?? null;

/** Keeps a figure and its unit on one line. */
const unbroken = (figure) => figure.replace(" ", "\u00a0");

/** Whether runs of a row have ended early, or were interrupted. */
const hasFewerRuns = (row) => row.runs < run.seeds;
const runsOf = (row) => `${row.runs} of ${count(run.seeds, "run")}`;

/** What a panel shows, in a sentence or two. */
function conclusion(one) {
  const measured = one.rows.filter((row) => row.reached);
  const whole = measured.filter((row) => row.reached.median === 1).sort((a, b) => a.slowest_ms.median - b.slowest_ms.median);
  const partial = measured.filter((row) => row.reached.median < 1);
  const times = whole.map((row) => `${unbroken(ms(Math.round(row.slowest_ms.median)))} with ${row.program}`);
  const ends = partial.map((row) => `${row.program} ends at ${unbroken(share(row.reached.median))}`);
  const fewer = one.rows.filter(hasFewerRuns).map((row) => `${row.program} finished ${runsOf(row)}.`);
  return [times.length && `The slowest value reaches all nodes in ${listed(times)}.`, ends.length && `${listed(ends)}.`, ...fewer].filter(Boolean).join(" ");
}

function showHead() {
  const title = programs.length > 4 ? count(programs.length, "program") : listed(programs);
  document.title = `${title}: gossiper compare`;
  document.getElementById("brand").append(el("span", {}, "gossiper compare"));
  const facts = [
    ["values", num(run.values)],
    ["latency", ms(run.latency_ms)],
    ["topology", run.topology ?? "none"],
    ["run", `${num(run.time_limit_ms / 1000)} s`],
    ["seeds", num(run.seeds)],
    ["clock", run.clock],
  ];
  const head = el("div", { class: "panel head", id: "run-head" }, el("h1", {}, title));
  for (const program of programs) {
    for (const problem of rows.find((row) => row.program === program && row.problems.length)?.problems ?? []) {
      const [sentence, ...lines] = problem.split("\n");
      head.append(el("div", { class: "caution" }, el("strong", {}, `${program}: `), sentence, lines.length ? el("pre", { tabindex: "0" }, lines.join("\n")) : null));
    }
  }
  head.append(el("ul", { class: "facts" }, facts.map(([name, value]) => el("li", {}, el("b", {}, name), value))), commandBox(run.command));
  document.getElementById("page").append(head);
}

/** The age after which no line changes any more, with some room. All panels end there. */
function lastAge() {
  const settled = (shares) => ages[shares.indexOf(shares.at(-1))] ?? 0;
  const ends = rows.flatMap(({ coverage }) => [coverage.min, coverage.median, coverage.max].map(settled));
  return Math.min(run.time_limit_ms, 1.12 * Math.max(20, ...ends, ...run.cases.map((one) => one.partition_ms)));
}

/** Calls `paint` with a canvas that is clipped to the plot. */
function clipped(u, paint) {
  u.ctx.save();
  u.ctx.beginPath();
  u.ctx.rect(u.bbox.left, u.bbox.top, u.bbox.width, u.bbox.height);
  u.ctx.clip();
  paint(u.ctx);
  u.ctx.restore();
}

/** Values are broadcast at different times, so the partition fades out over the ages at which it ends for them. */
function paintPartition(u, one) {
  const load = Math.max(...one.rows.map((row) => row.load_ms));
  const [fades, ends] = [one.partition_ms - load, one.partition_ms].map((age) => u.valToPos(Math.max(age, u.scales.x.min), "x", true));
  const { left, top, height } = u.bbox;
  clipped(u, (ctx) => {
    const fill = ctx.createLinearGradient(fades, 0, ends + 1, 0);
    fill.addColorStop(0, faint("type-7", 0.17));
    fill.addColorStop(1, faint("type-7", 0.03));
    ctx.fillStyle = fill;
    ctx.fillRect(left, top, ends - left, height);
    ctx.font = `600 ${12 * devicePixelRatio}px system-ui, sans-serif`;
    ctx.fillStyle = color("text-2");
    ctx.textAlign = "left";
    ctx.textBaseline = "top";
    ctx.fillText("partition", left + 8 * devicePixelRatio, u.valToPos(0.97, "y", true));
  });
}

/** The band between the worst and the best seed. */
function paintBand(u, { program, coverage }) {
  const point = (shares) => (age) => [u.valToPos(age, "x", true), u.valToPos(shareAt(shares, age), "y", true)];
  const outline = [...u.data[0].map(point(coverage.max)), ...u.data[0].map(point(coverage.min)).reverse()];
  clipped(u, (ctx) => {
    ctx.beginPath();
    outline.forEach(([x, y]) => ctx.lineTo(x, y));
    ctx.fillStyle = faint(lookOf(program).color, 0.15);
    ctx.fill();
  });
}

const NAME_FONT_PX = 12;
const NAME_GAP_PX = 15;
/** The least width of a panel, as in compare.css. */
const PANEL_PX_MIN = 460;

/** The room for the names beside the lines, in CSS pixels. A narrow panel has none, and relies on the legend. */
function nameRoom(box) {
  const ctx = document.createElement("canvas").getContext("2d");
  ctx.font = `600 ${NAME_FONT_PX}px system-ui, sans-serif`;
  const room = 14 + Math.max(...programs.map((program) => ctx.measureText(program).width));
  const columns = Math.max(1, Math.min(run.cases.length, Math.floor(box.clientWidth / PANEL_PX_MIN)));
  return room < (0.22 * box.clientWidth) / columns ? room : 0;
}

/** Writes each name at the end of its line. Names that would overlap are stacked. */
function paintNames(u, curves) {
  const { ctx, bbox } = u;
  const gap = NAME_GAP_PX * devicePixelRatio;
  const ends = curves.map((curve) => ({ curve, y: u.valToPos(curve.at(u.scales.x.max), "y", true) })).sort((a, b) => a.y - b.y);
  ctx.save();
  ctx.font = `600 ${NAME_FONT_PX * devicePixelRatio}px system-ui, sans-serif`;
  ctx.textAlign = "left";
  ctx.textBaseline = "middle";
  let above = -Infinity;
  for (const { curve, y } of ends) {
    // The names of lines that end together are stacked upwards from there.
    const sharing = ends.filter((other) => other.y === y).length;
    above = Math.max(y - gap * (sharing - 1), above + gap, gap / 2);
    ctx.fillStyle = color(curve.color);
    ctx.fillText(curve.name, bbox.left + bbox.width + 7 * devicePixelRatio, above);
  }
  ctx.restore();
}

function panel(box, one, isLog) {
  const [from, to] = [isLog ? Math.max(5, run.latency_ms / 2) : 0, Math.max(lastAge(), run.latency_ms * 2)];
  const xs = [from, ...ages.filter((age) => age > from && age < to), to];
  const shown = one.rows.filter((row) => row.runs && !hidden.has(row.program));
  const curves = shown.map((row) => ({ ...lookOf(row.program), name: row.program, at: (age) => shareAt(row.coverage.median, age) }));
  const room = nameRoom(box);
  return chart(box, {
    title: one.title,
    note: conclusion(one),
    height: innerWidth < 640 ? 280 : 380,
    padding: [room ? 34 : 10, room || 18, 0, 0],
    data: [xs, ...curves.map((curve) => xs.map(curve.at))],
    series: curves,
    x: {
      axis: { values: tickMs, space: 56, label: "time since the broadcast", labelFont: "12px system-ui, sans-serif", labelSize: 18, size: 28, ...(isLog ? roundAxis : {}) },
      scale: { range: () => [from, to], ...(isLog ? { distr: 3 } : {}) },
    },
    y: { axis: { values: tickPercent, size: 52, incrs: [0.25] }, scale: { range: () => [0, 1.03] } },
    paint: {
      under(u) {
        if (one.partition_ms) paintPartition(u, one);
        shown.forEach((row) => paintBand(u, row));
      },
      over: (u) => room && paintNames(u, curves),
    },
    tip(u, left) {
      const age = u.posToVal(left, "x");
      return { title: `after ${ms(Math.round(age))}`, rows: curves.map((curve) => [curve.name, share(curve.at(age)), curve.color]) };
    },
  });
}

function showCoverage() {
  if (!rows.some((row) => row.runs)) return;
  const holder = section("coverage", "How many nodes have a value", "A line is the median of the seeds, and its band spans the worst and the best seed.");
  const box = el("div", { class: "panels" });
  const logButton = el("button", { type: "button", "aria-pressed": "false" }, "log time");
  let [made, isLog] = [[], false];
  const draw = () => {
    made.forEach((one) => one.remove());
    made = run.cases.map((one) => panel(box, one, isLog));
    // The grid has its final columns only when all panels exist.
    made.forEach((one) => one.build());
  };
  logButton.addEventListener("click", () => {
    isLog = !isLog;
    logButton.setAttribute("aria-pressed", String(isLog));
    draw();
  });
  holder.append(el("div", { class: "tools over" }, sharedLegend(programs, draw), logButton), box);
  draw();
}

const tenths = (value) => value.toFixed(1);

/** The columns: title, key in a row, format, and definition. */
const COLUMNS = [
  ["Nodes reached", "reached", share, "The share of the nodes that have a value at the end of the run, averaged over the values."],
  ["Time to all", "time_ms", (value) => ms(Math.round(value)), "The time from a broadcast until all nodes have the value, for the median value. “Never” means not within the run."],
  ["Rounds", "rounds", tenths, "That time, divided by the interval at which the program’s nodes were seen to send. A program without a timer has no rounds."],
  ["Hops", "hops", num, "The messages that a value passed through on its way to the farthest node. Only values that reached all nodes count."],
  ["Messages per value", "messages_per_value", tenths, "All messages between nodes during the whole run, divided by the number of values. Lost messages, acknowledgements, and idle rounds count."],
  ["Bytes per value", "bytes_per_value", (value) => bytes(Math.round(value)), "The bytes of these messages. A round that repeats all values is few messages, but many bytes."],
];

function cell(spread, key, format) {
  if (!spread) return el("td", { class: "zero" }, "–");
  const [min, median, max] = [spread.min, spread.median, spread.max].map((value) => (value === null ? "never" : format(value)));
  const isBad = spread.median === null || (key === "reached" && spread.median < 1);
  return el("td", { class: isBad ? "warn" : null }, median, el("small", {}, min === max ? "" : `${min} to ${max}`));
}

function showFigures() {
  const holder = section("figures", "What it takes", "Each figure is the median of the seeds. Below it are the lowest and the highest. “Time to all” is that of the median value.");
  const head = el("thead", {}, el("tr", {}, ["Program", ...COLUMNS.map(([title]) => title)].map((title) => el("th", { scope: "col" }, title))));
  const body = (one) => el(
    "tbody",
    {},
    el("tr", {}, el("th", { scope: "rowgroup", colspan: COLUMNS.length + 1 }, el("span", {}, one.title))),
    one.rows.map((row) => el(
      "tr",
      {},
      el("th", { scope: "row", title: row.program }, el("span", { class: "named" }, swatch(lookOf(row.program)), row.program), hasFewerRuns(row) ? el("small", {}, runsOf(row)) : null),
      COLUMNS.map(([, key, format]) => cell(row[key], key, format)),
    )),
  );
  const figures = el("table", {});
  const fill = () => figures.replaceChildren(head, ...run.cases.map(body));
  fill();
  onTheme(fill);
  holder.append(scrolling(figures, "Figures"));
  const late = Math.max(0, ...rows.map((row) => row.lateness_ms));
  if (late > LATE_MS) {
    holder.append(el("p", { class: "caution" }, `This machine was busy: in one run, it delivered 1 % of all messages at least ${ms(Math.round(late))} late. Times may be too high.`));
  }
}

function showFooter() {
  const definitions = COLUMNS.map(([title, , , text]) => [el("dt", {}, title), el("dd", {}, text)]);
  document.getElementById("page").append(el("footer", { class: "end", id: "about" }, el("h2", {}, "The figures explained"), el("dl", {}, definitions)));
}

build([
  ["run-head", "Programs", showHead],
  ["growth", "Rounds", showGrowth],
  ["coverage", "Coverage", showCoverage],
  ["figures", "Figures", showFigures],
  ["about", "About", showFooter],
]);
