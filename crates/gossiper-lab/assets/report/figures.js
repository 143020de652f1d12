// The key figures as tiles, beginning with those that have limits.

function tile(name, number, unit, note, more) {
  const shown = el("div", { class: "number" }, number);
  if (unit) shown.append(el("small", {}, unit));
  return el(
    "div",
    { class: `panel tile ${more?.class || ""}` },
    el("div", { class: "name" }, el("span", {}, name), more?.badge || ""),
    shown,
    more?.meter || null,
    note ? el("div", { class: "note" }, note) : null,
  );
}

function limitTile(limit) {
  const unit = limit.unit;
  const isTime = unit === "ms";
  const say = (value) => (isTime ? ms(value) : `${num(value)}${unit ? ` ${unit}` : ""}`);
  const isOwn = deviations.length === 0;
  const badge = isOwn
    ? el("span", { class: "badge" }, icon(limit.passed ? SIGNS.valid : SIGNS.invalid), limit.passed ? "passed" : "failed")
    : el("span", { class: "badge" }, limit.passed ? "below the limit" : "not below the limit");
  const [number, ...rest] = say(limit.measured).split(" ");
  // The limit is at three quarters of the scale, unless the figure is beyond the end.
  const end = Math.max(limit.limit / 0.75, limit.measured);
  const bar = el("i", {});
  bar.style.width = `${(limit.measured / end) * 100}%`;
  const mark = el("b", {});
  mark.style.left = `${(limit.limit / end) * 100}%`;
  const meter = el("div", { class: "meter", "aria-hidden": "true" }, bar, mark);
  const used = limit.measured / limit.limit;
  const note = `${used <= 1 ? `${Math.round(used * 100)} % of` : `${num(used)} times`} the limit, ${say(limit.limit)}`;
  return tile(limit.what[0].toUpperCase() + limit.what.slice(1), number, rest.join(" "), note, { class: isOwn ? (limit.passed ? "passed" : "failed") : "compared", badge, meter });
}

/** A tile for a time that `ms` or `quantile` has formatted. */
function timeTile(name, time, note) {
  const [number, unit] = time.split(" ");
  return tile(name, number, unit, note);
}

function showFigures() {
  // A run without operations has no figures.
  if (ending?.isSetUp && !results.ops.invoked) return;
  const holder = section("figures", "Key figures");
  const limits = (results.challenge?.limits || []).filter((limit) => limit.measured !== null);
  if (limits.length) holder.append(el("div", { class: "tiles" }, limits.map(limitTile)));
  const { ops, net, set } = results;
  const limited = new Set(limits.map((limit) => limit.figure));
  const tiles = [
    ["availability", tile("Availability", ops.invoked ? percent(results.availability) : "–", "", `${num(ops.ok)} of ${num(ops.invoked)} operations succeeded`)],
  ];
  if (net.servers.messages) {
    tiles.unshift(["net.servers.msgs_per_op", tile("Messages per operation", num(net.servers.msgs_per_op), "", `${num(net.servers.messages)} between nodes, ${bytes(net.servers.bytes)}`)]);
  }
  if (onlyRequest) tiles.push(...latencyTiles(onlyRequest));
  if (hasBroadcasts && set.attempted) tiles.push(...valueTiles());
  // Don't repeat figures that have a limit.
  const others = tiles.filter(([figure]) => !limited.has(figure)).map(([, shown]) => shown);
  holder.append(el("div", { class: "tiles" }, others));
}

/** How fast values spread, and how many didn't. */
function valueTiles() {
  const { set, incomplete, stable_latency_ms: stable, propagation_ms: propagation, ideal_ms: ideal, excess_ms: excess } = results;
  const failed = (word) => ({ class: "failed", badge: el("span", { class: "badge" }, icon(SIGNS.invalid), word) });
  // Maelstrom's count of lost values can be 0 although nodes lack values.
  const tiles = incomplete > set.lost && !ending
    ? [["set.lost", tile("Missing values", num(incomplete), "", `${lossNote(set)}. Some node lacks them; Maelstrom counts ${set.lost ? num(set.lost) : "none"} of them as lost`, results.valid === false ? failed("failed") : undefined)]]
    : [["set.lost", tile("Lost values", num(set.lost), "", lossNote(set), set.lost > 0 ? failed("lost") : undefined)]];
  // In a single node, it takes no time.
  if (propagation && propagation["1"] !== 0) {
    const howMany = incomplete && !ending ? `${num(incomplete)} of ${num(set.attempted)} values didn’t end up on every node` : null;
    const note = (key) => howMany ?? (!plan.probes ? "as far as the clients’ reads show" : ideal["1"] ? `at best ${quantile(ideal, key)}` : "");
    tiles.push(["", timeTile("Propagation, median", quantile(propagation, "0.5"), note("0.5"))]);
    if (propagation["0.5"] !== null) tiles.push(["", timeTile("Propagation, maximum", quantile(propagation, "1"), note("1"))]);
  }
  // Maelstrom leaves lost values out, which would make the rest look good.
  if (stable && !set.lost && !stable["1"]) {
    tiles.push(["stable_latency_ms.1", tile("Stable latency", "0", "ms", "no read missed a known value")]);
  } else if (stable && !set.lost) {
    tiles.push(
      ["stable_latency_ms.0.5", timeTile("Stable latency, median", quantile(stable, "0.5"), "as Maelstrom counts it")],
      ["stable_latency_ms.1", timeTile("Stable latency, maximum", quantile(stable, "1"), `95 %: ${quantile(stable, "0.95")}, 99 %: ${quantile(stable, "0.99")}`)],
    );
  }
  if (excess && !incomplete && ideal["1"]) {
    tiles.push(["", timeTile("Excess, median", quantile(excess, "0.5"), `maximum ${quantile(excess, "1")}`)]);
  }
  return tiles;
}

/** How long clients waited for answers. */
function latencyTiles(name) {
  const waited = run.operations?.functions.find((one) => one.function === name)?.latency_ms;
  if (!waited) return [];
  return [
    [null, timeTile("Latency, median", ms(waited["0.5"]), `95 %: ${ms(waited["0.95"])}, 99 %: ${ms(waited["0.99"])}`)],
    [null, timeTile("Latency, maximum", ms(waited["1"]), "successful operations only")],
  ];
}

function lossNote(set) {
  const parts = [`of ${num(set.attempted)}`];
  if (set.never_read) parts.push(`${num(set.never_read)} never read`);
  if (set.orphaned) parts.push(`${num(set.orphaned)} orphaned`);
  if (set.duplicated) parts.push(`${num(set.duplicated)} repeated in a read`);
  return parts.join(", ");
}
