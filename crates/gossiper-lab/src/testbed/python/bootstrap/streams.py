"""Stdin, the ways to wait for it, and the switches between threads at stdout.

Python's own buffers stay in place, and stdout is the real pipe. So a missing flush has the same
effect as in real time, and a line can hide from `select` in the buffer of stdin.
"""

from __future__ import annotations

import builtins
import errno
import io
import os
import random
import select
import selectors
import sys
from collections.abc import Iterable
from typing import Any

from .scheduler import SCHEDULER, Waiter, patch
from .threads import LIVES

# With --races, a thread stalls at this share of its writes, for up to this many seconds. CPython
# lets another thread keep the interpreter for that long.
STALL_SHARE = 0.1
STALL_MAX = 0.005

real_read, real_select, real_print = os.read, select.select, print
is_blocking = getattr(os, "get_blocking", lambda _: True)


def take_input(size: int) -> bytearray | None:
    """Reads as from a pipe. Returns None if there is no input, and stdin is non-blocking."""
    while not (SCHEDULER.input or SCHEDULER.is_input_closed):
        if not is_blocking(0):
            SCHEDULER.count_poll()
            return None
        SCHEDULER.wait_for_input()
    taken = SCHEDULER.input[:size]
    del SCHEDULER.input[:size]
    if not taken:
        SCHEDULER.count_poll()
    return taken


class Stdin(io.RawIOBase):
    name, mode = "<stdin>", "rb"

    def readable(self) -> bool:
        return True

    def fileno(self) -> int:
        return 0

    def readinto(self, buffer: Any) -> int | None:
        taken = take_input(len(buffer))
        if taken is None:
            return None
        buffer[: len(taken)] = taken
        return len(taken)


def read(descriptor: int, size: int) -> bytes:
    taken = take_input(size) if descriptor == 0 else real_read(descriptor, size)
    if taken is None:
        raise BlockingIOError(errno.EAGAIN, os.strerror(errno.EAGAIN))
    return bytes(taken)


def wait_for_files(
    reads: Iterable[Any], writes: Iterable[Any], errors: Iterable[Any], timeout: float | None = None
) -> tuple[list[Any], list[Any], list[Any]]:
    """`select.select`. Only this node's threads write to files other than stdin, such as the socket
    that wakes an event loop, so it is enough to poll those when no thread is ready."""
    if timeout is not None and timeout < 0:
        raise ValueError("timeout must be non-negative")
    reads, writes, errors = list(reads), list(writes), list(errors)
    stdin = [file for file in reads if (file if isinstance(file, int) else file.fileno()) == 0]
    others = [file for file in reads if file not in stdin]

    def poll() -> tuple[list[Any], list[Any], list[Any]]:
        ready = real_select(others, writes, errors, 0) if others or writes else ([], [], [])
        if len(ready[1]) < len(writes):
            SCHEDULER.escape("waits until it can write to a full pipe")
        return (stdin + ready[0] if SCHEDULER.has_input() else ready[0]), ready[1], ready[2]

    def is_ready() -> bool:
        try:
            return any(poll())
        except (OSError, ValueError):
            return True  # The error belongs to the waiting thread.

    SCHEDULER.count_poll()
    while not any(ready := poll()) and SCHEDULER.wait_until(is_ready, timeout):
        pass
    return ready


class Races:
    """Stalls threads after their writes, by the seed."""

    def __init__(self, seed: int) -> None:
        self.chance = random.Random(f"races {seed}")

    def stall(self) -> None:
        if len(LIVES) > 1 and self.chance.random() < STALL_SHARE:
            SCHEDULER.wait(Waiter(), self.chance.uniform(0, STALL_MAX))

    def print(self, *values: object, file: Any = None, **options: Any) -> None:
        # CPython doesn't switch between a short text and its line break, so neither may a stall.
        file = sys.stdout if file is None else file
        real_print(*values, file=file.stream if isinstance(file, Stalling) else file, **options)
        self.stall()


class Stalling:
    """An output stream at which threads stall."""

    def __init__(self, stream: Any, races: Races) -> None:
        self.stream, self.races = stream, races

    def __getattr__(self, name: str) -> Any:
        found = getattr(self.stream, name)
        return Stalling(found, self.races) if name == "buffer" else found

    def write(self, text: Any) -> Any:
        written = self.stream.write(text)
        self.races.stall()
        return written

    def flush(self) -> None:
        self.stream.flush()
        self.races.stall()


def install() -> None:
    stdin = io.TextIOWrapper(io.BufferedReader(Stdin()), sys.stdin.encoding, sys.stdin.errors, "\n")
    vars(stdin)["mode"] = "r"
    patch(sys, stdin=stdin, __stdin__=stdin)
    patch(os, read=read)
    patch(select, select=wait_for_files)
    patch(selectors.SelectSelector, _select=staticmethod(wait_for_files))
    kinds = ("Default", "Poll", "Epoll", "Devpoll", "Kqueue")
    patch(selectors, **{f"{kind}Selector": selectors.SelectSelector for kind in kinds})


def provoke_races(seed: int) -> None:
    races = Races(seed)
    patch(sys, stdout=Stalling(sys.stdout, races), stderr=Stalling(sys.stderr, races))
    patch(builtins, print=races.print)
