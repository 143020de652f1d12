#!/usr/bin/env python3
"""Compares how fast the streams of two builds are, on loopback and over a long round trip.

The builds take turns, and each figure is the median of the rounds. It needs Linux with util-linux
and iproute2, and access to /dev/net/tun. All traffic stays in a network namespace of its own.
"""

import argparse
import fcntl
import json
import os
import queue
import selectors
import signal
import socket
import statistics
import struct
import subprocess
import sys
import tempfile
import threading
import time
from contextlib import ExitStack
from pathlib import Path

from nodes import PATIENCE, Node

# A client with this address is far away.
NEAR, FAR = "127.0.0.1", "127.0.0.2"
TUNSETIFF, TUN_WITHOUT_HEADER = 0x400454CA, 0x1001
# Each case has its query, its number of clients, and their address.
CASES = {
    "replay of 100,000 small messages": ("topic=small&from=start", 1, NEAR),
    "replay of 4,000 messages of 10 kB": ("topic=large&from=start", 1, NEAR),
    "a view of 10,000 keys": ("topic=flags&from=latest", 1, NEAR),
    "20 such views at once": ("topic=flags&from=latest", 20, NEAR),
    "far: replay of 4,000 messages of 10 kB": ("topic=large&from=start", 1, FAR),
    "far: a view of 10,000 keys": ("topic=flags&from=latest", 1, FAR),
}


def delay_far_packets(seconds: float) -> None:
    """Routes the packets from and to FAR through a TUN device, and hands each back later."""
    device = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH", b"wan", TUN_WITHOUT_HEADER))
    for setting in "accept_local=1", "route_localnet=1", "rp_filter=0":
        name, value = setting.split("=")
        for link in "wan", "all":
            Path(f"/proc/sys/net/ipv4/conf/{link}/{name}").write_text(value)
    for command in (
        "link set lo up",
        "link set wan up mtu 9000 txqueuelen 10000",
        "route add default dev wan table 100",
        f"rule add pref 10 from {NEAR} to {FAR} iif lo lookup 100",
        f"rule add pref 11 from {FAR} to {NEAR} iif lo lookup 100",
        # The rule for local addresses must come after these.
        "rule add pref 20 lookup local",
        "rule del pref 0",
    ):
        subprocess.run(["ip", *command.split()], check=True)
    waiting: queue.SimpleQueue[tuple[float, bytes]] = queue.SimpleQueue()

    def take() -> None:
        while packet := os.read(device, 1 << 14):
            waiting.put((time.monotonic() + seconds, packet))

    def give() -> None:
        while True:
            due, packet = waiting.get()
            if (early := due - time.monotonic()) > 0:
                time.sleep(early)
            os.write(device, packet)

    for work in take, give:
        threading.Thread(target=work, daemon=True).start()


def fill(node: Node) -> None:
    for _ in range(10):
        node.call("POST", "/v1/topics/small/batch", b"row 1234567\n" * 10_000)
    for _ in range(4):
        node.call("POST", "/v1/topics/large/batch", (b"x" * 10_000 + b"\n") * 1_000)
    lines = (json.dumps({"key": f"flag{it}", "payload": "v" * 50}) for it in range(10_000))
    node.call("POST", "/v1/topics/flags/keys", "\n".join(lines).encode())


def cpu_seconds(node: Node) -> float:
    assert node.process
    fields = Path(f"/proc/{node.process.pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def read(node: Node, query: str, count: int, source: str) -> tuple[float, float]:
    """How long the streams take until they are live, and the node's CPU time for that."""
    with ExitStack() as stack:
        reading = stack.enter_context(selectors.DefaultSelector())
        for _ in range(count):
            link = socket.create_connection((NEAR, node.port), PATIENCE, (source, 0))
            reading.register(stack.enter_context(link), selectors.EVENT_READ, bytearray())
        start, cpu = time.monotonic(), cpu_seconds(node)
        for fd in reading.get_map().values():
            os.write(fd.fd, f"GET /v1/events?{query} HTTP/1.1\r\nHost: localhost\r\n\r\n".encode())
        while reading.get_map():
            for key, _ in reading.select(PATIENCE) or sys.exit("a stream has stalled"):
                data = os.read(key.fd, 1 << 20) or sys.exit("the node has closed a stream")
                key.data[:] = key.data[-100:] + data[-1_000:]
                if b"event: live" in key.data:
                    reading.unregister(key.fd)
        return time.monotonic() - start, cpu_seconds(node) - cpu


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("old", help="the gossiperd to compare with")
    parser.add_argument("new", help="a gossiperd of the same profile")
    parser.add_argument("--rounds", type=int, default=7)
    parser.add_argument("--round-trip", type=int, default=100, help="in milliseconds")
    parser.add_argument("--only", default="", help="runs the cases whose names contain this")
    args = parser.parse_args()
    if not os.environ.get("IN_NAMESPACE"):
        command = ["unshare", "-rn", sys.executable, *sys.argv]
        os.execvpe(command[0], command, {**os.environ, "IN_NAMESPACE": "1"})
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    delay_far_packets(args.round_trip / 2_000)
    with tempfile.TemporaryDirectory() as folder, ExitStack() as stack:
        subprocess.run([args.new, "secret", f"{folder}/secret"], check=True, capture_output=True)
        programs = {"old": args.old, "new": args.new}.items()
        nodes = [Node(it, Path(folder, name), 1 << 30, is_rlimit=False) for name, it in programs]
        for node in nodes:
            stack.callback(node.stop)
            node.start(node)
            node.wait_for("/readyz")
            fill(node)
        for name, case in CASES.items():
            if args.only in name:
                rounds = [[read(node, *case) for node in nodes] for _ in range(args.rounds)]
                times = [statistics.median(it[at][0] for it in rounds) for at in (0, 1)]
                ratio = statistics.median(new[0] / old[0] for old, new in rounds)
                cpu = [sum(it[at][1] for it in rounds) for at in (0, 1)]
                print(
                    f"{name}: {times[0]:.2f} s and {times[1]:.2f} s; new / old is {ratio:.2f}, "
                    f"and {cpu[1] / cpu[0]:.2f} in CPU time",
                    flush=True,
                )


if __name__ == "__main__":
    main()
