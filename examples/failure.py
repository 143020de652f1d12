#!/usr/bin/env python3
"""Task 3, failure: forward along a tree, and bypass a neighbor that doesn't acknowledge."""

import json
import sys
import threading
import time
from collections import Counter
from itertools import count
from typing import Any

Body = dict[str, Any]
TIMEOUT = 0.5  # seconds

name = ""
tree: dict[str, list[str]] = {}
values: list[Any] = []  # in the order of arrival
seen: set[str] = set()  # the same values as text, because a set can't hold lists or objects
as_text = json.JSONEncoder(sort_keys=True).encode  # Equal values give equal texts.
pending: dict[int, tuple[float, str, Body]] = {}  # by msg_id: deadline, neighbor, forward
bypassers: set[tuple[str, str]] = set()  # of each direct message: the value as text, the sender
total: Counter[str] = Counter()
reported: Counter[str] = Counter()  # the totals at the last check_acks
msg_ids, lock = count(), threading.Lock()


def send(dest: str, body: Body) -> None:
    print(json.dumps({"src": name, "dest": dest, "body": body}), flush=True)


def reply(request: Body, **fields: Any) -> None:
    kind, msg_id = request["body"]["type"], request["body"].get("msg_id")
    if msg_id is not None:
        ids = {"in_reply_to": msg_id, "msg_id": next(msg_ids)}
        send(request["src"], {"type": f"{kind}_ok", **fields, **ids})


def forward(value: Any, source: str, hops: int) -> None:
    for neighbor in tree.get(name, []):
        if neighbor != source:
            push, msg_id = {"type": "broadcast", "message": value, "hops": hops}, next(msg_ids)
            pending[msg_id] = (time.monotonic() + TIMEOUT, neighbor, push)
            send(neighbor, {**push, "msg_id": msg_id})


def behind(node: str, visited: set[str]) -> list[str]:
    children = [child for child in tree.get(node, []) if child not in visited]
    visited.update(children)  # A topology can have cycles, such as the grid of `gossiper play`.
    return children + [far for child in children for far in behind(child, visited)]


def bypass_overdue() -> None:
    for msg_id, (deadline, neighbor, push) in list(pending.items()):
        if time.monotonic() >= deadline:
            del pending[msg_id]
            print(f"{neighbor} didn't acknowledge {push['message']}", file=sys.stderr)
            total["failures"] += 1
            nodes = behind(neighbor, {name, neighbor})
            if any((as_text(push["message"]), node) in bypassers for node in nodes):
                continue  # That node has served its own side. A second bypass would flood it.
            for node in nodes:
                total["direct"] += 1
                send(node, push)


def timer() -> None:
    while True:
        time.sleep(0.05)
        with lock:
            bypass_overdue()


threading.Thread(target=timer, daemon=True).start()
for line in sys.stdin:
    message = json.loads(line)
    src, body = message["src"], message["body"]
    with lock:
        if body["type"] == "init":
            name = body["node_id"]
            reply(message)
        elif body["type"] == "topology":
            tree = body["topology"]
            reply(message)
        elif body["type"] == "read":
            reply(message, messages=values)
        elif body["type"] == "broadcast":
            reply(message, type="broadcast_ack" if src in tree else "broadcast_ok")
            if src in tree and src not in tree.get(name, []):
                bypassers.add((as_text(body["message"]), src))
            if as_text(body["message"]) not in seen:
                seen.add(as_text(body["message"]))
                values.append(body["message"])
                forward(body["message"], src, body.get("hops", 0) + 1 if src in tree else 0)
        elif body["type"] in ("broadcast_ack", "broadcast_ok"):
            pending.pop(body["in_reply_to"], None)
        elif body["type"] == "check_acks":
            bypass_overdue()
            new, reported = total - reported, total.copy()
            awaited = len(pending) + new["failures"]
            reply(message, pending=awaited, timed_out=new["failures"], direct_sent=new["direct"])
        elif body["type"] == "failure_stats":
            reply(message, total_failures=total["failures"], direct_deliveries=total["direct"])
