#!/usr/bin/env python3
"""A starter for the four tasks. It stores values, and sends nothing to its peers.

Copy it to main.py, and follow `gossiper check main.py --task fanout`.
The other tasks are rounds, failure, and hybrid. The check names each rule of a task.
"""

import json
import os
import sys
import threading
import time
import traceback
from itertools import count
from typing import Any

Body = dict[str, Any]
INTERVAL = 1.0  # seconds between two calls of tick()

name = ""
peers: list[str] = []  # all other nodes
topology: dict[str, list[str]] = {}  # the neighbors of every node
values: list[Any] = []  # in the order of arrival
seen: set[str] = set()  # the same values as text, because a set can't hold lists or objects
as_text = json.JSONEncoder(sort_keys=True).encode  # Equal values give equal texts.
msg_ids = count()
lock = threading.Lock()  # handle() and tick() never run at the same time


def send(dest: str, body: Body) -> int:
    """Sends a message and returns its msg_id. A reply repeats that in in_reply_to."""
    msg_id = next(msg_ids)
    print(json.dumps({"src": name, "dest": dest, "body": {**body, "msg_id": msg_id}}), flush=True)
    return msg_id


def handle(src: str, body: Body) -> None:
    """Handles a message from a client or a peer."""
    global name, peers, topology

    def reply(**fields: Any) -> None:
        if "msg_id" in body:  # Without one, the sender expects no reply.
            send(src, {"type": body["type"] + "_ok", **fields, "in_reply_to": body["msg_id"]})

    if body["type"] == "init":
        name = body["node_id"]
        peers = [node for node in body["node_ids"] if node != name]
        reply()
    elif body["type"] == "topology":
        topology = body["topology"]
        reply()
    elif body["type"] == "read":
        reply(messages=values)
    elif body["type"] == "broadcast":
        reply()
        if as_text(body["message"]) not in seen:
            seen.add(as_text(body["message"]))
            values.append(body["message"])
    elif "in_reply_to" not in body:
        reply(type="error", code=10, text=f"unknown type: {body['type']}")


def tick() -> None:
    """Periodic work goes here. Log with print(..., file=sys.stderr): stdout is for messages."""


def timer() -> None:
    while True:
        time.sleep(INTERVAL)
        with lock:
            try:
                tick()
            except BaseException:  # It would end only this thread, so end the whole node.
                traceback.print_exc()
                os._exit(1)


threading.Thread(target=timer, daemon=True).start()
for line in sys.stdin:
    message = json.loads(line)
    with lock:
        handle(message["src"], message["body"])
