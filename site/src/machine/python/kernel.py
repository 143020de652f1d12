"""Calls into the worker. `stream-calls.js` takes operations on these descriptors as calls."""

from os import _exit, lseek, pread, write
from typing import NoReturn

PARK, UNPARK, SPAWN, GETPID, CPU_TIME, REFUSE = range(1000, 1006)


def park(seconds: float | None) -> None:
    """Suspends the thread until `unpark`, or for this long. It may also return earlier."""
    pread(PARK, 1, 0 if seconds is None else int(seconds * 1e6) + 1)


def unpark(thread: int) -> None:
    lseek(UNPARK, thread, 0)


def spawn(thread: int) -> None:
    """Lets a new thread call `threads.enter`."""
    lseek(SPAWN, thread, 0)


def getpid() -> int:
    return lseek(GETPID, 0, 0)


def process_time_ns() -> int:
    return lseek(CPU_TIME, 0, 0)


def refuse(reason: str) -> NoReturn:
    """Ends the whole check without a verdict. The reason follows "it"."""
    write(REFUSE, f"it {reason}\0".encode())
    _exit(1)
