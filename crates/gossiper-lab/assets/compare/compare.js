// The page of `gossiper compare`: coverage over time with a panel per setting, and one table.

/* global COLUMNS, LOOKS, NAME_FONT_PX, build, cell, commandBox, count, coveragePanel, el, hidden, listed, lookOf, ms, num */
/* global intervalOf, onTheme, roughMs, run, scrolling, section, share, sharedLegend, showGrowth, swatch */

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

/** Keeps a figure and its unit on one line. */
const unbroken = (figure) => figure.replace(" ", "\u00a0");

/** Whether runs of a row have ended early, or were interrupted. */
const hasFewerRuns = (row) => row.runs < run.seeds;
const runsOf = (row) => `${row.runs} of ${count(run.seeds, "run")}`;
const remarksOn = (row) => [row.round_ms && `a round every ${intervalOf(row)}`, hasFewerRuns(row) && runsOf(row)].filter(Boolean).join(", ");

/** What a panel shows, in a sentence or two. */
function conclusion(one) {
  const measured = one.rows.filter((row) => row.reached);
  const whole = measured.filter((row) => row.reached.median === 1).sort((a, b) => a.slowest_ms.median - b.slowest_ms.median);
  const partial = measured.filter((row) => row.reached.median < 1);
  const times = whole.map((row) => `${unbroken(roughMs(row.slowest_ms.median))} with ${row.program}`);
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

function panel(box, one, isLog) {
  const lines = one.rows.filter((row) => row.runs && !hidden.has(row.program)).map((row) => ({ ...row, look: lookOf(row.program) }));
  const height = innerWidth < 640 ? 280 : 380;
  return coveragePanel(box, run, one, { lines, height, note: conclusion(one), fitted: run.cases, room: nameRoom(box), isLog });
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

function showFigures() {
  const holder = section("figures", "What it takes", "Each figure is the median of the seeds. Below it are the lowest and the highest. “Time to all” is that of the median value.");
  const head = el("thead", {}, el("tr", {}, ["Program", ...Object.values(COLUMNS).map(({ title }) => title)].map((title) => el("th", { scope: "col" }, title))));
  const body = (one) => el(
    "tbody",
    {},
    el("tr", {}, el("th", { scope: "rowgroup", colspan: Object.keys(COLUMNS).length + 1 }, el("span", {}, one.title))),
    one.rows.map((row) => el(
      "tr",
      {},
      el("th", { scope: "row", title: row.program }, el("span", { class: "named" }, swatch(lookOf(row.program)), row.program), el("small", {}, remarksOn(row))),
      Object.keys(COLUMNS).map((key) => cell(row, key, run)),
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
  const definitions = Object.values(COLUMNS).map(({ title, meaning }) => [el("dt", {}, title), el("dd", {}, meaning)]);
  document.getElementById("page").append(el("footer", { class: "end", id: "about" }, el("h2", {}, "The figures explained"), el("dl", {}, definitions)));
}

build([
  ["run-head", "Programs", showHead],
  ["growth", "Rounds", showGrowth],
  ["coverage", "Coverage", showCoverage],
  ["figures", "Figures", showFigures],
  ["about", "About", showFooter],
]);
