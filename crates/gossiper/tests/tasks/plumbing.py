"""A fanout node that sends values back to their source. Its arguments choose how an input gets to
its handler, and how a message gets to stdout. Each line that causes a message ends with its type.
"""

import asyncio
import json
import queue
import random
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from itertools import count

INPUT, OUTPUT = sys.argv[1:]
node, values, ids, outbox = {}, [], count(), queue.Queue()


def emit(dest, body):
    message = {"src": node["node_id"], "dest": dest, "body": {**body, "msg_id": next(ids)}}
    if OUTPUT == "dump":
        json.dump(message, sys.stdout)
        print(flush=True)
    else:
        print(json.dumps(message), flush=True)


def write_all():
    while True:
        emit(*outbox.get())
        outbox.task_done()


def send(dest, body):
    if OUTPUT == "queue":
        outbox.put((dest, body))
    else:
        emit(dest, body)


def learn(value):
    if value not in values:
        values.append(value)
        peers = [it for it in node["node_ids"] if it != node["node_id"]]
        for peer in random.sample(peers, min(2, len(peers))):
            send(peer, {"type": "gossip", "message": value})  # gossip


def answer(body):
    if body["type"] == "init":
        node.update(body)
        return {"type": "init_ok"}  # init_ok
    if body["type"] == "read":
        return {"type": "read_ok", "messages": list(values)}  # read_ok
    learn(body["message"])
    if body["type"] == "broadcast":
        return {"type": "broadcast_ok"}  # broadcast_ok


def handle(message):
    if reply := answer(message["body"]):
        send(message["src"], {**reply, "in_reply_to": message["body"]["msg_id"]})


async def handle_later(message):
    await asyncio.sleep(0)
    handle(message)


async def read_all():
    while line := await asyncio.to_thread(sys.stdin.readline):
        await asyncio.create_task(handle_later(json.loads(line)))


threading.Thread(target=write_all, daemon=True).start()
if INPUT == "asyncio":
    asyncio.run(read_all())
with ThreadPoolExecutor(1) as pool:
    for line in sys.stdin:
        if INPUT == "pool":
            pool.submit(handle, json.loads(line))
        else:
            handle(json.loads(line))
outbox.join()
