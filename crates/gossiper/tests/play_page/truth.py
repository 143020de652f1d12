"""Replays `net.jsonl` of a run of `simple_node.py`, and so knows which values each node had when.

It shares no code and no data with the pages, which rely on `values.jsonl` and `history.jsonl`.
"""

import json
import math
from bisect import bisect_right
from collections import defaultdict
from itertools import pairwise


def lines(path):
    return [json.loads(line) for line in path.read_text().splitlines()]


class Truth:
    """Times are in ms."""

    def __init__(self, folder, kind):
        results = json.loads((folder / "results.json").read_text())
        self.kind, self.names = kind, results["plan"]["nodes"]
        self.end = results["phases_ms"]["end"]
        self.kills = {name: [] for name in self.names}
        self.pauses = {name: [] for name in self.names}
        self.read_faults(lines(folder / "faults.jsonl"))
        self.broadcasts = {}
        # For each node and value, the times of its gains and its losses, in turn.
        self.changes = {name: defaultdict(list) for name in self.names}
        self.reads = {name: [] for name in self.names}
        messages = [it for it in lines(folder / "net.jsonl") if it["fate"] == "delivered"]
        for name in self.names:
            self.replay(name, messages)

    def read_faults(self, faults):
        paused = []
        for fault in faults:
            at, names = fault["at_ms"], [self.names[node] for node in fault.get("nodes", [])]
            if fault.get("stop") in ("pause", "all"):
                for name, since in paused:
                    self.pauses[name].append((since, at))
                paused = []
            for name in names:
                if fault["start"] == "kill":
                    self.kills[name].append(at)
                else:
                    paused.append((name, at))

    def replay(self, name, messages):
        events = [(at, {"body": {"type": "kill"}}) for at in self.kills[name]]
        for message in (it for it in messages if name in (it["src"], it["dest"])):
            at = message["ended_ms"]
            if message["dest"] == name:
                resumed = (until for since, until in self.pauses[name] if since <= at < until)
                events.append((next(resumed, at), message))
            elif message["type"] == "read_ok" and "body" in message:
                self.reads[name].append((at, set(message["body"]["messages"])))
        values = set()
        for at, message in sorted(events, key=lambda event: event[0]):
            after = self.handle(values, at, message)
            for value in values ^ after:
                self.changes[name][value].append(at)
            values = after
        # The node's answers confirm the replay.
        for at, listed in self.reads[name]:
            for value in self.changes[name].keys() | listed:
                assert self.was(value in listed, name, value, at - 5, at), (name, value, at)

    def handle(self, values, at, message):
        body = message["body"]
        if body["type"] == "kill":
            return set()
        if body["type"] == "broadcast" and message["src"].startswith("c"):
            self.broadcasts[body["message"]] = message["ended_ms"]
        elif body["type"] not in ("broadcast", "gossip") or self.kind == "ignores":
            return values
        elif self.kind == "replaces":
            return set(body["messages"])
        return values | set(body.get("messages") or [body["message"]])

    def has(self, name, value, at):
        return bisect_right(self.changes[name].get(value, []), at) % 2 == 1

    def was(self, has, name, value, since, until):
        """Whether the node had the value, or lacked it, at some moment between two times."""
        changes = self.changes[name].get(value, [])
        has_changed = bisect_right(changes, since) != bisect_right(changes, until)
        return has_changed or self.has(name, value, since) == has

    def losses(self, name, value):
        """When the node lost the value, and whether a kill was the cause."""
        return [(at, at in self.kills[name]) for at in self.changes[name].get(value, [])[1::2]]

    def next_read(self, name, at):
        """The node's next answer to a client, unless the node is killed before."""
        killed = min((it for it in self.kills[name] if it > at), default=math.inf)
        return next((listed for it, listed in self.reads[name] if at <= it < killed), None)

    def moments(self, count):
        """Times all over the load, around each kill, and at the end."""
        load = max(self.broadcasts.values())
        kills = sorted({at for times in self.kills.values() for at in times})
        near = [at + offset for at in kills for offset in (-1, 1)]
        between = [(one + other) / 2 for one, other in pairwise([*kills, self.end])]
        return sorted(
            [*(load * (it + 0.5) / count for it in range(count)), *near, *between, self.end + 1]
        )
