"""What both systems share: three servers, a writer and a watcher at each, and their records."""

import asyncio
import itertools
import math
import os
import subprocess
import time
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Coroutine, Iterable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from network import NODES, Network

# Each of these is a topic of gossiperd, and a bucket of NATS.
FLAGS, BULK = "flags", "bulk"
FLAG_SIZE = 100
# This node is gossiperd's hub, and the leader of NATS's bucket of flags.
LEADER = 0
# This node writes the bulk data.
BULK_WRITER = 1
# After this many seconds, a cluster has failed to start, and a change counts as undelivered.
PATIENCE = 60
# The seconds before a client repeats a request that was refused.
RETRY_PAUSE = 0.1


class RefusedError(OSError):
    """A server has answered with an error."""


@dataclass
class Change:
    writer: int
    written: float
    arrivals: dict[int, float] = field(default_factory=dict)
    """When each node's watcher first had the change."""

    def reached(self, nodes: Iterable[int] = NODES) -> float:
        """When the last of these nodes, other than the writer, had the change."""
        return max(self.arrivals.get(node, math.inf) for node in nodes if node != self.writer)

    def delay(self, nodes: Iterable[int] = NODES) -> float:
        return self.reached(nodes) - self.written


async def retry(attempt: Callable[[], Awaitable[object]]) -> None:
    """Repeats a request until a server accepts it."""
    while True:
        try:
            await attempt()
        except OSError:
            await asyncio.sleep(RETRY_PAUSE)
        else:
            return


class Cluster(ABC):
    """Its servers and tasks end with this process, which is the first of a PID namespace."""

    def __init__(self, program: str, folder: Path, network: Network) -> None:
        self.program, self.folder, self.network = program, folder, network
        self.processes: dict[int, subprocess.Popen[bytes]] = {}
        self.changes: dict[str, Change] = {}
        self.tasks: list[asyncio.Task[None]] = []
        self.numbers = itertools.count()

    @abstractmethod
    async def begin(self) -> None:
        """Starts the servers, and returns once each node's watchers are open."""

    @abstractmethod
    async def put(self, node: int, topic: str, key: str, value: bytes) -> None:
        """Makes one attempt to write a key."""

    def start(self, node: int, flags: str) -> None:
        with open(self.folder / f"n{node}.log", "ab") as log, self.network.inside(node):
            command = [self.program, *flags.split()]
            self.processes[node] = subprocess.Popen(
                command, cwd=self.folder, stdout=log, stderr=log
            )

    def spawn(self, work: Coroutine[Any, Any, None]) -> None:
        self.tasks.append(asyncio.create_task(work))

    def check_clients(self) -> None:
        """Raises the error of a client that has failed, which must not pass for a slow server."""
        for task in self.tasks:
            if task.done():
                task.result()

    def write(self, node: int, topic: str = FLAGS, size: int = FLAG_SIZE) -> Change:
        """Writes a new key in the background, so a slow answer doesn't hold back later writes."""
        key, value = f"key{next(self.numbers)}", os.urandom(size)
        self.changes[key] = Change(node, time.monotonic())
        self.spawn(retry(lambda: self.put(node, topic, key, value)))
        return self.changes[key]

    def record(self, node: int, key: str) -> None:
        self.changes[key].arrivals.setdefault(node, time.monotonic())
