#!/usr/bin/env python3
"""Task 4, hybrid: forward along a tree at once, and let gossip rounds repair what it misses."""

import json
import random
import sys
import threading
import time
from itertools import count
from typing import Any

Body = dict[str, Any]
K = 2
INTERVAL = 1.0  # seconds

name = ""
peers: list[str] = []
neighbors: list[str] = []
values: list[Any] = []  # in the order of arrival
arrivals: dict[str, tuple[str, int]] = {}  # by the value as text: its path, and its hops
as_text = json.JSONEncoder(sort_keys=True).encode  # Equal values give equal texts.
lock = threading.Lock()
msg_ids = count()  # The course's samples number the replies from 0.


def send(dest: str, body: Body) -> None:
    print(json.dumps({"src": name, "dest": dest, "body": body}), flush=True)


def reply(request: Body, **fields: Any) -> None:
    kind, msg_id = request["body"]["type"], request["body"].get("msg_id")
    if msg_id is not None:
        ids = {"in_reply_to": msg_id, "msg_id": next(msg_ids)}
        send(request["src"], {"type": f"{kind}_ok", **fields, **ids})


def learn(value: Any, source: str, path: str, hops: int) -> None:
    if as_text(value) not in arrivals:
        values.append(value)
        arrivals[as_text(value)] = (path, hops)
        for neighbor in neighbors:
            if neighbor != source:
                send(neighbor, {"type": "broadcast", "message": value, "hops": hops})


def timer() -> None:
    while True:
        time.sleep(INTERVAL)
        with lock:
            for peer in random.sample(peers, min(K, len(peers))):
                send(peer, {"type": "gossip_sync", "messages": values})


threading.Thread(target=timer, daemon=True).start()
for line in sys.stdin:
    message = json.loads(line)
    src, body = message["src"], message["body"]
    with lock:
        if body["type"] == "init":
            name = body["node_id"]
            peers = [node for node in body["node_ids"] if node != name]
            reply(message)
        elif body["type"] == "topology":
            neighbors = body["topology"].get(name, [])
            reply(message)
        elif body["type"] == "read":
            reply(message, messages=values)
        elif body["type"] == "broadcast":
            reply(message)
            learn(body["message"], src, "tree", body.get("hops", 0) + 1 if src in peers else 0)
        elif body["type"] == "gossip_sync":
            new = [value for value in body["messages"] if as_text(value) not in arrivals]
            reply(message, new_count=len(new))
            for value in new:
                learn(value, src, "gossip", hops=1)
        elif body["type"] == "delivery_info" and as_text(body["value"]) in arrivals:
            path, hops = arrivals[as_text(body["value"])]
            reply(message, value=body["value"], delivered_via=path, hops=hops)
        elif body["type"] == "delivery_info":
            reply(message, type="error", code=20, text="this node doesn't know the value")
        elif body["type"] == "hybrid_stats":
            tree, total = sum(path == "tree" for path, _ in arrivals.values()), len(arrivals)
            reply(message, tree_deliveries=tree, gossip_deliveries=total - tree, total=total)
