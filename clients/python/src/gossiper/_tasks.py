"""Ends tasks that use httpx."""

import asyncio
import math
from typing import Any

import anyio

from . import _clock

# A task gets this many seconds to clean up.
CANCEL_AGAIN_AFTER = 0.1

# An event loop keeps only weak references to its tasks.
_finishing: set[asyncio.Future[None]] = set()


async def finish(closing: asyncio.Future[None], patience: float) -> None:
    """Waits for a task that closes something. Cancelling the caller never stops that task.

    Starlette and FastAPI cancel through anyio, which interrupts every further `await`, too. That
    cancellation waits for up to `patience` seconds, since the event loop may end soon afterwards.
    asyncio cancels only once, so its cancellation ends the wait at once, as a second Ctrl-C should.
    """
    _finishing.add(closing)
    closing.add_done_callback(_finishing.discard)
    with anyio.CancelScope(shield=True):
        await asyncio.wait([closing], timeout=patience)
    await asyncio.shield(closing)


async def cancel(*tasks: asyncio.Task[Any]) -> None:
    """Repeats the cancellation, because it can get lost in httpx just as a connection opens.

    The caller may be cancelled in the same way. That cancellation waits until the tasks have ended.
    It never hastens a repetition: anyio cancels the caller in each iteration of the event loop, and
    httpx needs several iterations to close a connection.
    """
    for task in tasks:
        task.add_done_callback(lambda it: it.cancelled() or it.exception())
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
    if interruption:
        raise interruption
