#!/usr/bin/env python3
"""Measures keys and watches beside etcd and NATS, and compares gossiperd with an earlier build.

It needs Linux and only the standard library. Times are the servers' CPU times, unless a row says
otherwise. A cell has the median of the rounds, and then gossiperd's figure divided by that one,
with the range of this ratio over the rounds.
"""

import argparse
import re
import resource
import signal
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack

import trials
from servers import (
    Cluster,
    Etcd,
    Gossiperd,
    GossiperdWithTopics,
    NatsServer,
    SyncingNatsServer,
    find,
)

Trial = Callable[[list[Cluster], int, int], Iterator[trials.Row]]
PARTS = ["keys", "watchers", "prefixes", "topics", "renewals", "publishing"]


def show(number: float) -> str:
    return f"{number:,.0f}" if number >= 100 else f"{number:.3g}"


def cell(figures: list[float], ours: list[float]) -> str:
    text = show(statistics.median(figures))
    if figures is ours or min(figures) <= 0:
        return text
    ratios = [own / other for own, other in zip(ours, figures, strict=True)]
    spread = f", {min(ratios):.2f} to {max(ratios):.2f}" if len(ratios) > 1 else ""
    return f"{text} ({statistics.median(ratios):.2f}{spread})"


def version_of(program: str) -> str:
    output = subprocess.check_output([program, "--version"], text=True)
    return str(re.findall(r"\d+\.\d+\.\d+\S*", output)[0])


def run(title: str, trial: Trial, clusters: list[Cluster], rounds: int, count: int) -> None:
    start = time.monotonic()
    names = (f"{it.name} {version_of(it.program)}" for it in clusters)
    print(f"{title:52}" + "".join(f"{it:32}" for it in names).rstrip(), flush=True)
    with ExitStack() as stack:
        for cluster in clusters:
            stack.enter_context(cluster).begin()
        for label, figures in trial(clusters, rounds, count):
            cells = "".join(f"{cell(it, figures[0]):32}" for it in figures)
            print(f"  {label:50}{cells.rstrip()}", flush=True)
    print(f"  (took {time.monotonic() - start:.0f} s)\n")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("--gossiperd", default="gossiperd", metavar="PATH")
    add("--etcd", default="etcd", metavar="PATH", help="an empty path leaves it out")
    add("--nats", default="nats-server", metavar="PATH", help="an empty path leaves it out")
    add("--earlier", metavar="PATH", help="another gossiperd; the part `publishing` needs it")
    add("--only", nargs="+", choices=PARTS, default=PARTS)
    add("--keys", nargs="+", type=int, default=[10_000, 100_000, 1_000_000], metavar="N")
    add("--watchers", type=int, default=5000, metavar="N", help="a fifth watch the same keys")
    add("--rounds", type=int, default=5, metavar="N")
    options = parser.parse_args()
    if min(*options.keys, options.rounds) < 1 or options.watchers < 5:
        parser.error("give at least one key, one round, and five watchers")
    if options.only == ["publishing"] and not options.earlier:
        parser.error("publishing needs --earlier")
    # The servers must end with this program.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    ours, rounds, many = find(options.gossiperd), options.rounds, options.watchers

    def all_kinds(size: int = 1) -> list[Cluster]:
        rivals = [(Gossiperd, options.earlier), (Etcd, options.etcd), (NatsServer, options.nats)]
        return [Gossiperd(ours, size), *(kind(find(it), size) for kind, it in rivals if it)]

    if "keys" in options.only:
        for count in options.keys:
            may_sync = options.nats and count <= trials.LOADED_MAX
            syncing = [SyncingNatsServer(find(options.nats))] if may_sync else []
            run(f"{count:,} keys", trials.keys, [*all_kinds(), *syncing], rounds, count)
    if "watchers" in options.only:
        title = f"{many // 5:,} watchers of the same 200 keys"
        run(title, trials.same_keys, all_kinds(3), rounds, many // 5)
    if "prefixes" in options.only:
        run(f"{many:,} watchers of a prefix each", trials.other_keys, all_kinds(), rounds, many)
    if "topics" in options.only:
        title = f"{many:,} watchers of two topics each"
        run(title, trials.other_keys, [GossiperdWithTopics(ours)], rounds, many)
    if "renewals" in options.only:
        run("100 held keys", trials.renewals, all_kinds(), rounds, 100)
    if "publishing" in options.only and options.earlier:
        both: list[Cluster] = [Gossiperd(it, 3) for it in (ours, find(options.earlier))]
        run("publishing to three daemons, beside --earlier", trials.publishing, both, rounds, 8192)


if __name__ == "__main__":
    main()
