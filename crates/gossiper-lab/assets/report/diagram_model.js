// The messages of the diagram, and filters for them.

const FATES = ["delivered", "cut", "loss", "down", "overflow", "open"];
const FATE_WORDS = {
  delivered: "delivered", cut: "dropped: the link was cut", loss: "dropped: lost by chance",
  down: "dropped: the receiver was down", overflow: "dropped: the receiver’s queue was full",
  open: "on its way when the run ended",
};

function messageModel(sample) {
  const length = sample.sent_us.length;
  const order = Array.from({ length }, (_, at) => at).sort((a, b) => sample.sent_us[a] - sample.sent_us[b] || a - b);
  const copies = new Set(sample.copies);
  const column = (from) => order.map((at) => from[at]);
  const model = {
    length,
    sent: Float64Array.from(order, (at) => sample.sent_us[at] / 1e6),
    ended: Float64Array.from(order, (at) => (sample.took_us[at] === null ? spanS : (sample.sent_us[at] + sample.took_us[at]) / 1e6)),
    src: column(sample.src), dest: column(sample.dest), type: column(sample.type),
    bytes: column(sample.bytes), fate: column(sample.fate), body: column(sample.body),
    isCopy: order.map((at) => copies.has(at)),
    types: sample.types,
    // The same colors as in the chart of messages.
    typeColors: sample.types.map((name) => {
      const at = run.traffic.types.indexOf(name);
      return `type-${at >= 0 ? at : 7}`;
    }),
    bodyText: (at) => (model.body[at] === null ? null : sample.bodies[model.body[at]]),
  };

  const valuesOfBody = new Map();
  model.valuesOf = (at) => {
    const body = model.body[at];
    if (body === null) return new Set();
    if (!valuesOfBody.has(body)) valuesOfBody.set(body, new Set(sample.values[body]));
    return valuesOfBody.get(body);
  };

  const knownFrom = new Map();
  for (const value of [...(run.values?.points || []), ...(run.values?.slowest || [])]) knownFrom.set(value.value, value.at_ms / 1000);
  for (const one of run.arrivals) knownFrom.set(one.value, one.at_ms / 1000);

  /** The messages that contain a value, from its broadcast on. */
  model.naming = (value) => {
    const from = (knownFrom.get(value) ?? -Infinity) - 1e-6;
    const found = new Uint8Array(length);
    let many = 0;
    for (let at = 0; at < length; at++) {
      if (model.sent[at] >= from && model.valuesOf(at).has(value)) {
        found[at] = 1;
        many++;
      }
    }
    return { found, many };
  };

  /** The messages that pass a filter, in the order of sending. */
  model.filtered = ({ type, node, text, isDroppedOnly }) => {
    const wanted = text.toLowerCase();
    // Many messages share a body, so search each body only once.
    const hasText = wanted ? sample.bodies.map((body) => body.toLowerCase().includes(wanted)) : null;
    const left = [];
    for (let at = 0; at < length; at++) {
      if (type >= 0 && model.type[at] !== type) continue;
      if (node >= 0 && model.src[at] !== node && model.dest[at] !== node) continue;
      if (isDroppedOnly && !isDropped(model, at)) continue;
      if (hasText && !(model.body[at] !== null && hasText[model.body[at]])) continue;
      left.push(at);
    }
    return left;
  };
  return model;
}

const isDropped = (model, at) => model.fate[at] > 0 && model.fate[at] < 5;

const knownValue = (value) => [run.values?.named, ...(run.values?.slowest || []), ...(run.values?.points || [])].find((one) => one?.value === value);

/** "n1", "n1 and n2", "n1, n2, and 5 more nodes". */
function nodeList(nodes) {
  const named = nodes.slice(0, nodes.length > 6 ? 5 : 6).map(nameOf);
  if (nodes.length > named.length) named.push(`${num(nodes.length - named.length)} more nodes`);
  return listed(named);
}

/** Why a node lacks a value that a client gave it, although no answer of that node has listed the value. */
function ownLoss({ node, at_ms }) {
  const kill = run.faults.spans.find((span) => span.kind === "kill" && span.nodes.includes(node) && span.from_ms >= at_ms);
  if (kill) return `${nameOf(node)} got it from a client, and was killed at ${moment(kill.from_ms / 1000)}.`;
  return `${nameOf(node)} got it from a client, but its last read lacks it.`;
}

/** A sentence about the nodes that have lost a value by a kill, or about those that have lost it while they ran. */
function toldLosses(losses, isByKill) {
  const some = losses.filter(({ killed }) => killed === isByKill);
  if (!some.length) return [];
  const [who, when] = [nodeList(some.map(({ node }) => node)), moment(some[0].until_ms / 1000)];
  if (some.length > 1) return [isByKill ? `${who} had it until they were killed.` : `${who} listed it, and later didn’t.`];
  return [isByKill ? `${who} had it until it was killed at ${when}.` : `${who} listed it, but no longer at ${when}.`];
}

/** How a followed value spread. The evidence below the verdict says why a value got stuck. */
function storyOf({ value, arrivals }) {
  const known = knownValue(value);
  if (!known) return null;
  const start = `Value ${value} was broadcast on ${nameOf(known.node)} at ${moment(known.at_ms / 1000)}.`;
  if (known.propagation_ms !== null) return `${start} It reached every node within ${ms(known.propagation_ms)}; the last was ${nameOf(known.last?.[0])}.`;
  const lacking = names.map((_, node) => node).filter((node) => run.values.live[node] && arrivals?.after_us[node] === null);
  if (!lacking.length) return start;
  const losses = arrivals.losses.filter(({ node }) => lacking.includes(node));
  const isUnlisted = lacking.includes(known.node) && !losses.some(({ node }) => node === known.node);
  // A run that ended early has no final reads.
  const end = ending ? `When the run ended, it wasn’t seen on ${nodeList(lacking)}.` : `At the end, it is missing on ${nodeList(lacking)}.`;
  return [start, ...toldLosses(losses, true), ...toldLosses(losses, false), end, ...(isUnlisted ? [ownLoss(known)] : [])].join(" ");
}
