"""The cases. Each gets a new cluster, and returns a figure in seconds for each of its rows."""

import asyncio
import itertools
import math
import random
import statistics
import time
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from functools import partial

from cluster import BULK, BULK_WRITER, LEADER, PATIENCE, Change, Cluster
from network import NODES, ONE_WAY

FOLLOWERS = [node for node in NODES if node != LEADER]
# The seconds between two flags of a cluster. The writers take turns.
INTERVAL = 0.2
# At this rate, gossiperd sends no direct copies over a congested link.
BUSY_INTERVAL = 0.02
BULK_VALUES, BULK_SIZE = 5, 1_000_000
# 10 Mbit/s, in bytes per second.
SLOW_RATE = 10_000_000 / 8


async def write_flags(
    cluster: Cluster,
    writers: Sequence[int],
    seconds: float,
    is_over: Callable[[], bool] = lambda: False,
    interval: float = INTERVAL,
) -> list[Change]:
    start, changes = time.monotonic(), []
    for turn, writer in zip(range(round(seconds / interval)), itertools.cycle(writers)):
        # Without the jitter, all writes would have the same phase to the servers' timers.
        await asyncio.sleep(start + (turn + random.random() / 2) * interval - time.monotonic())
        if is_over():
            break
        changes.append(cluster.write(writer))
    return changes


def have_arrived(changes: list[Change], nodes: Sequence[int] = NODES) -> bool:
    return all(change.reached(nodes) < math.inf for change in changes)


async def delays(changes: list[Change], nodes: Sequence[int] = NODES) -> list[float]:
    """Waits for the changes, and sorts their delays. An undelivered change's delay is infinite."""
    end = time.monotonic() + PATIENCE
    while not have_arrived(changes, nodes) and time.monotonic() < end:
        await asyncio.sleep(0.1)
    return sorted(change.delay(nodes) for change in changes)


def p99(ordered: list[float]) -> float:
    return ordered[math.ceil(0.99 * len(ordered)) - 1]


async def warm_up(cluster: Cluster) -> None:
    """Lets each node measure its round trips, and checks that all watchers work."""
    if math.inf in await delays(await write_flags(cluster, NODES, 4)):
        raise TimeoutError("a healthy cluster hasn't delivered a change")


async def healthy(cluster: Cluster, _: float) -> list[float]:
    ordered = await delays(await write_flags(cluster, NODES, 60))
    return [statistics.median(ordered), p99(ordered)]


async def lossy(loss: float, cluster: Cluster, _: float) -> list[float]:
    cluster.network.loss = loss
    return [p99(await delays(await write_flags(cluster, NODES, 60)))]


def crash(cluster: Cluster) -> None:
    """The machine stays up, so its kernel closes the server's TCP connections."""
    cluster.processes[LEADER].kill()
    cluster.processes[LEADER].wait()


def silence(cluster: Cluster) -> None:
    cluster.network.isolated = LEADER


async def failure(fail: Callable[[Cluster], None], cluster: Cluster, phase: float) -> list[float]:
    asyncio.get_running_loop().call_later(1 + phase, fail, cluster)
    return [max(await delays(await write_flags(cluster, FOLLOWERS, 20), FOLLOWERS))]


async def busy(cluster: Cluster, phase: float) -> list[float]:
    """A busy cluster is healthy at first. Then its hub or leader goes silent."""
    before = await delays(await write_flags(cluster, NODES, 10, interval=BUSY_INTERVAL))
    asyncio.get_running_loop().call_later(3 + phase, silence, cluster)
    flags = await write_flags(cluster, FOLLOWERS, 8, interval=BUSY_INTERVAL)
    return [statistics.median(before), max(await delays(flags, FOLLOWERS))]


async def partition(cluster: Cluster, phase: float) -> list[float]:
    """A follower is cut off. The lengths vary, because recovery depends on timers that back off."""
    isolated = cluster.network.isolated = FOLLOWERS[-1]
    majority = [node for node in NODES if node != isolated]
    missed = await write_flags(cluster, majority, 20 + 20 * phase)
    cluster.network.isolated, healed = None, time.monotonic()
    await write_flags(cluster, majority, PATIENCE, lambda: have_arrived(missed))
    return [max(change.reached() for change in missed) - healed]


async def bulk(cluster: Cluster, _: float) -> list[float]:
    """All nodes write flags until the bulk data has arrived."""
    cluster.network.rate = SLOW_RATE
    values = [cluster.write(BULK_WRITER, BULK, BULK_SIZE) for _ in range(BULK_VALUES)]
    flags = await write_flags(cluster, NODES, PATIENCE, lambda: have_arrived(values))
    own = [flag for flag in flags if flag.writer == BULK_WRITER]
    others = [flag for flag in flags if flag.writer != BULK_WRITER]
    return [max(await delays(changes)) for changes in (own, others, values)]


@dataclass
class Case:
    measure: Callable[[Cluster, float], Awaitable[list[float]]]
    """Its second argument is the run's phase. The runs' phases are evenly spread from 0 to 1."""
    limits: dict[str, float]
    """The label of each row, and the least seconds that the network allows."""


CASES = {
    "healthy": Case(healthy, {"healthy network, median": ONE_WAY, "the same, p99": ONE_WAY}),
    # Redundant copies could hide a loss, so a loss doesn't raise the limit.
    "loss": Case(partial(lossy, 0.01), {"1% packet loss, p99": ONE_WAY}),
    "heavy-loss": Case(partial(lossy, 0.05), {"5% packet loss, p99": ONE_WAY}),
    "crash": Case(partial(failure, crash), {"the hub or leader crashes, worst": ONE_WAY}),
    "silence": Case(partial(failure, silence), {"the hub or leader goes silent, worst": ONE_WAY}),
    "busy": Case(
        busy,
        {
            "50 changes per second, median": ONE_WAY,
            "the same, while the hub or leader goes silent, worst": ONE_WAY,
        },
    ),
    "partition": Case(partition, {"catching up after a partition of 20 to 40 s": ONE_WAY}),
    "bulk": Case(
        bulk,
        {
            "beside 5 MB of bulk data from the same node, worst": ONE_WAY,
            "beside 5 MB of bulk data from another node, worst": ONE_WAY,
            # Each receiver needs one copy, and can pass it on while it arrives.
            "the bulk data itself": ONE_WAY + BULK_VALUES * BULK_SIZE / SLOW_RATE,
        },
    ),
}
