"""What the blocking client needs under gevent. Import this only if the program has imported it.

A patched `threading.Thread` is a greenlet. An event loop in it would be the running loop of all
other greenlets, too: Django would refuse queries, and a second loop couldn't start. The loop
therefore gets a thread of the operating system.
"""

import asyncio
import os
import selectors
from _queue import SimpleQueue  # gevent replaces the one in `queue`.
from collections.abc import Callable
from contextlib import closing, suppress
from typing import Any

import gevent
from gevent import monkey
from gevent.event import Event

from . import _clock
from ._forks import StepSelector
from ._threads import is_gevent

_start_new_thread = monkey.get_original("_thread", "start_new_thread")
_getaddrinfo = monkey.get_original("_socket", "getaddrinfo")


# The inboxes of the idle threads, by process.
_idle: dict[int, list[SimpleQueue[Callable[[], None]]]] = {}


def start_thread(work: Callable[[], None]) -> None:
    """Threads are reused. One that ends just as the process exits can crash it in greenlet."""

    def serve() -> None:
        while True:
            inbox.get()()
            idle.append(inbox)

    idle = _idle.setdefault(os.getpid(), [])
    try:
        inbox = idle.pop()
    except IndexError:
        inbox = SimpleQueue()
        _start_new_thread(serve, ())
    inbox.put(work)


class Spawner:
    """Runs work in a greenlet of the thread that creates it, if the process is patched by then."""

    def __init__(self) -> None:
        self._hub_loop = gevent.get_hub().loop

    def __call__(self, work: Callable[[], None]) -> None:
        if is_gevent():
            self._hub_loop.run_callback_threadsafe(gevent.spawn, work)
        else:
            start_thread(work)


class Signal:
    """Lets the greenlet that creates it wait for another thread, while other greenlets run."""

    def __init__(self) -> None:
        self._hub_loop = gevent.get_hub().loop
        self._event = Event()

    def set(self) -> None:
        self._hub_loop.run_callback_threadsafe(self._event.set)

    def wait(self) -> None:
        # Without a watcher, the hub sees nothing that could end the wait, and raises `LoopExit`.
        with closing(self._hub_loop.async_()) as watcher:
            watcher.start(lambda: None)
            self._event.wait()


class Selector(StepSelector, selectors.PollSelector):
    """Waits outside of gevent. A hub that waits in this thread can crash the process at exit."""

    _selector_cls = monkey.get_original("select", "poll")


class EventLoop(asyncio.SelectorEventLoop):
    def __init__(self) -> None:
        gevent.get_hub()  # The first hub imports modules, which mustn't happen between two steps.
        super().__init__(Selector())

    def time(self) -> float:
        return _clock.now()

    async def getaddrinfo(
        self,
        host: Any,
        port: Any,
        *,
        family: int = 0,
        type: int = 0,
        proto: int = 0,
        flags: int = 0,
    ) -> Any:
        """The default uses an executor, whose greenlets would need the hub."""

        def resolve() -> None:
            outcome: object
            try:
                outcome = _getaddrinfo(host, port, family, type, proto, flags)
            except Exception as error:
                outcome = error
            with suppress(RuntimeError):  # The loop has closed meanwhile.
                self.call_soon_threadsafe(outcomes.put_nowait, outcome)

        outcomes: asyncio.Queue[Any] = asyncio.Queue()
        start_thread(resolve)
        outcome = await outcomes.get()
        if isinstance(outcome, Exception):
            raise outcome
        return outcome
