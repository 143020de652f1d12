"""Time and randomness.

The replacements are bound methods. Like the built-in functions that they replace, and unlike plain
functions, they get no further `self` if a program stores them in a class.
"""

from __future__ import annotations

import os
import queue
import random
import sys
import threading
import time
from time import asctime, ctime, gmtime, localtime, strftime, struct_time
from typing import Any

from .scheduler import SCHEDULER, Waiter, hide_modules, mix, patch

# Programs write `last = 0` for "long ago", so the monotonic clock starts at one day.
UPTIME = 86_400 * 10**9
# The wall clocks of nodes differ by up to this much, because programs use readings as ids.
SKEW = 1_000_000


class Time:
    """The functions of the module `time`. `epoch` is the wall clock at the host's time 0."""

    epoch = 0

    def time_ns(self) -> int:
        return self.epoch + SCHEDULER.read_clock()

    def time(self) -> float:
        return (self.epoch + SCHEDULER.read_clock()) / 1e9

    def monotonic_ns(self) -> int:
        return UPTIME + SCHEDULER.read_clock()

    def monotonic(self) -> float:
        return (UPTIME + SCHEDULER.read_clock()) / 1e9

    perf_counter, perf_counter_ns = monotonic, monotonic_ns

    def clock_gettime_ns(self, clock: int) -> int:
        return self.time_ns() if clock == time.CLOCK_REALTIME else self.monotonic_ns()

    def clock_gettime(self, clock: int) -> float:
        return self.clock_gettime_ns(clock) / 1e9

    def sleep(self, seconds: float) -> None:
        if seconds < 0:
            raise ValueError("sleep length must be non-negative")
        SCHEDULER.wait(Waiter(), seconds)

    def gmtime(self, seconds: float | None = None) -> struct_time:
        return gmtime(self.time() if seconds is None else seconds)

    def localtime(self, seconds: float | None = None) -> struct_time:
        return localtime(self.time() if seconds is None else seconds)

    def ctime(self, seconds: float | None = None) -> str:
        return ctime(self.time() if seconds is None else seconds)

    def asctime(self, moment: struct_time | None = None) -> str:
        return asctime(moment or self.localtime())

    def strftime(self, form: str, moment: struct_time | None = None) -> str:
        return strftime(form, moment or self.localtime())


class Entropy(random.Random):
    """Stands in for the system's randomness."""

    def urandom(self, size: int, flags: int = 0) -> bytes:
        return self.randbytes(size)


TIME, ENTROPY = Time(), Entropy(0)
real_seed = random.Random.seed


def seed(generator: random.Random, a: Any = None, version: int = 2) -> None:
    real_seed(generator, ENTROPY.getrandbits(128) if a is None else a, version)


def install() -> None:
    patch(time, **{name: getattr(TIME, name) for name in vars(Time) if name[0] != "_"})
    patch(threading, _time=TIME.monotonic)
    patch(queue, time=TIME.monotonic)
    # These C modules read the system's clock, or need one that does.
    hide_modules("_datetime", "_zoneinfo", "_uuid")
    for name in ("datetime", "uuid", "sched"):
        sys.modules.pop(name, None)
    patch(os, urandom=ENTROPY.urandom, getrandom=ENTROPY.urandom)
    patch(random.Random, seed=seed)
    patch(random, _urandom=ENTROPY.urandom, seed=vars(random)["_inst"].seed)


def begin(node_seed: int, epoch: int) -> None:
    ENTROPY.seed(node_seed)
    TIME.epoch = epoch + mix(node_seed) % SKEW
    random.seed()
    patch(sys.modules.get("logging"), _startTime=epoch if LOGS_NANOSECONDS else epoch / 1e9)


# `logging` is imported before the node starts, and counts `relativeCreated` from then.
LOGS_NANOSECONDS = sys.version_info >= (3, 13)
