"""Ends tasks, also while their caller is being cancelled."""

import asyncio
import math
import sys
from collections.abc import Callable, Coroutine
from contextlib import AbstractContextManager, nullcontext
from typing import Any, Generic, TypeVar

from . import _clock

T = TypeVar("T")

# A task gets this many seconds to clean up.
CANCEL_AGAIN_AFTER = 0.1

# An event loop keeps only weak references to its tasks.
_finishing: set[asyncio.Future[None]] = set()


class Shared(Generic[T]):
    """A task for whose result several callers wait. It is cancelled with its last caller.

    `on_left` is called when the last caller leaves. No further caller may join afterwards.
    """

    def __init__(
        self, work: Coroutine[Any, Any, T], on_left: Callable[["Shared[T]"], None]
    ) -> None:
        self._task, self._on_left = asyncio.create_task(work), on_left
        self._callers = 0

    async def result(self) -> T:
        self._callers += 1
        try:
            await asyncio.wait([self._task])
            return self._task.result()
        finally:
            self._callers -= 1
            if not self._callers:
                self._on_left(self)
                await cancel(self._task)


def anyio_shield() -> AbstractContextManager[object]:
    """Holds back anyio's cancellation. A program that hasn't imported anyio has none."""
    # Another thread may still be importing the module.
    scope = getattr(sys.modules.get("anyio"), "CancelScope", None)
    return scope(shield=True) if scope else nullcontext()


async def finish(closing: asyncio.Future[None], patience: float) -> None:
    """Waits for a task that closes something. Cancelling the caller never stops that task.

    Starlette and FastAPI cancel through anyio, which interrupts every further `await`, too. That
    cancellation waits for up to `patience` seconds, since the event loop may end soon afterwards.
    asyncio cancels only once, so its cancellation ends the wait at once, as a second Ctrl-C should.
    """
    await wait_shielded(closing, patience)
    await asyncio.shield(closing)


async def wait_shielded(closing: asyncio.Future[None], patience: float) -> None:
    """Waits for up to `patience` seconds, despite anyio's cancellation. The task then goes on."""
    _finishing.add(closing)
    closing.add_done_callback(_finishing.discard)
    with anyio_shield():
        await asyncio.wait([closing], timeout=patience)


async def cancel(*tasks: asyncio.Task[Any]) -> None:
    """Repeats the cancellation, because aiohttp can lose it just as a connection opens.

    The caller may be cancelled in the same way. That cancellation waits until the tasks have ended.
    It never hastens a repetition: anyio cancels the caller in each iteration of the event loop, and
    a task needs several iterations to clean up.
    """
    for task in tasks:
        if task.done():
            _ignore_outcome(task)
        else:
            task.add_done_callback(_ignore_outcome)
    interruption: asyncio.CancelledError | None = None
    due = -math.inf
    while running := [task for task in tasks if not task.done()]:
        if (now := _clock.now()) >= due:
            due = now + CANCEL_AGAIN_AFTER
            for task in running:
                task.cancel()
        try:
            await asyncio.wait(running, timeout=due - now)
        except asyncio.CancelledError as error:
            interruption = error
    if due > -math.inf:
        # A socket that a task has aborted closes in the next iteration.
        await asyncio.sleep(0)
    if interruption:
        raise interruption


def _ignore_outcome(task: asyncio.Task[Any]) -> None:
    """asyncio logs an exception that nobody has retrieved."""
    if not task.cancelled():
        task.exception()
