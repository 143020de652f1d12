#!/usr/bin/env python3
"""Task 2, rounds: in every interval, send all known values to K random peers."""

import json
import random
import sys
import threading
import time
from itertools import count
from typing import Any

Body = dict[str, Any]
K = 2
INTERVAL = float(sys.argv[1]) if len(sys.argv) > 1 else 1.0  # seconds

name = ""
peers: list[str] = []
values: list[Any] = []  # in the order of arrival
seen: set[str] = set()  # the same values as text, because a set can't hold lists or objects
as_text = json.JSONEncoder(sort_keys=True).encode  # Equal values give equal texts.
lock = threading.Lock()
msg_ids = count()  # The course's samples number the replies from 0.


def send(dest: str, body: Body) -> None:
    # Unlike `print`, a single write keeps the lines of two threads apart.
    line = json.dumps({"src": name, "dest": dest, "body": body}) + "\n"
    sys.stdout.buffer.write(line.encode())
    sys.stdout.buffer.flush()


def reply(request: Body, **fields: Any) -> None:
    kind, msg_id = request["body"]["type"], request["body"].get("msg_id")
    if msg_id is not None:
        ids = {"in_reply_to": msg_id, "msg_id": next(msg_ids)}
        send(request["src"], {"type": f"{kind}_ok", **fields, **ids})


def merge(offered: list[Any]) -> int:
    known = len(values)
    for value in offered:
        if as_text(value) not in seen:
            seen.add(as_text(value))
            values.append(value)
    return len(values) - known


def gossip_round() -> None:
    if values:
        for peer in random.sample(peers, min(K, len(peers))):
            send(peer, {"type": "gossip_sync", "messages": values})


def timer() -> None:
    while True:
        time.sleep(INTERVAL)
        with lock:
            gossip_round()


threading.Thread(target=timer, daemon=True).start()
for line in sys.stdin:
    message = json.loads(line)
    body = message["body"]
    with lock:
        if body["type"] == "init":
            name = body["node_id"]
            peers = [node for node in body["node_ids"] if node != name]
            reply(message)
        elif body["type"] == "topology":
            reply(message)  # This task needs none, but `gossiper test` and `play` send one.
        elif body["type"] == "read":
            reply(message, messages=values)
        elif body["type"] == "broadcast":
            merge([body["message"]])
            reply(message)
        elif body["type"] == "gossip_sync":
            reply(message, new_count=merge(body["messages"]))
        elif body["type"] == "gossip_round":
            reply(message, peers_contacted=min(K, len(peers)), messages_sent=len(values))
            gossip_round()
