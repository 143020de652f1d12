"""A node whose values follow from its input, so that `net.jsonl` tells what it has at each moment.

python3 simple_node.py floods|batches|replaces|ignores
"""

import json
import sys
import threading
import time

KIND = sys.argv[1]
name, neighbors, values, batch = "", [], set(), set()
lock = threading.Lock()


def send(dest, body):
    print(json.dumps({"src": name, "dest": dest, "body": body}), flush=True)


def gossip():
    while True:
        time.sleep(0.4 if KIND == "replaces" else 0.1)
        with lock:
            sent = sorted(values if KIND == "replaces" else batch)
            batch.clear()
            for neighbor in neighbors if sent else []:
                send(neighbor, {"type": "gossip", "messages": sent})


def learn(news, source):
    for value in sorted(set(news) - values):
        values.add(value)
        batch.add(value)
        for neighbor in neighbors if KIND in ("floods", "ignores") else []:
            if neighbor != source:
                send(neighbor, {"type": "broadcast", "message": value})


if KIND in ("batches", "replaces"):
    threading.Thread(target=gossip, daemon=True).start()
for line in sys.stdin:
    message = json.loads(line)
    source, body = message["src"], message["body"]
    reply = {"type": body["type"] + "_ok", "in_reply_to": body.get("msg_id")}
    with lock:
        if body["type"] == "init":
            name = body["node_id"]
        elif body["type"] == "topology":
            neighbors = body["topology"][name]
        elif body["type"] == "read":
            reply["messages"] = sorted(values)
        elif body["type"] == "gossip" and KIND == "replaces":
            values = set(body["messages"])
        elif KIND != "ignores" or source.startswith("c"):
            learn(body.get("messages") or [body["message"]], source)
        if "msg_id" in body:
            send(source, reply)
