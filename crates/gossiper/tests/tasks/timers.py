"""Sound solutions whose timer may act in the same instant as a request: timers.py TASK STYLE.

`check_acks` reports only what it finds itself.
"""

import asyncio
import itertools
import json
import os
import random
import select
import sys
import threading
import time

TASK, STYLE = sys.argv[1:]
me, first, awaited, numbers = {"round": time.monotonic()}, {}, {}, itertools.count()
totals = {"total_failures": 0, "direct_deliveries": 0}


def send(dest, **body):
    body["msg_id"] = next(numbers)
    print(json.dumps({"src": me["node_id"], "dest": dest, "body": body}), flush=True)


def peers():
    return [it for it in me.get("node_ids", []) if it != me["node_id"]]


def learn(value, source, hops):
    if value not in first:
        first[value] = ("tree", hops)
        for near in me.get("topology", {}).get(me["node_id"], []):
            if near != source:
                send(near, type="forward", message=value, hops=hops + 1)
                awaited[near, value] = time.monotonic() + 0.5


def bypass():
    late = [key for key, due in awaited.items() if due <= time.monotonic()]
    for key in late:
        del awaited[key]
        for peer in peers():
            send(peer, type="direct", message=key[1])
    totals["total_failures"] += len(late)
    totals["direct_deliveries"] += len(late) * len(peers())
    return {"timed_out": len(late), "direct_sent": len(late) * len(peers())}


def gossip():
    drawn = random.sample(peers(), min(2, len(peers()))) if first else []
    for peer in drawn:
        send(peer, type="gossip_sync", messages=list(first))
    return {"peers_contacted": len(drawn), "messages_sent": len(first)}


def on_timer():
    if TASK == "failure":
        bypass()
    elif me["round"] <= time.monotonic():
        me["round"] = time.monotonic() + 0.5
        gossip()


def time_left():
    deadlines = awaited.values() if TASK == "failure" else [me["round"]]
    return max(0, min(deadlines) - time.monotonic()) if deadlines else None


def handle(line):
    message = json.loads(line)
    src, body, answer = message["src"], message["body"], {}
    kind = body["type"]
    if kind in ("init", "topology"):
        me.update(body)
    elif kind in ("broadcast", "direct"):
        learn(body["message"], src, 0)
    elif kind == "forward":
        send(src, type="broadcast_ack", message=body["message"])
        learn(body["message"], src, body["hops"])
    elif kind == "broadcast_ack":
        awaited.pop((src, body["message"]), None)
    elif kind == "gossip_sync":
        new = {it: ("gossip", 1) for it in body["messages"] if it not in first}
        first.update(new)
        answer = {"new_count": len(new)}
    else:
        answer = report(kind, body)
    if src.startswith("c") or kind == "gossip_sync":
        send(src, type=kind + "_ok", in_reply_to=body["msg_id"], **answer)


def report(kind, body):
    if kind == "gossip_round":
        return gossip()
    if kind == "check_acks":
        return {**bypass(), "pending": len(awaited)}
    if kind == "delivery_info":
        path, hops = first[body["value"]]
        return {"value": body["value"], "delivered_via": path, "hops": hops}
    if kind == "hybrid_stats":
        paths = [path for path, _ in first.values()]
        counts = {f"{it}_deliveries": paths.count(it) for it in ("tree", "gossip")}
        return {**counts, "total": len(paths)}
    return totals if kind == "failure_stats" else {"messages": list(first)}


def with_select(timeout):
    rest = b""
    while True:
        ready, _, _ = select.select([0], [], [], timeout())
        on_timer()
        if ready:
            *lines, rest = (rest + (os.read(0, 65536) or sys.exit())).split(b"\n")
            for line in lines:
                handle(line)


def with_condition():
    def timer():
        with changed:
            while True:
                changed.wait(time_left())
                on_timer()

    changed = threading.Condition()
    threading.Thread(target=timer, daemon=True).start()
    for line in sys.stdin:
        with changed:
            handle(line)
            changed.notify()


async def with_asyncio():
    while line := await asyncio.to_thread(sys.stdin.readline):
        before = len(awaited)
        handle(line)
        if len(awaited) > before:
            asyncio.get_running_loop().call_later(0.5, on_timer)


if STYLE == "asyncio":
    asyncio.run(with_asyncio())
elif STYLE == "condition":
    with_condition()
else:
    with_select(time_left if STYLE == "deadline" else lambda: 2)
