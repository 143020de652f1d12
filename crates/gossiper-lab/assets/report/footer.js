// Definitions of the figures, and links to the run’s files.

/** Name, definition, and whether only broadcast runs have the figure. */
const DEFINITIONS = [
  ["Messages per operation", "Messages between nodes, divided by the clients’ operations: broadcasts, reads, and final reads. Lost messages and acknowledgements count. Requests of clients, init, and topology don’t. This is Maelstrom’s figure.", true],
  ["Stable latency", "Maelstrom’s figure for speed: the time from when a value was known until the last read without it began, in whole milliseconds. It is 0 if no read missed the value. It depends on when clients read at which nodes, so it is usually below the true propagation. It can be above if a node was killed and lacks the value.", true],
  ["Propagation", "The time from a broadcast’s arrival at a node until the last live node has the value. To measure it, the workbench asks the nodes which values they have. “Never” means that a live node lacks the value at the end. A killed node counts from its last restart, and a node that is down or paused at the end doesn’t count.", true],
  ["At best, excess", "The shortest possible propagation under this run’s faults, directly or over one relay at the mean latency; and how much longer it took. Excess is negative if latencies were lucky.", true],
  ["ok, failed, unknown", "A failed operation had no effect. An unknown one may have had: it got no answer in time, an invalid one, or an error that leaves it open."],
  ["Lost, never read, orphaned", "A lost value was known, but the last read lacks it. A value that was never read may be there or not. An orphaned value died with the only node that had it, so no protocol could have saved it.", true],
  ["Phases", "After the time limit, the last operations finish. Then all faults end, and the nodes have a quiet time to recover before the final reads.", true],
  ["Cut off, lost, while down, overflow", "Why messages to a node didn’t arrive: a partition cut the link, the network lost them, the node was down, or too many messages were waiting for it."],
  ["Quantiles", "Elements of the sorted list, as in Maelstrom. The median of two figures is the greater one."],
];

function showFooter() {
  const definitions = results.ops.invoked ? DEFINITIONS.filter(([, , isOfBroadcasts]) => hasBroadcasts || !isOfBroadcasts) : [];
  const files = run.files.map((file) => [el("dt", {}, el("a", { href: file.name }, file.name)), el("dd", {}, `${file.what} (${bytes(file.bytes)})`)]);
  if (run.has_node_logs) files.push([el("dt", {}, el("a", { href: "node-logs/" }, "node-logs/")), el("dd", {}, "the nodes’ stderr")]);
  document.getElementById("page").append(
    el(
      "footer",
      { class: "end", id: "about" },
      definitions.length ? el("h2", {}, "The figures explained") : null,
      el("dl", {}, definitions.map(([name, text]) => [el("dt", {}, name), el("dd", {}, text)])),
      el("h2", {}, "Files of this run"),
      el("dl", {}, files),
    ),
  );
}
