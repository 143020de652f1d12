#!/usr/bin/env python3
"""Measures what held keys cost the disk of each of three servers, beside NATS.

A client renews each key after a third of its TTL, at the first server. Each server has an ext4 file
system on a loop device of its own, whose counters include the file system's journal. So this needs
Linux and root. All clusters run at once.
"""

import argparse
import signal
import statistics
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from threading import Event

from links import VALUE, Http, Link, Nats
from run import show, version_of
from servers import Cluster, Gossiperd, find
from trials import key_of

SIZE = 3
TTL = 15
# The clients renew so many keys at once.
IN_FLIGHT = 16
DAY = 24 * 60 * 60


class OnDevices(Cluster):
    def __init__(self, program: str) -> None:
        super().__init__(program, SIZE)
        self.counters: list[Path] = []

    def start(self, node: int) -> None:
        image, folder = self.folder / f"{node}.img", self.folder / f"n{node}"
        folder.mkdir()
        # Otherwise, the kernel would initialize the file system during the measurement.
        eager = "lazy_itable_init=0,lazy_journal_init=0"
        mkfs = ["mkfs.ext4", "-q", "-b", "4096", "-E", eager, str(image), "1G"]
        subprocess.run(mkfs, check=True, stdout=subprocess.DEVNULL)
        subprocess.run(["mount", "-o", "loop", image, folder], check=True)
        self.callback(lambda: subprocess.run(["umount", folder], check=True))
        (folder / "lost+found").rmdir()
        device = subprocess.check_output(["findmnt", "-no", "SOURCE", folder], text=True)
        self.counters.append(Path("/sys/block") / Path(device.strip()).name / "stat")
        super().start(node)

    def written(self) -> list[tuple[int, int]]:
        """The bytes and the flushes of each server's device, after writing its dirty pages."""
        folders = [self.folder / f"n{node}" for node in range(SIZE)]
        subprocess.run(["sync", "--file-system", *folders], check=True)
        fields = [it.read_text().split() for it in self.counters]
        return [(512 * int(it[6]), int(it[15])) for it in fields]


class Daemons(OnDevices, Gossiperd):
    def flags(self, node: int) -> str:
        return super().flags(node) + " --retain-topic t:age=5m"


class Replicas(OnDevices):
    name = "NATS"
    link_type = Nats

    def flags(self, node: int) -> str:
        client, peer = self.ports[node]
        routes = ",".join(f"nats://127.0.0.1:{it[1]}" for it in self.ports)
        flags = f"-n n{node} -a 127.0.0.1 -p {client} -js -sd n{node}"
        return f"{flags} --cluster_name c --cluster nats://127.0.0.1:{peer} --routes {routes}"

    def prepare(self, link: Link) -> bool:
        assert isinstance(link, Nats)
        # A request that comes before the election gets no answer.
        link.socket.settimeout(2)
        link.create_bucket(num_replicas=SIZE, max_age=TTL * 10**9)
        return super().prepare(link)


def renew(cluster: Cluster, options: argparse.Namespace, seconds: int, stop: Event) -> list[float]:
    """Returns how long each write has taken."""
    writes, lanes = round(seconds * options.keys * 3 / TTL), min(IN_FLIGHT, options.keys)
    shares = (range(first, writes, lanes) for first in range(lanes))
    with ThreadPoolExecutor(lanes) as pool:
        results = pool.map(partial(renew_some, cluster, options, stop), shares)
        return [it for times in results for it in times]


def renew_some(
    cluster: Cluster, options: argparse.Namespace, stop: Event, numbers: range
) -> list[float]:
    """The share of one connection."""
    link, start, times = cluster.link(), time.monotonic(), []
    pause = TTL / 3 / options.keys
    with link.socket:
        for number in numbers:
            if stop.wait(start + number * pause - time.monotonic()):
                break
            key, sent = key_of(number % options.keys), time.monotonic()
            value = VALUE[:-10] + b"%010d" % number if options.changes else VALUE
            if isinstance(link, Http):
                # The clients' holds send the same query.
                query = b"?lifetime=%ds&reach=2&timeout=1s" % TTL
                link.request(b"PUT /v1/topics/t/keys/" + key + query, value)
            else:
                assert isinstance(link, Nats)
                link.request(b"$KV.t." + key, value)
            link.answer()
            times.append(time.monotonic() - sent)
    return times


def measure(cluster: OnDevices, options: argparse.Namespace, stop: Event) -> str:
    renew(cluster, options, TTL, stop)
    before, start = cluster.written(), time.monotonic()
    times = renew(cluster, options, options.seconds, stop)
    stop.wait(start + options.seconds - time.monotonic())
    after, seconds = cluster.written(), time.monotonic() - start
    costs = [(new[0] - old[0], new[1] - old[1]) for old, new in zip(before, after, strict=True)]
    lines = [
        f"{cluster.name} {version_of(cluster.program)}: {show(len(times) / seconds)} writes/s,"
        f" each in a median of {show(statistics.median(times) * 1e3)} ms"
    ]
    lines += [
        f"  server {node}: {show(size / seconds * DAY / 1e9)} GB per day,"
        f" {show(size / len(times))} B per write, {show(flushes / seconds)} flushes/s"
        for node, (size, flushes) in enumerate(costs)
    ]
    return "\n".join(lines)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("--gossiperd", default="gossiperd", metavar="PATH")
    add("--nats", default="nats-server", metavar="PATH", help="an empty path leaves it out")
    add("--earlier", metavar="PATH", help="another gossiperd")
    add("--keys", type=int, default=500, metavar="N")
    add("--seconds", type=int, default=240, metavar="N", help="NATS syncs every two minutes")
    add("--changes", action="store_true", help="give each write another value")
    options = parser.parse_args()
    if options.keys < 1 or options.seconds < TTL:
        parser.error(f"give at least one key, and {TTL} seconds")
    # The servers must end with this program.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    kinds = [(Daemons, options.gossiperd), (Daemons, options.earlier), (Replicas, options.nats)]
    clusters: list[OnDevices] = [kind(find(program)) for kind, program in kinds if program]
    with ExitStack() as stack:
        for cluster in clusters:
            stack.enter_context(cluster).begin()
        pool, stop = stack.enter_context(ThreadPoolExecutor(len(clusters))), Event()
        stack.callback(stop.set)
        print(*pool.map(lambda it: measure(it, options, stop), clusters), sep="\n")


if __name__ == "__main__":
    main()
