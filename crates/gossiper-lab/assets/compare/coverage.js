// The chart of a comparison: the share of the nodes that have a value, over time. The static page draws it, too.

/* global chart, color, faint, ms, roundAxis, share, tickMs, tickPercent */

/** The share at an age. */
const shareAt = (ages, shares, age) => shares[Math.max(0, ages.findLastIndex((one) => one <= age))] ?? null;

/** The age after which no line of these cases changes any more, with some room. */
function lastAge({ ages_ms, time_limit_ms, latency_ms }, cases) {
  const settled = (shares) => ages_ms[shares.indexOf(shares.at(-1))] ?? 0;
  const ends = cases.flatMap((one) => one.rows).flatMap(({ coverage }) => [coverage.min, coverage.median, coverage.max].map(settled));
  return Math.max(latency_ms * 2, Math.min(time_limit_ms, 1.12 * Math.max(20, ...ends, ...cases.map((one) => one.partition_ms))));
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
function paintBand(u, { look, coverage }, ages) {
  const point = (shares) => (age) => [u.valToPos(age, "x", true), u.valToPos(shareAt(ages, shares, age), "y", true)];
  const outline = [...u.data[0].map(point(coverage.max)), ...u.data[0].map(point(coverage.min)).reverse()];
  clipped(u, (ctx) => {
    ctx.beginPath();
    outline.forEach(([x, y]) => ctx.lineTo(x, y));
    ctx.fillStyle = faint(look.color, 0.15);
    ctx.fill();
  });
}

const NAME_FONT_PX = 12;
const NAME_GAP_PX = 15;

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

/**
 * Draws one case of a comparison. `lines` are the rows to show, each with its `look`. `room` is the space for the names beside
 * the lines, in CSS pixels. The time axis fits the cases in `fitted`, so that several panels can share their axis.
 */
// eslint-disable-next-line no-unused-vars -- compare.js and the static page call it.
function coveragePanel(box, comparison, one, { lines, height, note = "", fitted = [one], room = 0, isLog = false }) {
  const ages = comparison.ages_ms;
  const [from, to] = [isLog ? Math.max(5, comparison.latency_ms / 2) : 0, lastAge(comparison, fitted)];
  const xs = [from, ...ages.filter((age) => age > from && age < to), to];
  const curves = lines.map((row) => ({ ...row.look, name: row.program, at: (age) => shareAt(ages, row.coverage.median, age) }));
  return chart(box, {
    title: one.title,
    note,
    label: note || "the share of the nodes that have a value, by the time since its broadcast",
    height,
    padding: [room ? 34 : 10, room || 18, 0, 0],
    data: [xs, ...curves.map((curve) => xs.map(curve.at))],
    series: curves,
    x: {
      axis: { values: tickMs, space: 56, label: "time since the broadcast", labelFont: "12px system-ui, sans-serif", labelSize: 18, size: 28, ...(isLog ? roundAxis : {}) },
      scale: { range: () => [from, to], ...(isLog ? { distr: 3 } : {}) },
    },
    y: { axis: { values: tickPercent, size: 52, space: 24, incrs: [0.25, 0.5] }, scale: { range: () => [0, 1.03] } },
    paint: {
      under(u) {
        if (one.partition_ms) paintPartition(u, one);
        lines.forEach((row) => paintBand(u, row, ages));
      },
      over: (u) => room && paintNames(u, curves),
    },
    tip(u, left) {
      const age = u.posToVal(left, "x");
      return { title: `after ${ms(Math.round(age))}`, rows: curves.map((curve) => [curve.name, share(curve.at(age)), curve.color]) };
    },
  });
}
