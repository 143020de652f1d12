// The rounds that a value needs, against the size of the cluster, beside the curve from theory.

/* global chart, color, count, el, lookOf, run, section, tickNumber */

/** The rounds of push gossip until all of n nodes have a value, up to a constant. For k = 1, this is Pittel's result. */
const roundsInTheory = (n, k) => Math.log(n) / Math.log(k + 1) + Math.log(n) / k;

/** Draws each median as a dot, with a bar from the best seed to the worst. */
function paintSeeds(u, lines) {
  const { ctx } = u;
  ctx.save();
  ctx.setLineDash([]);
  ctx.lineWidth = 1.5 * devicePixelRatio;
  for (const line of lines.filter((it) => it.isShown !== false)) {
    ctx.fillStyle = ctx.strokeStyle = color(line.color);
    line.spreads.forEach((spread, place) => {
      if (spread?.median == null) return;
      const x = u.valToPos(u.data[0][place], "x", true);
      const [low, middle, high] = [spread.min, spread.median, spread.max ?? u.scales.y.max].map((it) => u.valToPos(it, "y", true));
      ctx.stroke(new Path2D(`M${x} ${low}V${high}`));
      ctx.beginPath();
      ctx.arc(x, middle, 4 * devicePixelRatio, 0, 2 * Math.PI);
      ctx.fill();
    });
  }
  ctx.restore();
}

/** A panel for settings that differ only in their size, the smallest first. */
function growthPanel(box, cases) {
  const sizes = cases.map((one) => one.nodes);
  const rowsOf = (place) => cases.map((one) => one.rows[place]);
  const programs = cases[0].rows.map((_, place) => rowsOf(place)).filter((rows) => rows.some((row) => row.rounds));
  const measured = programs.map((rows) => ({
    ...lookOf(rows[0].program),
    name: rows[0].program,
    spreads: rows.map((row) => row.rounds),
    points: rows.map((row) => row.rounds?.median ?? null),
  }));
  // A program may choose its fanout by the size of the cluster. Programs with equal fanouts share a curve.
  const theories = new Map(programs.map((rows) => {
    const fanouts = rows.map((row) => row.fanout?.median);
    const name = `theory, K = ${[...new Set(fanouts.filter(Boolean))].join(", ")}`;
    const points = fanouts.map((k, place) => (k ? roundsInTheory(sizes[place], k) : null));
    return [name, { name, points, color: programs.length > 1 ? lookOf(rows[0].program).color : "text-2", dash: [1, 4], width: 1.5 }];
  }).reverse());
  const series = [...measured, ...[...theories.values()].reverse()];
  const spreads = measured.flatMap((line) => line.spreads).filter(Boolean);
  const top = Math.max(1, ...series.flatMap((line) => line.points), ...spreads.map((it) => it.max));
  const late = programs.flat().filter((row) => row.rounds?.median === null);
  // More time helps neither nodes that have stopped sending nor a program with a mistake.
  const advice = late.some((row) => row.still_sending !== false && row.problems.length === 0) ? " Raise --time-limit." : "";
  return chart(box, {
    title: cases[0].title.replace(/^\d+ nodes/, `${sizes[0]} to ${sizes.at(-1)} nodes`),
    note: late.length > 0 ? `Where a point is missing, the run ended before all nodes had the value.${advice}` : "",
    label: "rounds until all nodes have a value, by the number of nodes",
    height: innerWidth < 640 ? 280 : 340,
    data: [sizes, ...series.map((line) => line.points)],
    series,
    x: {
      axis: { values: tickNumber, splits: () => sizes, filter: (_, splits) => splits, label: "nodes, on a log scale", labelFont: "12px system-ui, sans-serif", labelSize: 18, size: 28 },
      scale: { distr: 3, range: () => [sizes[0] / 1.1, sizes.at(-1) * 1.1] },
    },
    y: { axis: { values: tickNumber, size: 36, label: "rounds", labelFont: "12px system-ui, sans-serif", labelSize: 18 }, scale: { range: () => [0, top * 1.1] } },
    paint: { over: (u) => paintSeeds(u, measured) },
    tip(u, left) {
      const place = u.posToIdx(left);
      return { title: count(sizes[place], "node"), rows: series.map((line) => [line.name, line.points[place]?.toFixed(1) ?? "–", line.color]) };
    },
  });
}

// eslint-disable-next-line no-unused-vars -- compare.js calls it.
function showGrowth() {
  const faultsOf = (one) => `${one.loss} ${one.partition_ms}`;
  const groups = [...new Set(run.cases.map(faultsOf))]
    .map((faults) => run.cases.filter((one) => faultsOf(one) === faults).sort((a, b) => a.nodes - b.nodes))
    .filter((cases) => cases.length > 1 && cases.some((one) => one.rows.some((row) => row.rounds)));
  if (groups.length === 0) return;
  const theory = "If each of n nodes pushes to K random peers per round, and nothing is lost, theory expects about ln n / ln (K + 1) + ln n / K rounds.";
  const box = el("div", { class: "panels", id: "growth-panels" });
  section("growth", "Rounds until all nodes have a value", `A dot is the median of the seeds, and its bar spans all seeds. ${theory}`).append(box);
  // The grid has its final columns only when all panels exist.
  groups.map((cases) => growthPanel(box, cases)).forEach((panel) => panel.build());
}
