"""The measurements. All clusters of a trial run at once, and take turns, because speeds vary."""

import os
import random
import select
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack
from functools import partial

from links import ALL, PATIENCE, Http, Link
from servers import Cluster, Gossiperd, drive

Row = tuple[str, list[list[float]]]
"""A label, and the figures of each cluster: one for each round, or none."""

IN_FLIGHT = 32
REQUESTS = 2000
# With more keys, a watch or a sync for each put would make the run too long.
LOADED_MAX = 100_000


def prefix_of(group: int) -> bytes:
    return ALL + b"%06d." % group


def key_of(number: int) -> bytes:
    """40 bytes. A hundred keys share a prefix."""
    return prefix_of(number // 100) + b"setting.%018x" % (number * 0x9E3779B97F4A7C15F3 % 16**18)


def in_turns(
    clusters: list[Cluster], rounds: int, measure: Callable[[Cluster], float]
) -> list[list[float]]:
    """Each round begins with another cluster. No turn waits for the unsynced data of the last."""
    figures: list[list[float]] = [[] for _ in clusters]
    for first in range(rounds):
        for at in range(first, first + len(clusters)):
            os.sync()
            figures[at % len(clusters)].append(measure(clusters[at % len(clusters)]))
    return figures


def cost(cluster: Cluster, work: Callable[[], object], idle: float = 0) -> float:
    """The servers' CPU seconds during some work, less `idle` seconds for each second."""
    before, start = cluster.cpu(), time.monotonic()
    work()
    return cluster.cpu() - before - idle * (time.monotonic() - start)


class Watchers(ExitStack):
    """Each has a connection of its own."""

    def __init__(self, heartbeat: int | None = None) -> None:
        super().__init__()
        self.heartbeat = heartbeat
        self.poll = self.enter_context(select.epoll())
        self.links: dict[int, Link] = {}
        self.values = self.watching = 0

    def open(
        self, cluster: Cluster, prefixes: Iterable[bytes], position: bytes | None = None
    ) -> None:
        """With a position, they resume at the cluster's last node."""
        for prefix in prefixes:
            link = cluster.link(cluster.size - 1 if position else 0)
            self.enter_context(link.socket)
            link.heartbeat = self.heartbeat
            link.watch(prefix, position)
            link.flush()
            self.links[link.socket.fileno()] = link
            self.poll.register(link.socket, select.EPOLLIN)
            self.wait(lambda: self.watching > len(self.links) - 50)
        self.wait(lambda: self.watching == len(self.links))

    @property
    def received(self) -> int:
        return sum(link.received for link in self.links.values())

    def wait(self, is_over: Callable[[], bool]) -> None:
        end = time.monotonic() + PATIENCE
        while not is_over():
            if time.monotonic() > end:
                raise TimeoutError(f"{self.watching} watchers have only {self.values} values")
            for number, _ in self.poll.poll(0.05):
                link = self.links[number]
                values, was_watching = link.values, link.is_watching
                link.pump()
                self.values += link.values - values
                self.watching += link.is_watching - was_watching

    def expect(self, values: int) -> None:
        self.wait(lambda: self.values >= values)

    def rest(self, seconds: float) -> None:
        end = time.monotonic() + seconds
        self.wait(lambda: time.monotonic() > end)

    def change(self, cluster: Cluster, keys: list[bytes], receivers: int, idle: float = 0) -> float:
        """Sets one key after another. Returns the CPU seconds until its watchers have each."""

        def work() -> None:
            for key in keys:
                expected = self.values + receivers
                writer.put(key)
                writer.answer()
                self.expect(expected)

        # This reads the heartbeats that have come during the turns of the others.
        self.rest(0.2)
        writer = cluster.link()
        with writer.socket:
            return cost(cluster, work, idle) / len(keys)

    def idle(self, cluster: Cluster) -> float:
        """The CPU seconds per second without changes. It spans one heartbeat of NATS."""
        return cost(cluster, lambda: self.rest(5)) / 5


def keys(clusters: list[Cluster], rounds: int, count: int) -> Iterator[Row]:
    """One server with many keys, which were set in no order."""
    order = random.Random(count).sample(range(count), count)
    empty = {it: it.memory() for it in clusters}

    def per_key(cluster: Cluster) -> float:
        return (cluster.memory() - empty[cluster]) / count

    def requests(method: str, cluster: Cluster) -> float:
        sample = [key_of(it) for it in random.sample(order, min(count, REQUESTS))]
        cluster.warm()
        with ExitStack() as stack:
            links, request = cluster.links(stack, IN_FLIGHT), getattr(cluster.link_type, method)
            return cost(cluster, lambda: drive(links, request, sample)) / len(sample) * 1e6

    def first_values(cluster: Cluster) -> float:
        with Watchers() as watcher:
            before = cluster.cpu()
            watcher.open(cluster, [ALL])
            watcher.expect(count)
            return (cluster.cpu() - before) / count * 1e6

    def restart(cluster: Cluster) -> float:
        cluster.warm()
        cluster.restart()
        cluster.wait_for(key_of(order[-1]))
        return cluster.cpu()

    for cluster in clusters:
        cluster.load(map(key_of, order))
    time.sleep(1)
    yield "memory per key, B", in_turns(clusters, 1, per_key)
    yield "a put, µs", in_turns(clusters, rounds, partial(requests, "put"))
    yield "a get, µs", in_turns(clusters, rounds, partial(requests, "get"))
    ours = [it for it in clusters if isinstance(it, Gossiperd)]
    yield "peak memory while running, MB", [[it.memory("VmHWM") / 1e6] for it in ours]
    yield "a restart, s", in_turns(clusters, rounds, restart)
    yield "memory per key after that, B", in_turns(clusters, 1, per_key)
    yield "peak memory of that restart, MB", [[it.memory("VmHWM") / 1e6] for it in ours]
    if count <= LOADED_MAX:
        yield "a watch's first values, µs per key", in_turns(clusters, rounds, first_values)
    joined = [it.memory("VmHWM", it.join(key_of(order[-1]))) for it in ours]
    yield "peak memory of a new node, MB", [[it / 1e6] for it in joined]


def same_keys(clusters: list[Cluster], rounds: int, count: int) -> Iterator[Row]:
    """Many watchers of the same 200 keys, at the first of three servers."""
    names = [key_of(it) for it in range(200)]
    with ExitStack() as stack:
        watchers = {it: stack.enter_context(Watchers()) for it in clusters}

        def load(cluster: Cluster) -> float:
            # The memory that the many connections of `load` free would hide that of the watchers.
            drive(cluster.links(stack, 1), cluster.link_type.put, names)
            empty = cluster.memory()
            watchers[cluster].open(cluster, [ALL] * count)
            watchers[cluster].expect(count * len(names))
            return (cluster.memory() - empty) / count / 1e3

        def change(cluster: Cluster) -> float:
            return watchers[cluster].change(cluster, names[:10], count, idle[cluster]) * 1e3

        def fail_over(cluster: Cluster) -> float:
            [writer] = cluster.links(stack, 1)
            position = next(iter(watchers[cluster].links.values())).position(writer)
            watchers[cluster].close()
            writer.put(missed := key_of(len(names)))
            writer.answer()
            cluster.wait_for(missed, cluster.size - 1)
            with Watchers() as resumed:
                resumed.open(cluster, [ALL] * count, position)
                resumed.expect(count)
                return resumed.received / count

        yield "memory per watcher, kB", in_turns(clusters, 1, load)
        idle = {it: watchers[it].idle(it) for it in clusters}
        yield "no changes, ms per s", [[idle[it] * 1e3] for it in clusters]
        yield "a change that all get, ms", in_turns(clusters, rounds, change)
        yield "resuming after one missed change, B per watcher", in_turns(clusters, 1, fail_over)


def other_keys(clusters: list[Cluster], rounds: int, count: int) -> Iterator[Row]:
    """Many watchers, each of its own keys. Frequent heartbeats would hide the cost of a change."""
    with ExitStack() as stack:
        watchers = {it: stack.enter_context(Watchers(heartbeat=15)) for it in clusters}
        for cluster in clusters:
            watchers[cluster].open(cluster, map(prefix_of, range(count)))

        def change(cluster: Cluster) -> float:
            names = [key_of(100 * random.randrange(count)) for _ in range(100)]
            return watchers[cluster].change(cluster, names, 1) * 1e3

        yield "a change that one gets, ms", in_turns(clusters, rounds, change)


def renewals(clusters: list[Cluster], rounds: int, count: int) -> Iterator[Row]:
    """One watcher of held keys. Its heartbeats count, too."""

    def renew(cluster: Cluster) -> float:
        with Watchers() as watcher:
            [writer] = cluster.links(watcher, 1)
            for number in range(count):
                writer.hold(key_of(number), number)
            watcher.open(cluster, [ALL])
            watcher.expect(count)
            watcher.rest(0.2)
            before = watcher.received
            drive([writer], lambda link, it: link.renew(key_of(it), it), [*range(count)] * 10, 10)
            watcher.rest(0.5)
            return (watcher.received - before) / (10 * count)

    yield "a renewal, B per watcher", in_turns(clusters, 1, renew)


def publishing(clusters: list[Cluster], rounds: int, count: int) -> Iterator[Row]:
    """Three daemons. A turn ends when all have stored the last message."""
    rates: dict[Cluster, list[float]] = {}

    def post(link: Link, payload: bytes, query: bytes = b"") -> None:
        assert isinstance(link, Http)
        link.request(b"POST /v1/topics/m/messages" + query, payload)

    def turn(size: int, in_flight: int, messages: int, cluster: Cluster) -> float:
        def work() -> None:
            drive(links, post, [b"x" * size] * messages)
            post(links[0], b"", b"?reach=3&timeout=60s")
            links[0].answer()

        with ExitStack() as stack:
            links, start = cluster.links(stack, in_flight), time.monotonic()
            spent = cost(cluster, work)
        rates.setdefault(cluster, []).append(messages / (time.monotonic() - start))
        return spent / messages * 1e6

    for size, in_flight, messages in (
        (100, 1, count // 16),
        (100, 256, count),
        (10_000, 256, count // 8),
    ):
        label, measure = (
            f"{size:,} B, {in_flight} in flight",
            partial(turn, size, in_flight, messages),
        )
        in_turns(clusters, 1, measure)
        rates.clear()
        yield f"{label}, µs", in_turns(clusters, 3 * rounds, measure)
        yield f"{label}, per second of wall time", [rates[it] for it in clusters]
