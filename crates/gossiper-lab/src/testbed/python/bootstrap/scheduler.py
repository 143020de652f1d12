"""The clock of one node, the order of its threads, and its side of the protocol with the host.

Threads are real, but only one of them runs. When that thread has to wait, it wakes the next thread
that is ready. If no thread is ready, it reports to the host, and reads the host's next turn.
`turns.rs` describes both messages. A turn may bring later lines too, and let the node run ahead.
"""

from __future__ import annotations

import os
import sys
from _thread import allocate_lock
from collections import deque
from collections.abc import Callable
from heapq import heappop, heappush
from select import select
from typing import NoReturn

# All times are in nanoseconds.
# Two readings of the clock differ, because programs use them as ids, and divide by differences.
READING = 1_000
# The first reading of a turn is up to this much later. Otherwise, all readings would lie on a grid,
# and a reading plus a delay would often equal another, which breaks a heap of deadlines.
JITTER = 50_000
# Output has the time of its turn, so the readings of one turn may add only this much to the clock.
LEAD_MAX = 1_000_000
# A line of input takes time. Otherwise, a value that circles without latency would stop the clock.
LINE = 50_000
# Timers fire at multiples of this time, so that timers that are close share a turn.
TIMER_GRID = 100_000
# After so many shorter waits without input, each takes this long. Otherwise, a loop that polls with
# them would be slower than in real time.
SHORT_WAITS_MAX = 200
WAIT_MIN = 1_000_000
# After so many polls, or 5 ms, a thread that doesn't wait lets the others run, as in CPython.
POLLS_ALONE = 5_000
# A program that polls this often in one turn is in a busy loop.
POLLS_MAX = 200_000
NEVER = 2**64 - 1

write, real_exit = os.write, os._exit


def mix(*numbers: int) -> int:
    """The hash of a tuple of natural numbers on 64 bits, also in a browser's CPython, which has 32.

    Saved failures replay only with these values.
    """
    return hash(numbers) if sys.hash_info.width == 64 else wide_hash(numbers)


def wide_hash(numbers: tuple[int, ...]) -> int:
    """CPython's variant of xxHash, from `tupleobject.c`."""
    prime_1, prime_2, prime_5 = 11400714785074694791, 14029467366897019727, 2870177450012600261
    mask, mixed = 2**64 - 1, prime_5
    for number in numbers:
        mixed = (mixed + number % (2**61 - 1) * prime_2) & mask
        mixed = ((mixed << 31 | mixed >> 33) * prime_1) & mask
    return ((mixed + (len(numbers) ^ prime_5 ^ 3527539) + 2**63) & mask) - 2**63


class Waiter:
    """One wait of one thread. The thread goes on when another thread releases `gate`."""

    __slots__ = ("gate", "is_over", "is_timed_out")

    def __init__(self) -> None:
        self.gate = allocate_lock()
        self.gate.acquire()
        self.is_over = False
        self.is_timed_out = False


class Scheduler:
    """Only the running thread calls the scheduler, so its state needs no lock."""

    def __init__(self) -> None:
        # The node's clock. It is ahead of the host's clock by the work of the current turn.
        self.now = 0
        self.host_now = 0
        self.work = 0
        self.polls = 0
        self.short_waits = 0
        self.seed = 0
        self.input = bytearray()
        self.is_input_closed = False
        self.ready: deque[Waiter] = deque()
        self.timers: list[tuple[int, int, Waiter]] = []
        self.timers_set = 0
        self.conditions: dict[Waiter, Callable[[], object]] = {}
        # The host's lines with their times, and the time before which it sends no others.
        self.lines: deque[tuple[int, bytes]] = deque()
        self.horizon = 0
        self.is_ahead = False
        self.marks, self.reports = 1, 2

    def connect(self) -> list[int]:
        """Takes stdin for the host's turns. Returns the numbers in the host's first line."""
        self.turns = os.fdopen(os.dup(0), "rb")
        self.marks, self.reports = os.dup(1), os.dup(2)
        # The program still finds a pipe, as asyncio demands, but can't read a turn from it.
        silent, _ = os.pipe()
        os.dup2(silent, 0)
        os.close(silent)
        settings = [int(word) for word in self.turns.readline().split()]
        self.seed = settings[0]
        self.take_turn()
        return settings

    def escape(self, reason: str, busy_at: str | None = None) -> NoReturn:
        """Ends a node that does what virtual time can't control. The reason follows "it".

        A node that never waits gives the first line of its loop as `busy_at`, in JSON.
        """
        report = f"escape {reason}" if busy_at is None else f"busy {reason}\t{busy_at}"
        write(self.reports, f"\0gossiper:{report}\n".encode(errors="replace"))
        real_exit(1)

    def read_clock(self) -> int:
        self.count_poll()
        if self.now == self.host_now:
            self.now += mix(self.seed, self.now) % JITTER
        self.now += READING
        if self.now > self.host_now + LEAD_MAX:
            self.await_host()
            self.now += READING  # Another thread may have had the last reading.
        return self.now

    def await_host(self) -> None:
        """Ends the turn, so that the host's clock catches up."""
        polls, work, self.work = self.polls, self.work, 0
        self.idle(0)
        self.polls, self.work = polls, self.work + work
        if polls > POLLS_ALONE:
            self.wait_until(lambda: True)

    def count_poll(self) -> None:
        self.polls += 1
        if self.polls > POLLS_MAX:
            self.escape("polls in a busy loop, without sleeping", busy_at="null")

    def wake(self, waiter: Waiter) -> None:
        if not waiter.is_over:
            waiter.is_over = True
            self.ready.append(waiter)

    def wait(self, waiter: Waiter, seconds: float | None = None) -> bool:
        """Lets other threads run until the waiter is woken. Returns False after a timeout."""
        if seconds is not None and seconds <= 0:
            self.count_poll()
            waiter.is_timed_out = True
            self.wake(waiter)
        elif seconds is not None:
            span = int(seconds * 1e9)
            self.short_waits += span < WAIT_MIN
            due = self.now + (max(span, WAIT_MIN) if self.short_waits > SHORT_WAITS_MAX else span)
            due += TIMER_GRID - due % TIMER_GRID
            self.timers_set += 1
            heappush(self.timers, (min(due, NEVER), self.timers_set, waiter))
        self.pass_on()
        waiter.gate.acquire()
        return not waiter.is_timed_out

    def wait_until(self, condition: Callable[[], object], seconds: float | None = None) -> bool:
        """Waits for a condition, which is tested whenever no thread is ready."""
        waiter = Waiter()
        self.conditions[waiter] = condition
        try:
            return self.wait(waiter, seconds)
        finally:
            del self.conditions[waiter]

    def has_input(self) -> bool:
        return bool(self.input) or self.is_input_closed

    def wait_for_input(self) -> None:
        """Like `wait_until(has_input)`, but no thread is woken if no other thread can run."""
        while not (self.input or self.ready or self.conditions or self.is_input_closed):
            self.idle(self.next_timer() if self.timers else NEVER)
        if self.ready or self.conditions:
            self.wait_until(self.has_input)

    def pass_on(self) -> None:
        """Lets the next thread run. The calling thread must wait or end afterwards."""
        while not self.ready:
            for waiter, condition in self.conditions.items():
                if condition():
                    self.wake(waiter)
            if not self.ready:
                self.idle(self.next_timer())
        self.ready.popleft().gate.release()

    def next_timer(self) -> int:
        timers = self.timers
        while timers and timers[0][2].is_over:
            heappop(timers)
        return timers[0][0] if timers else NEVER

    def idle(self, due: int) -> None:
        """Lets time pass until the next line, or at most until `due`."""
        # This runs for every line, and a comparison is five times as fast as `min` and `max`.
        self.now = now = self.now + self.work
        if self.lines and self.lines[0][0] < due:
            due = self.lines[0][0]
        if now < due:
            now = due
        if now < self.horizon:
            self.mark(now)
            if not self.is_ahead:
                self.is_ahead = True
                write(self.reports, b"\0gossiper:ahead\n")
            self.begin(now)
        else:
            write(self.reports, b"\0gossiper:idle %d %d %d\n" % (self.now, due, self.polls))
            self.take_turn()

    def mark(self, now: int) -> None:
        """Tells the host the time of the output that follows."""
        try:
            write(self.marks, b"\0gossiper:at %d\n" % now)
        except BlockingIOError:  # asyncio has made stdout non-blocking, and the pipe is full.
            select([], [self.marks], [])
            self.mark(now)

    def take_turn(self) -> None:
        head = self.turns.readline()
        if not head:
            real_exit(1)  # The host has ended.
        numbers = map(int, head.split())
        self.horizon, self.is_input_closed = next(numbers), bool(next(numbers))
        batches = [(at, self.turns.read(next(numbers))) for at in numbers]
        self.lines += batches
        self.is_ahead = False
        self.begin(batches[0][0])

    def begin(self, now: int) -> None:
        """Moves the clock, and lets the lines and the timers that are due take effect."""
        self.now = self.host_now = now if now > self.now else self.now
        self.work = self.polls = 0
        lines = self.lines
        while lines and lines[0][0] <= now:
            batch = lines.popleft()[1]
            self.input += batch
            if batch:
                self.short_waits = 0
            self.work += LINE * batch.count(b"\n")
        timers = self.timers
        while timers and timers[0][0] <= now:
            waiter = heappop(timers)[2]
            if not waiter.is_over:
                waiter.is_timed_out = True
                self.wake(waiter)


SCHEDULER = Scheduler()


def patch(owner: object, **attributes: object) -> None:
    """Sets those of the attributes that this version of Python has on this system."""
    for name, value in attributes.items():
        if hasattr(owner, name):
            setattr(owner, name, value)


def hide_modules(*names: str) -> None:
    """Hides C modules, so that the standard library falls back on its Python code."""
    for name in names:
        sys.modules[name] = None  # type: ignore[assignment]
