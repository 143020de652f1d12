"""Stands in for the parts of `_thread` that need the system's threads.

CPython switches threads only at calls and at the ends of loops, so the lines in between are atomic.
"""

import _thread
from collections.abc import Callable
from itertools import count
from time import monotonic
from typing import Any

from .kernel import park, spawn, unpark

MAIN = 1
# The shortest sleep, as on Linux. So even `sleep(0)` lets the other threads run.
SLEEP_MIN = 5e-5

own = _thread._local()
own.ident = MAIN


class Lock:
    """The thread that has waited longest is next. Otherwise, one thread could starve all others."""

    def __init__(self) -> None:
        self._is_locked = False
        self._waiters: list[int] = []

    def locked(self) -> bool:
        return self._is_locked

    # The bootstrap looks for its own `acquire` among the names in a stack.
    def _take(self, blocking: bool = True, timeout: float = -1) -> bool:
        if not (self._is_locked or self._waiters):
            self._is_locked = True
            return True
        if not blocking:
            return False
        end = None if timeout < 0 else monotonic() + timeout
        self._waiters.append(own.ident)
        while self._is_locked or self._waiters[0] != own.ident:
            left = None if end is None else end - monotonic()
            if left is not None and left <= 0:
                self._waiters.remove(own.ident)
                if self._waiters:
                    unpark(self._waiters[0])
                return False
            park(left)
        self._is_locked = True
        del self._waiters[0]
        return True

    def release(self, *_: object) -> None:
        if not self._is_locked:
            raise RuntimeError("release unlocked lock")
        self._is_locked = False
        if self._waiters:
            unpark(self._waiters[0])

    acquire = __enter__ = _take
    __exit__ = release
    _at_fork_reinit = __init__


class Handle:
    """A thread, as `threading` sees it."""

    def __init__(self, ident: int = 0) -> None:
        self.ident = ident
        self._running = Lock()
        self._running.acquire()

    def is_done(self) -> bool:
        return not self._running.locked()

    def join(self, timeout: float | None = None) -> None:
        if self._running.acquire(timeout=-1 if timeout is None else timeout):
            self._running.release()

    def _set_done(self) -> None:
        awaited.discard(self)
        self._running.release()


idents = count(MAIN + 1)
starting: dict[int, tuple[Callable[[], object], Handle]] = {}
# The threads that are no daemons.
awaited: set[Handle] = set()


def start(run: Callable[[], object], handle: Handle | None = None, daemon: bool = True) -> Handle:
    handle = handle or Handle()
    handle.ident = next(idents)
    starting[handle.ident] = run, handle
    if not daemon:
        awaited.add(handle)
    spawn(handle.ident)
    return handle


def start_new_thread(function: Any, args: Any, kwargs: Any = None) -> int:
    return start(lambda: function(*args, **kwargs or {})).ident


def enter(ident: int) -> None:
    own.ident = ident
    run, handle = starting.pop(ident)
    try:
        run()
    except SystemExit:
        pass
    finally:
        handle._set_done()


def shut_down() -> None:
    while awaited:
        awaited.pop().join()


def sleep(seconds: float) -> None:
    if seconds < 0:
        raise ValueError("sleep length must be non-negative")
    Handle().join(max(seconds, SLEEP_MIN))


def install() -> None:
    vars(_thread).update(
        LockType=Lock,
        allocate_lock=Lock,
        get_ident=lambda: own.ident,
        get_native_id=lambda: own.ident,
        start_joinable_thread=start,
        start_new_thread=start_new_thread,
        _ThreadHandle=Handle,
        _get_main_thread_ident=lambda: MAIN,
        _make_thread_handle=Handle,
        _shutdown=shut_down,
    )
    import queue
    import threading

    # The classes in C take all threads for one, so their twins in Python replace them.
    simple: Any = vars(queue)["_PySimpleQueue"]
    real_get = simple.get

    def get(self: Any, block: bool = True, timeout: float | None = None) -> Any:
        return real_get(self, block, timeout if block else None)

    simple.get = get
    vars(queue).update(SimpleQueue=simple)
    vars(threading).update(_CRLock=None)
