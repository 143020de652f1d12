"""Lets the process fork, or gevent patch it, only while the client's threads are between two steps.

In mid-step, a thread may hold a lock, such as that of a module which it is importing. The child of
a fork has the lock, but not the thread, so it would wait forever. gevent's patch is as dangerous:
it changes the ids of threads, so that a lock's owner can no longer release it.
"""

import encodings.idna  # noqa: F401  A name lookup, which a fork doesn't wait for, would import it.
import os
import selectors
from _queue import Empty, SimpleQueue  # gevent replaces the one in `queue`.
from collections.abc import Callable
from contextlib import suppress
from importlib import import_module

from . import _clock

# A fork waits at most this many seconds for the threads, and they wait twice as long for the fork.
WAIT_MAX = 2.0
POLL_PAUSE = 0.001

_steps: set["Step"] = set()
_pauses: list[float] = []
"""The deadline of each fork or patch that is under way. A patch that fails never ends its pause."""


def sleep(seconds: float) -> None:
    """Blocks the thread of the operating system, even under gevent."""
    queue: SimpleQueue[None] = SimpleQueue()
    # A new queue computes its timeout twice, and waits forever if the time is up in between.
    with suppress(Empty):
        queue.get_nowait()
    with suppress(Empty):
        queue.get(timeout=seconds)


def _wait_while(condition: Callable[[], object]) -> None:
    end = _clock.now() + WAIT_MAX
    while condition() and _clock.now() < end:
        sleep(POLL_PAUSE)


def _is_paused() -> bool:
    return any(_clock.now() < deadline for deadline in _pauses)


class Step:
    """Work of one thread during which the process must not fork, and gevent must not patch it.

    A step and a fork each announce themselves before they look for the other, so one of them waits.
    """

    def __init__(self) -> None:
        self.pid = os.getpid()

    def begin(self) -> None:
        _steps.add(self)
        while _is_paused():
            self.end()
            _wait_while(_is_paused)
            _steps.add(self)

    def end(self) -> None:
        _steps.discard(self)


class StepSelector(selectors.BaseSelector):
    """A mixin that makes a step of all that an event loop does between two waits."""

    def __init__(self) -> None:
        super().__init__()
        self._step = Step()

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        self._step.end()
        try:
            return super().select(timeout)
        finally:
            self._step.begin()

    def close(self) -> None:
        self._step.end()
        super().close()


def _pause_steps() -> None:
    _pauses.append(_clock.now() + 2 * WAIT_MAX)
    # Servers that fork in C, such as uWSGI, may not run the hooks, and then inherit steps.
    _wait_while(lambda: any(step.pid == os.getpid() for step in _steps.copy()))


def _on_event(event: object) -> None:
    """Pauses the steps during gevent's patch, such as that in a worker of `gunicorn --preload`."""
    if type(event).__name__ == "GeventWillPatchAllEvent":
        _pause_steps()
    elif type(event).__name__ == "GeventDidPatchAllEvent" and _pauses:
        _pauses.pop()


def _in_child() -> None:
    _pauses.clear()
    _steps.clear()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(before=_pause_steps, after_in_parent=_pauses.pop, after_in_child=_in_child)
# gevent announces its patch through this package. The program may import gevent itself only later.
with suppress(ImportError):
    import_module("zope.event").subscribers.append(_on_event)
