#!/usr/bin/env python3
"""Lets many views load their keys at once, beside paused subscribers, at a node with a full index.

It fails if a view doesn't become current with all keys, if a paused subscriber can't go on, or if
the node and its sockets together exceed the limit. It needs Linux with util-linux and iproute2.
"""

import argparse
import json
import os
import re
import selectors
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

from nodes import PATIENCE, Node

BATCH, TOPICS = 10_000, 4
# Each paused subscriber has more than this ahead of it, which exceeds any socket's buffer.
REPLAY_BYTES = 8 << 20
# A part of each value's event, and the event that ends a view's first values.
VALUE, LIVE = b'"payload":', b"event: live"


def metric(node: Node, name: str) -> int:
    """The sum of a metric's series."""
    text = node.call("GET", "/metrics").decode()
    return sum(int(it) for it in re.findall(rf"^gossiper_{name}(?:{{.*}})? (\d+)$", text, re.M))


def in_sockets(node: Node) -> int:
    """The memory of the node's TCP sockets, as the kernel charges it to a cgroup."""
    command = ["ss", "-Htnm", "sport", "=", f":{node.port}"]
    text = subprocess.run(command, check=True, capture_output=True, text=True).stdout
    # Received bytes, memory that is reserved in advance, and queued bytes.
    found = re.findall(r"skmem:\(r(\d+),rb\d+,t\d+,tb\d+,f(\d+),w(\d+)", text)
    return sum(int(it) for parts in found for it in parts)


class Meter(threading.Thread):
    """Finds the most memory of the node's sockets. The node watches its own."""

    def __init__(self, node: Node) -> None:
        super().__init__(daemon=True)
        self.node, self.peak, self.done = node, 0, threading.Event()

    def run(self) -> None:
        while not self.done.wait(0.2):
            self.peak = max(self.peak, in_sockets(self.node))


@dataclass
class View:
    """Counts the values of a stream, in whole lines."""

    values: int = 0
    rest: bytes = b""

    def take(self, data: bytes) -> bool:
        """Returns whether the view is current."""
        lines, _, self.rest = (self.rest + data).rpartition(b"\n")
        self.values += lines.count(VALUE)
        return LIVE in lines


def fill(node: Node, keys: int) -> None:
    for first in range(0, keys, BATCH):
        names = range(first, min(first + BATCH, keys))
        lines = (json.dumps({"key": f"flag{it}", "payload": "v" * 50}) for it in names)
        node.call("POST", "/v1/topics/flags/keys", "\n".join(lines).encode())
    batch = 0
    while not metric(node, "messages_evicted_total"):
        node.call("POST", f"/v1/topics/events{batch % TOPICS}/batch", b"row 1234567\n" * BATCH)
        batch += 1


def open_streams(stack: ExitStack, node: Node, query: str, count: int) -> list[socket.socket]:
    address = ("127.0.0.1", node.port)
    links = [stack.enter_context(socket.create_connection(address, PATIENCE)) for _ in range(count)]
    for link in links:
        link.sendall(f"GET /v1/events?{query} HTTP/1.1\r\nHost: localhost\r\n\r\n".encode())
    return links


def load(links: list[socket.socket], keys: int) -> None:
    """Reads all views in turn, until each is current."""
    with selectors.DefaultSelector() as loading:
        for link in links:
            loading.register(link, selectors.EVENT_READ, View())
        while loading.get_map():
            for key, _ in loading.select(PATIENCE) or sys.exit("the views have stalled"):
                data = os.read(key.fd, 1 << 18) or sys.exit("the node has closed a view")
                if key.data.take(data):
                    loading.unregister(key.fd)
                    if key.data.values != keys:
                        sys.exit(f"a view is current with {key.data.values} of {keys} keys")


def resume(link: socket.socket) -> None:
    left = REPLAY_BYTES
    while left > 0:
        left -= len(link.recv(1 << 18) or sys.exit("the node has closed a paused subscriber"))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--gossiperd", default="target/release/gossiperd")
    parser.add_argument("--views", type=int, default=500)
    parser.add_argument("--keys", type=int, default=10_000)
    parser.add_argument("--paused", type=int, default=100)
    parser.add_argument("--stall", type=float, default=0, help="seconds before the views read")
    parser.add_argument("--mib", type=int, default=256, help="the limit of the node")
    args = parser.parse_args()
    program = shutil.which(args.gossiperd) or parser.error(f"can't find {args.gossiperd}")
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    with tempfile.TemporaryDirectory() as folder, ExitStack() as stack:
        subprocess.run([program, "secret", f"{folder}/secret"], check=True, capture_output=True)
        node = Node(os.path.abspath(program), Path(folder, "n1"), args.mib << 20, is_rlimit=False)
        stack.callback(node.stop)
        stack.callback(node.check)
        node.start(node)
        node.wait_for("/readyz")
        fill(node, args.keys)
        index = metric(node, "memory_used_bytes")
        print(f"the index is full with {index / 1e6:.0f} MB, in {node.peak >> 20} MiB", flush=True)
        meter = Meter(node)
        meter.start()
        stack.callback(meter.done.set)
        paused = open_streams(stack, node, "topic=events0&from=start", args.paused)
        # They fill their sockets before the views compete with them.
        encoded = -1
        while encoded != (encoded := metric(node, "http_encoded_bytes_total")):
            time.sleep(1)
        start = time.monotonic()
        views = open_streams(stack, node, "topic=flags&from=latest", args.views)
        time.sleep(args.stall)
        load(views, args.keys)
        print(f"{args.views} views are current after {time.monotonic() - start:.1f} s")
        closed = metric(node, "http_evictions_total")
        for link in paused[:1]:
            resume(link)
    # The two peaks needn't coincide, so their sum is an upper bound.
    own, kernel = node.peak >> 20, meter.peak >> 20
    print(f"at most {own} MiB resident and {kernel} MiB in sockets, of {args.mib} MiB")
    if node.peak + meter.peak > args.mib << 20:
        sys.exit("the node has exceeded its limit")
    if closed:
        sys.exit(f"the node has closed {closed} clients for their memory")
    print("ok")


if __name__ == "__main__":
    main()
