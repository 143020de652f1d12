"""A few algorithms, each in any number of spellings. Usage: spellings.py ALGORITHM SPELLING [TICK]

The algorithm decides which peer gets which values when. The spelling, a seed, only decides how
those messages are written. Spelling 0 is the plainest. An algorithm's name is its task, `retry`,
`pull`, `beat`, or `restore`, and may be followed by a mistake, as in `fanout-returns`.
From spelling 1000 on, a message leaves out each field with 0, and a forward may have a ticket.
A timeout and a round take five ticks, and a tick takes 0.1 seconds by default.
"""

import json
import queue
import random
import sys
import threading
import time

ALGORITHM, _, MISTAKE = sys.argv[1].partition("-")
TICK = float(sys.argv[3]) if len(sys.argv) > 3 else 0.1
WORDS = ["v", "item", "data", "what", "stuff", "x", "entry", "num", "k", "zork", "tally", "n"]
TYPES = {
    "push": ["push", "share", "tell", "broadcast", "fwd", "backup", "value_ok"],
    "direct": ["direct", "rescue", "again"],
    "ack": ["ack", "push_ok", "received", "got", "noted", "gossip_received", "Thanks"],
    "state": ["sync", "state", "everything", "anti_entropy"],
    "fill": ["sync_ok", "fill", "missing", "here"],
    "beat": ["sync_beat", "heartbeat", "ping", "alive"],
}


def without_zeros(item):
    """Leaves out the fields with 0, as `omitempty` does in Go."""
    if isinstance(item, dict):
        return {name: without_zeros(field) for name, field in item.items() if field != 0}
    return [without_zeros(part) for part in item] if isinstance(item, list) else item


class Spelling:
    """Writes a message as a body, and reads it back."""

    def __init__(self, seed):
        draw = random.Random(seed)

        def pick(*choices):
            return draw.choice(choices) if seed else choices[0]

        self.types = {kind: pick(*names) for kind, names in TYPES.items()}
        self.kinds = {name: kind for kind, name in self.types.items()}
        names = draw.sample(WORDS, len(WORDS))
        # One value stands alone, or as a list of values would.
        self.single = pick("alone", "alone", "alone", "many", "text")
        self.many = pick("list", "list", "keys", "objects", "tuples")
        self.one_name = pick("message", "value", names.pop())
        self.many_name = pick("messages", "values", names.pop())
        self.hops_name = pick("hops", names.pop())
        self.nesting = pick("none", "none", "fields", "tagged", "variant")
        # An acknowledgement names its request in one of these ways.
        self.naming = pick("in_reply_to", "echo", "echo", names.pop())
        counters = ["node", "link", "constant", "size"]
        self.counters = {names.pop(): it for it in counters if pick(False, False, True)}
        self.unused = {names.pop(): pick(0, 0, None, "", [], {}) for _ in range(pick(0, 0, 1, 2))}
        if pick(False, False, True):
            # A Go struct has all fields in all messages.
            self.unused |= {self.one_name: 0, self.many_name: pick(None, [])}
        self.blank_ids = pick({}, {}, {"in_reply_to": 0}, {"in_reply_to": 0, "msg_id": 0})
        self.is_terse = seed >= 1000
        self.has_ticket = self.is_terse and self.naming not in ("in_reply_to", "echo")
        self.sent = {}

    def write_values(self, kind, values):
        if kind in ("push", "direct", "ack") and self.single != "many":
            return {self.one_name: str(values[0]) if self.single == "text" else values[0]}
        forms = {
            "list": values,
            "keys": {str(it): True for it in values},
            "objects": [{"v": it, "ttl": 500_000} for it in values],
            "tuples": [[it, 70_000] for it in values],
        }
        return {self.many_name: forms[self.many]}

    def read_values(self, kind, fields):
        if kind in ("push", "direct", "ack") and self.single != "many":
            return [int(fields.get(self.one_name, 0))]
        readers = {"objects": lambda it: it.get("v", 0), "tuples": lambda it: it[0]}
        read = readers.get(self.many, int)
        return [read(it) for it in fields[self.many_name]]

    def write(self, dest, kind, values, number, hops):
        """`number` is that of the request that the message is, or that it answers."""
        fields, ids = dict(self.unused), dict(self.blank_ids)
        if kind != "beat" and (kind != "ack" or self.naming == "echo"):
            fields |= self.write_values(kind, values)
        if kind in ("ack", "fill") and self.naming == "in_reply_to":
            ids["in_reply_to"] = number
        elif kind == "ack" and self.naming != "echo":
            fields[self.naming] = number
        elif kind == "push" and self.has_ticket:
            fields[self.naming], ids["msg_id"] = number, sum(self.sent.values()) + 1
        elif kind in ("push", "state") and self.naming != "echo":
            ids["msg_id"] = number
        if kind in ("push", "direct"):
            fields[self.hops_name] = hops
        counts = {"node": sum(self.sent.values()), "link": self.sent.get(dest, 0)}
        counts |= {"constant": 3, "size": len(values)}
        fields |= {name: counts[it] for name, it in self.counters.items()}
        self.sent[dest] = counts["link"] + 1
        name = self.types[kind]
        bodies = {
            "none": {"type": name, **fields},
            "fields": {"type": name, "payload": fields},
            "tagged": {"type": "peer", "payload": {"kind": name, **fields}},
            "variant": {"type": "peer", "payload": {name: fields}},
        }
        body = bodies[self.nesting] | ids
        return without_zeros(body) if self.is_terse else body

    def read(self, body):
        """Returns the kind, the values, the number, and the hops."""
        name, fields = body["type"], body.get("payload", body)
        if self.nesting == "tagged":
            name = fields["kind"]
        elif self.nesting == "variant":
            [(name, fields)] = fields.items()
        kind = self.kinds[name]
        if kind == "beat" or (kind == "ack" and self.naming != "echo"):
            return kind, [], fields.get(self.naming, body.get("in_reply_to")), 0
        number = fields.get(self.naming) if self.has_ticket else body.get("msg_id")
        return kind, self.read_values(kind, fields), number, fields.get(self.hops_name, 0)


class Node:
    def __init__(self, spelling):
        self.spelling = spelling
        self.name, self.peers, self.tree = "", [], {}
        self.chance = random.Random()
        # How each value has arrived, and after how many hops.
        self.values = {}
        # For each peer and value, the request's number, its hops, its deadline, and its tries.
        self.pending = {}
        self.number = 0
        self.counts = {"timed_out": 0, "direct_sent": 0}
        self.reported = dict(self.counts)

    def print(self, dest, body):
        print(json.dumps({"src": self.name, "dest": dest, "body": body}), flush=True)

    def send(self, dest, kind, values, number=None, hops=0):
        self.print(dest, self.spelling.write(dest, kind, values, number, hops))

    def push(self, peer, value, hops, tries=1):
        self.number += 1
        self.send(peer, "push", [value], self.number, hops)
        if ALGORITHM in ("failure", "retry"):
            self.pending[peer, value] = (self.number, hops, time.monotonic() + 5 * TICK, tries)

    def learn(self, value, source, via, hops):
        if value in self.values:
            return
        self.values[value] = (via, hops)
        peers = self.peers if ALGORITHM == "fanout" else self.tree.get(self.name, [])
        peers = [it for it in peers if it != source or MISTAKE == "returns"]
        if ALGORITHM == "fanout":
            peers = self.chance.sample(peers, min(2, len(peers)))
        for peer in peers if ALGORITHM != "pull" else []:
            self.push(peer, value, hops)

    def on_peer(self, src, kind, values, number, hops):
        if kind == "ack":
            for key, (own, *_) in list(self.pending.items()):
                if key[0] == src and (own == number or key[1] in values) and MISTAKE != "deaf":
                    del self.pending[key]
            return
        if kind == "push" and ALGORITHM in ("failure", "retry"):
            self.send(src, "ack", values, number)
        if kind == "state" and ALGORITHM == "pull":
            self.send(src, "fill", [it for it in self.values if it not in values], number)
        for value in values:
            is_push = kind in ("push", "direct")
            self.learn(value, src, *(("tree", hops + 1) if is_push else ("gossip", 1)))

    def on_snapshot(self, src, body):
        """After a restart, a node gets its values in a form that hides them."""
        if body["type"] == "hello":
            self.print(src, {"type": "bitmap", "bits": hex(sum(1 << it for it in self.values))})
            return
        bits = int(body["bits"], 16)
        for value in range(bits.bit_length()):
            if bits >> value & 1:
                self.values.setdefault(value, ("gossip", 1))

    def on_client(self, src, body):
        kind, answer = body["type"], {}
        if kind == "init":
            self.name = body["node_id"]
            self.peers = [it for it in body["node_ids"] if it != self.name]
            self.chance.seed(random.random())
        elif kind == "topology":
            self.tree = body["topology"]
            for peer in self.peers if ALGORITHM == "restore" else []:
                self.print(peer, {"type": "hello"})
        elif kind == "read":
            answer = {"messages": list(self.values)}
        elif kind == "check_acks":
            self.expire()
            answer = {key: it - self.reported[key] for key, it in self.counts.items()}
            answer["pending"] = len(self.pending) + answer["timed_out"]
            self.reported = dict(self.counts)
        elif kind == "failure_stats":
            failures, direct = self.counts.values()
            answer = {"total_failures": failures, "direct_deliveries": direct}
        elif kind == "delivery_info":
            via, hops = self.values[body["value"]]
            answer = {"value": body["value"], "delivered_via": via, "hops": hops}
        elif kind == "hybrid_stats":
            ways = [via for via, _ in self.values.values()]
            answer = {f"{it}_deliveries": ways.count(it) for it in ("tree", "gossip")}
            answer["total"] = len(ways)
        self.print(src, {"type": f"{kind}_ok", "in_reply_to": body["msg_id"], **answer})
        if kind == "broadcast":
            self.learn(body["message"], src, "tree", 0)

    def expire(self):
        for (peer, value), (_, hops, deadline, tries) in list(self.pending.items()):
            if deadline > time.monotonic():
                continue
            del self.pending[peer, value]
            if ALGORITHM == "failure":
                print(f"{peer} is silent", file=sys.stderr)
                self.counts["timed_out"] += 1
                for other in [it for it in self.peers if it != peer]:
                    self.counts["direct_sent"] += 1
                    self.send(other, "direct", [value], hops=hops)
            elif tries < 3 or MISTAKE != "quits":
                self.push(peer, value, hops, tries + 1)

    def tick(self, count):
        self.expire()
        for peer in self.peers if ALGORITHM == "beat" and count % 10 == 2 else []:
            self.send(peer, "beat", [])
        if ALGORITHM in ("hybrid", "pull", "beat", "restore") and count % 5 == 0 and self.values:
            for peer in self.chance.sample(self.peers, min(2, len(self.peers))):
                self.number += 1
                self.send(peer, "state", list(self.values), self.number)


def main():
    node, inbox = Node(Spelling(int(sys.argv[2]))), queue.Queue()

    def read():
        for line in sys.stdin:
            inbox.put(json.loads(line))
        inbox.put(None)

    def tick():
        for count in range(1, sys.maxsize):
            time.sleep(TICK)
            inbox.put(count)

    for target in (read, tick):
        threading.Thread(target=target, daemon=True).start()
    while (message := inbox.get()) is not None:
        if isinstance(message, int):
            node.tick(message)
        elif message["body"]["type"] in ("hello", "bitmap"):
            node.on_snapshot(message["src"], message["body"])
        elif message["src"] in node.peers:
            node.on_peer(message["src"], *node.spelling.read(message["body"]))
        else:
            node.on_client(message["src"], message["body"])


main()
