#!/usr/bin/env python3
"""No gossip: the first node tells everyone, and retries until each peer has answered.

This is hard to beat in a small, healthy cluster. But only the first node ever sends a value, so
that node does all the work, and if it dies halfway, the other half never gets the value.
"""

import json
import sys
import threading
import time
from itertools import count
from typing import Any

Body = dict[str, Any]
TIMEOUT = 0.5  # seconds

name = ""
peers: list[str] = []
values: list[Any] = []  # in the order of arrival
seen: set[str] = set()  # the same values as text, because a set can't hold lists or objects
as_text = json.JSONEncoder(sort_keys=True).encode  # Equal values give equal texts.
pending: dict[int, tuple[float, str, Any]] = {}  # by msg_id: deadline, peer, value
msg_ids, lock = count(), threading.Lock()


def send(dest: str, body: Body) -> None:
    print(json.dumps({"src": name, "dest": dest, "body": body}), flush=True)


def reply(request: Body, **fields: Any) -> None:
    kind, msg_id = request["body"]["type"], request["body"].get("msg_id")
    if msg_id is not None:
        ids = {"in_reply_to": msg_id, "msg_id": next(msg_ids)}
        send(request["src"], {"type": f"{kind}_ok", **fields, **ids})


def tell(peer: str, value: Any, msg_id: int) -> None:
    pending[msg_id] = (time.monotonic() + TIMEOUT, peer, value)
    send(peer, {"type": "tell", "message": value, "msg_id": msg_id})


def timer() -> None:
    while True:
        time.sleep(0.1)
        with lock:
            for msg_id, (deadline, peer, value) in list(pending.items()):
                if time.monotonic() >= deadline:
                    tell(peer, value, msg_id)  # With the same number, a late answer still counts.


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
            reply(message)
        elif body["type"] == "read":
            reply(message, messages=values)
        elif body["type"] in ("broadcast", "tell"):
            reply(message)
            if as_text(body["message"]) not in seen:
                seen.add(as_text(body["message"]))
                values.append(body["message"])
            if body["type"] == "broadcast":
                for peer in peers:
                    tell(peer, body["message"], next(msg_ids))
        elif body["type"] == "tell_ok":
            pending.pop(body["in_reply_to"], None)
