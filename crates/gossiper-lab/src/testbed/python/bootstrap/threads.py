"""Threads and locks that wait in the scheduler.

The standard library builds conditions, events, semaphores, queues, timers, and futures from these.
"""

from __future__ import annotations

import queue
import sys
import threading
from collections import deque
from collections.abc import Iterable
from itertools import count
from threading import Thread, get_ident
from typing import Any

from . import sites, waits
from .scheduler import SCHEDULER, Waiter, patch


class Lock:
    """A `threading.Lock`. The thread that has waited longest gets it next.

    CPython's locks aren't that fair: a thread that sleeps with a lock, and takes it again at once,
    can keep the others out for minutes. So the host hears of each wait for a sleeping holder.
    """

    is_observed = False
    # The thread that has last taken the lock, and the site at which an observed program did that.
    holder = 0
    taken_at: int | None = None

    def __init__(self) -> None:
        self._at_fork_reinit()

    def _at_fork_reinit(self) -> None:
        self._is_locked = False
        self._waiters: deque[Waiter] = deque()

    def acquire(self, blocking: bool = True, timeout: float = -1) -> bool:
        if timeout != -1 and not blocking:
            raise ValueError("can't specify a timeout for a non-blocking call")
        if timeout != -1 and timeout < 0:
            raise ValueError("timeout value must be a non-negative number")
        if self._is_locked and not (blocking and self._await_release(timeout)):
            return False
        self._is_locked, self.holder = True, get_ident()
        if self.is_observed:
            self.taken_at = sites.innermost()
        return True

    def _await_release(self, timeout: float) -> bool:
        frame = self.holder not in (0, get_ident()) and sys._current_frames().get(self.holder)
        holder = waits.describe(frame) if frame else {}
        waiter = Waiter()
        self._waiters.append(waiter)
        if SCHEDULER.wait(waiter, None if timeout == -1 else timeout):
            if holder.get("state") == "sleeps" and holder["at"] and (site := sites.innermost()):
                sites.report(holdup={"sleeper": holder["at"], "waiter": site})
            return True
        if waiter in self._waiters:
            self._waiters.remove(waiter)
        return False

    def release(self, *_: object) -> None:
        if not self._is_locked:
            raise RuntimeError("release unlocked lock")
        self.holder = 0
        while self._waiters:
            waiter = self._waiters.popleft()
            if not waiter.is_over:
                SCHEDULER.wake(waiter)
                return
        self._is_locked = False

    def locked(self) -> bool:
        return self._is_locked

    __enter__ = acquire
    __exit__ = release


class Life:
    """A thread from its start to its end."""

    def __init__(self, thread: Thread) -> None:
        self.thread = thread
        self.first_turn = Waiter()
        self.running = Lock()
        self.running.acquire()
        self.running.holder = 0  # The starting thread keeps no request waiting.


# By the `id` of the thread, because a subclass of `Thread` may be unhashable. The oldest is first.
LIVES: dict[int, Life] = {}
real_start, real_join, real_bootstrap = Thread.start, Thread.join, vars(Thread)["_bootstrap"]


def start(thread: Thread) -> None:
    if not vars(thread).get("_initialized") or thread.ident is not None:
        return real_start(thread)  # It raises the usual error.
    life = LIVES[id(thread)] = Life(thread)
    SCHEDULER.wake(life.first_turn)
    try:
        real_start(thread)
    except RuntimeError:
        SCHEDULER.escape("starts more threads than the system allows")


def bootstrap(thread: Thread) -> None:
    LIVES[id(thread)].first_turn.gate.acquire()
    try:
        real_bootstrap(thread)
    finally:
        LIVES.pop(id(thread)).running.release()
        SCHEDULER.pass_on()


def join(thread: Thread, timeout: float | None = None) -> None:
    if thread.ident is None or thread is threading.current_thread():
        return real_join(thread)  # It raises the usual error.
    life = LIVES.get(id(thread))
    if life and life.running.acquire(timeout=-1 if timeout is None else max(timeout, 0)):
        life.running.release()


def is_alive(thread: Thread) -> bool:
    return id(thread) in LIVES


def shut_down() -> None:
    """Does what Python does after the main thread's last line: waits for the other threads."""
    patch(threading, _SHUTTING_DOWN=True)
    for call in reversed(vars(threading)["_threading_atexits"]):
        call()
    LIVES.pop(id(threading.main_thread())).running.release()
    while awaited := [life.thread for life in LIVES.values() if not life.thread.daemon]:
        join(awaited[0])


def install() -> None:
    main = threading.main_thread()
    LIVES[id(main)] = Life(main)
    patch(threading, Lock=Lock, _allocate_lock=Lock, _CRLock=None)
    patch(Thread, start=start, join=join, is_alive=is_alive, _bootstrap=bootstrap)
    simple: Any = vars(queue)["_PySimpleQueue"]
    real_get = simple.get

    def get(self: Any, block: bool = True, timeout: float | None = None) -> Any:
        """Like the C class, it ignores the timeout of a call that doesn't block."""
        return real_get(self, block, timeout if block else None)

    patch(simple, get=get)
    patch(queue, SimpleQueue=simple)


def order_futures() -> None:
    """Keeps the order of `as_completed` from following the addresses of its futures."""
    numbers = count()
    if futures := sys.modules.get("concurrent.futures"):
        patch(futures.Future, __hash__=lambda it: it.__dict__.setdefault("_number", next(numbers)))
    if asyncio := sys.modules.get("asyncio"):
        real = asyncio.as_completed

        def as_completed(fs: Iterable[Any], **options: Any) -> Any:
            return real([asyncio.ensure_future(it) for it in dict.fromkeys(fs)], **options)

        patch(asyncio, as_completed=as_completed)
