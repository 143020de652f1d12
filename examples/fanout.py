#!/usr/bin/env python3
"""Task 1, fanout: push each new value to K random peers."""

import json
import random
import sys
from collections import Counter
from itertools import count
from typing import Any

Body = dict[str, Any]
K = 2
if sys.argv[1:]:  # Try `gossiper compare fanout.py --arg 2,3,4`.
    K = int(sys.argv[1])

name = ""
peers: list[str] = []
values: list[Any] = []  # in the order of arrival
seen: set[str] = set()  # the same values as text, because a set can't hold lists or objects
as_text = json.JSONEncoder(sort_keys=True).encode  # Equal values give equal texts.
stats: Counter[str] = Counter()
msg_ids = count()  # The course's samples number the replies from 0.


def send(dest: str, body: Body) -> None:
    print(json.dumps({"src": name, "dest": dest, "body": body}), flush=True)


def reply(request: Body, **fields: Any) -> None:
    kind, msg_id = request["body"]["type"], request["body"].get("msg_id")
    if msg_id is not None:
        ids = {"in_reply_to": msg_id, "msg_id": next(msg_ids)}
        send(request["src"], {"type": f"{kind}_ok", **fields, **ids})


def gossip(value: Any, source: str, hops: int) -> None:
    candidates = [peer for peer in peers if peer != source]
    for peer in random.sample(candidates, min(K, len(candidates))):
        send(peer, {"type": "gossip", "message": value, "hops": hops})
        stats["pushes"] += 1


def learn(value: Any, source: str, hops: int) -> None:
    # Without this test, a value would circle forever.
    if as_text(value) not in seen:
        seen.add(as_text(value))
        values.append(value)
        gossip(value, source, hops)


def statistics() -> Body:
    broadcasts, pushes = stats["broadcasts"], stats["pushes"]
    return {
        "broadcasts_received": broadcasts,
        "gossip_messages_sent": pushes,
        "messages_per_op": pushes / broadcasts if broadcasts else 0,
        "unique_messages": len(values),
    }


for line in sys.stdin:
    message = json.loads(line)
    src, body = message["src"], message["body"]
    if body["type"] == "init":
        name = body["node_id"]
        peers = [node for node in body["node_ids"] if node != name]
        reply(message)
    elif body["type"] == "topology":
        reply(message)  # This task needs none, but `gossiper test` and `play` send one.
    elif body["type"] == "read":
        reply(message, messages=values)
    elif body["type"] == "gossip_stats":
        reply(message, **statistics())
    elif body["type"] == "broadcast":
        stats["broadcasts"] += 1
        reply(message)
        learn(body["message"], src, hops=0)
    elif body["type"] == "gossip":
        learn(body["message"], src, hops=body.get("hops", 0) + 1)
