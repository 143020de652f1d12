// A recorded trace, arranged so that the state at any moment can be looked up. Times are in ms.

/** A node has listed a value at most this long after the message that brought it. */
const READ_DELAY = 600;
/** A longer value gets a label, because it would run through the picture. */
const VALUE_CHARS_MAX = 6;

/** The number of items, sorted by `at`, that are at or before a time. */
export function countUntil(items, t) {
  let [low, high] = [0, items.length];
  while (low < high) {
    const middle = (low + high) >> 1;
    if (items[middle].at <= t) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** The latest item at or before a time. */
export const latest = (items, t) => items[countUntil(items, t) - 1];

class Node {
  constructor(name, index) {
    this.name = name;
    this.index = index;
    /** Each start, kill, and end: {at, up, status}. */
    this.lives = [{ at: -1, up: true }];
    /** For each value, the times in which the node has listed it: {at, until, via}. */
    this.values = new Map();
    /** For each value, the times in which the recording doesn't show whether the node has it: {at, until}. */
    this.unknown = new Map();
    /** For each value that the node doesn't list yet, the messages that have brought it. */
    this.arrivals = new Map();
    this.sent = [];
    this.stderr = [];
    this.crashes = [];
    this.topology = [];
  }

  life(t) {
    return latest(this.lives, t) ?? this.lives[0];
  }

  /** How the node has a value at a time, if it does. */
  has(value, t) {
    const span = latest(this.values.get(value) ?? [], t);
    return span && t < span.until ? span : undefined;
  }

  /** Whether the recording leaves open if the node has a value at a time. */
  mayHave(value, t) {
    return t < latest(this.unknown.get(value) ?? [], t)?.until;
  }

  /** The first traceback since the node's last start. */
  crash(t) {
    const start = this.lives.findLast((life) => life.up && life.at <= t)?.at ?? -1;
    return this.crashes.find((crash) => crash.at >= start && crash.at <= t);
  }

  usesTopology(t) {
    return latest(this.topology, t)?.accepted ?? true;
  }
}

export class Trace {
  constructor(head) {
    this.head = head;
    this.nodes = head.nodes.map((name, index) => new Node(name, index));
    this.byName = new Map(this.nodes.map((node) => [node.name, node]));
    /** The links of the topology, each once: {a, b, used}. */
    this.links = new Map();
    for (const [name, near] of Object.entries(head.topology ?? {})) {
      for (const other of near) {
        const [a, b] = [this.byName.get(name), this.byName.get(other)];
        if (a && b && a !== b && !this.links.has(linkKey(a, b))) this.links.set(linkKey(a, b), { a, b, used: Infinity });
      }
    }
    this.messages = [];
    this.byId = new Map();
    /** Lists of messages that may get a reply, by sender, receiver, and `msg_id`. A retry has the same `msg_id`. */
    this.open = new Map();
    /** Each value, in the order of appearance: {at, index}. */
    this.values = new Map();
    this.networks = [{ at: -1, cuts: [], loss: 0, lose: [], rules: [], blocked: [], paused: [], hold: false, latency: 0 }];
    this.log = [];
    this.notes = [];
    /** The moments that the picture never skips: {at, kind, …}. */
    this.notable = [];
    /** Whether messages or their bodies are missing. Then the absence of a message proves nothing. */
    this.hasGaps = false;
    /** Whether whole messages are missing, so that the recorded ones can't be counted. */
    this.isPartial = false;
    this.entries = 0;
    this.since = 0;
    this.now = 0;
  }

  network(t) {
    return latest(this.networks, t);
  }

  /** Whether no message passes from one node to another at a time. */
  isBlocked(from, to, t) {
    const { closed } = this.network(t);
    return [`${from.name} ${to.name}`, `${from.name} *`, `* ${to.name}`, "* *"].some((link) => closed?.has(link));
  }

  /** Why a node that is up takes no part in the cluster, if it doesn't. */
  silence(node, t) {
    const { paused, closed } = this.network(t);
    if (paused.includes(node.name)) return "paused";
    if (!closed?.size || this.nodes.length === 1) return undefined;
    const peers = this.nodes.filter((peer) => peer !== node);
    const [isMute, isDeaf] = [peers.every((peer) => this.isBlocked(node, peer, t)), peers.every((peer) => this.isBlocked(peer, node, t))];
    // Of two nodes, both are cut off, but a rule may name only one.
    if (peers.length === 1 && [`${peers[0].name} *`, `* ${peers[0].name}`].some((link) => closed.has(link))) return undefined;
    return isMute && isDeaf ? "cut off" : isMute ? "not heard" : isDeaf ? "hears nothing" : undefined;
  }

  /** A short name for a value: the value itself, or v1, v2, … in the order of appearance. */
  label(value) {
    return value.length > VALUE_CHARS_MAX && this.values.has(value) ? `v${this.values.get(value).index + 1}` : value;
  }

  /** The value that a failure is about: the one that the recording names, or that its explanation or its message has. */
  guiltyValue() {
    const { value, mark } = this.head;
    const named = mark?.detail.match(/\d+/g)?.find((number) => number.length > VALUE_CHARS_MAX && this.values.has(number));
    const carried = mark?.messages.map((id) => this.byId.get(id)?.values).findLast((values) => values?.length === 1);
    return value ?? named ?? carried?.[0];
  }

  /** The values that have appeared until a time, the oldest first. */
  valuesAt(t) {
    return [...this.values.keys()].filter((value) => this.values.get(value).at <= t);
  }

  add(entry) {
    this.entries += 1;
    const at = entry.at / 1000;
    const node = this.byName.get(entry.node);
    const message = this.byId.get(entry.id);
    if (entry.event === "sent") this.#sent(at, entry);
    else if (message) this.#moved(at, message, entry);
    else if (node) this.#changed(at, node, entry);
    else if (entry.event === "network") {
      const links = [...entry.blocked, ...entry.cuts, ...entry.cuts.map((cut) => cut.toReversed())];
      this.networks.push({ ...entry, at, closed: new Set([...links.map((link) => link.join(" ")), ...entry.lose]) });
      this.#mark({ at, kind: "network" });
    } else if (entry.event === "command" || entry.event === "said") {
      this.log.push({ at, text: entry.text, isTyped: entry.event === "command" });
    } else if (entry.event === "note") {
      this.notes.push({ at, text: entry.text });
      this.#mark({ at, kind: "note" });
    } else if (entry.event === "mistake") this.#mark({ at, kind: "mistake" });
    else if (entry.event === "skipped") this.isPartial ||= entry.messages > 0 || entry.lines === 0;
    this.hasGaps ||= this.isPartial || (entry.is_cut === true && entry.role !== "client");
  }

  #mark(moment) {
    this.notable.splice(countUntil(this.notable, moment.at), 0, moment);
  }

  #know(value, at) {
    if (!this.values.has(value)) this.values.set(value, { at, index: this.values.size });
  }

  #sent(at, { id, from, to, body, role, kind, values, duplicate, copy, source, is_cut, msg_id, answers, wants_reply }) {
    // The checker's network has no latency, but a message needs some time to be seen.
    const hop = Math.max(this.network(at).latency, 2);
    const message = {
      id, at, from, to, body, role, kind, values, duplicate, copy, source, hop,
      sender: this.byName.get(from),
      receiver: this.byName.get(to),
      isCut: is_cut === true,
      wantsReply: wants_reply === true,
      isReply: answers !== undefined,
      // How far it has come at which time. The last point is a guess while it is in flight.
      way: [{ at, part: 0 }, { at: at + hop, part: 0.97 }],
      holds: [],
      end: Infinity,
      gone: Infinity,
    };
    this.messages.push(message);
    this.byId.set(id, message);
    if (kind !== "read_ok") values.forEach((value) => this.#know(value, at));
    if (message.wantsReply) {
      const key = `${from} ${to} ${msg_id}`;
      if (!this.open.get(key)?.push(message)) this.open.set(key, [message]);
    }
    const copies = message.isReply && this.open.get(`${to} ${from} ${answers}`);
    if (copies) {
      const answered = copies.filter((it) => !it.cause && !it.reply);
      answered.forEach((it) => (it.reply = message));
      message.request = answered[0] ?? copies.at(-1);
      copies.splice(0, copies.length - 1);
    }
    if (role === "client") {
      const isSetUp = ["init", "topology", "configure", "read"].includes((message.request ?? message).kind);
      if (!isSetUp) this.#mark({ at, kind: "client", message });
    } else {
      message.sender.sent.push(message);
      const link = role === "tree" && this.links.get(linkKey(message.sender, message.receiver));
      if (link) link.used = Math.min(link.used, at);
    }
  }

  #moved(at, message, entry) {
    const { way, hop } = message;
    const part = progress(message, at);
    const turn = (...points) => way.splice(countUntil(way, at), Infinity, { at, part }, ...points);
    if (entry.event === "held") {
      // Messages on one link wait in a row.
      const ahead = message.sender?.sent.slice(-40).filter((it) => it.to === message.to && isHeld(it, at));
      const place = Math.max(part, 0.56 - 0.13 * ((ahead?.length ?? 0) % 4));
      turn({ at: at + (place - part) * hop, part: place });
      message.holds.push({ at, isHeld: true });
    } else if (entry.event === "resumed") {
      turn({ at: at + Math.max(hop / 2, 2), part: 0.97 });
      message.holds.push({ at, isHeld: false });
      this.#mark({ at, kind: "step" });
    } else if (entry.event === "delivered") {
      way.pop();
      message.gone = Math.max(at, way.at(-1).at + 2);
      way.push({ at: message.gone, part: 1 });
      Object.assign(message, { end: at, duplicate: entry.duplicate ?? message.duplicate });
      for (const value of message.values) {
        const { receiver } = message;
        if (!receiver || receiver.has(value, at)) continue;
        receiver.arrivals.set(value, [...(receiver.arrivals.get(value) ?? []).slice(-20), message]);
      }
    } else if (entry.event === "dropped") {
      // The network decides at once. The picture lets the message get to where it fails.
      const place = message.holds.length ? part : Math.max(part, entry.cause === "down" ? 0.85 : 0.5);
      const fails = at + (place - part) * hop;
      turn({ at: fails, part: place });
      Object.assign(message, { end: at, cause: entry.cause, fails, gone: fails + hop * 0.6 });
      if (message.holds.length) this.#mark({ at, kind: "step" });
    }
  }

  #changed(at, node, entry) {
    if (entry.event === "values") {
      for (const value of entry.lost) {
        const span = node.has(value, at);
        if (span) span.until = at;
      }
      for (const value of entry.gained.filter((value) => !node.has(value, at))) {
        const arrivals = node.arrivals.get(value) ?? [];
        // In a run of `gossiper test`, the entry has the time of the message that brought the value.
        const recent = arrivals.find((message) => (this.head.followed ? message.end === at : at - message.end < READ_DELAY));
        const spans = node.values.get(value) ?? [];
        const since = Math.max(recent?.end ?? at, spans.at(-1)?.until ?? 0);
        node.values.set(value, [...spans, { at: since, until: Infinity, via: recent ?? (this.head.followed ? undefined : arrivals.at(-1)) }]);
        node.arrivals.delete(value);
        this.#know(value, since);
        this.#mark({ at: since, kind: "gain", node, value });
      }
    } else if (entry.event === "unknown") {
      const span = { at, until: (entry.until ?? Infinity) / 1000 };
      for (const value of entry.values) if (!node.unknown.get(value)?.push(span)) node.unknown.set(value, [span]);
    } else if (["started", "killed", "ended"].includes(entry.event)) {
      node.lives.push({ at, up: entry.event === "started", status: entry.status });
      for (const spans of node.values.values()) spans.at(-1).until = Math.min(spans.at(-1).until, at);
      node.arrivals.clear();
      this.#mark({ at, kind: entry.event, node });
    } else if (entry.event === "stderr") node.stderr.push({ at, line: entry.line });
    else if (entry.event === "topology") node.topology.push({ at, accepted: entry.accepted });
    else if (entry.event === "crash") {
      node.crashes.push({ at, text: entry.text });
      this.#mark({ at, kind: "crash", node });
    }
  }

  /** The messages between nodes that are visible at a time, the newest first. */
  inFlight(t, most) {
    const found = [];
    for (let index = countUntil(this.messages, t) - 1; index >= 0 && found.length < most; index--) {
      const message = this.messages[index];
      if (t < message.gone && message.role !== "client") found.push(message);
    }
    return found;
  }
}

export const linkKey = (a, b) => `${Math.min(a.index, b.index)} ${Math.max(a.index, b.index)}`;

export const isHeld = (message, t) => t < message.end && Boolean(latest(message.holds, t)?.isHeld);

/** How far a message has come at a time, from 0 to 1. */
export function progress({ way }, t) {
  const next = countUntil(way, t);
  if (next === 0 || next === way.length) return way[Math.max(next - 1, 0)].part;
  const [from, to] = [way[next - 1], way[next]];
  return from.part + ((to.part - from.part) * (t - from.at)) / (to.at - from.at);
}

/** The time that a moving message would need for its whole way; 0 if it stands still. */
export function pace(message, t) {
  if (t >= message.fails) return message.hop;
  const next = countUntil(message.way, t);
  const [from, to] = [message.way[next - 1], message.way[next]];
  return from && to && to.part > from.part ? (to.at - from.at) / (to.part - from.part) : 0;
}
