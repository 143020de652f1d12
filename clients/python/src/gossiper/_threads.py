"""Threads of the operating system, whether gevent patches the process before or after."""

import asyncio
import os
import selectors
import socket
import sys
import threading
from collections.abc import Callable
from contextlib import suppress
from typing import Any, TypeVar

from . import _clock
from ._forks import Step, StepSelector

T = TypeVar("T")


def is_gevent() -> bool:
    # Another thread may still be importing the module.
    is_patched = getattr(sys.modules.get("gevent.monkey"), "is_module_patched", None)
    return is_patched is not None and any(map(is_patched, ["socket", "threading"]))


def expects_gevent() -> bool:
    """gunicorn imports gevent first, and patches each worker only after the fork."""
    return is_gevent() or ("gevent.monkey" in sys.modules and hasattr(os, "fork"))


def start_thread(work: Callable[[], None]) -> None:
    if expects_gevent():
        from . import _gevent

        _gevent.start_thread(work)
    else:
        threading.Thread(target=work, name="gossiper", daemon=True).start()


def new_event_loop() -> asyncio.AbstractEventLoop:
    if not expects_gevent():
        return EventLoop()
    step = Step()
    step.begin()
    try:
        from . import _gevent

        return _gevent.EventLoop()
    finally:
        step.end()


class _Selector(StepSelector, selectors.DefaultSelector):
    pass


class EventLoop(asyncio.SelectorEventLoop):
    """The loop of a client's thread in a process without gevent."""

    def __init__(self) -> None:
        super().__init__(_Selector())

    def time(self) -> float:
        return _clock.now()

    async def getaddrinfo(self, *args: Any, **kwargs: Any) -> Any:
        """The default uses an executor, which refuses work once the main thread has ended."""
        return await in_thread(lambda: socket.getaddrinfo(*args, **kwargs))


async def in_thread(work: Callable[[], T]) -> T:
    """Like `asyncio.to_thread`, whose executor fails under gevent and while the program exits."""
    loop, done = asyncio.get_running_loop(), asyncio.Event()
    results: list[T] = []
    errors: list[Exception] = []

    def run() -> None:
        try:
            results.append(work())
        except Exception as error:
            errors.append(error)
        with suppress(RuntimeError):  # The loop has closed meanwhile.
            loop.call_soon_threadsafe(done.set)

    try:
        start_thread(run)
    except RuntimeError:  # Python 3.12 starts no threads while it exits.
        run()
    await done.wait()
    if errors:
        raise errors[0]
    return results[0]
