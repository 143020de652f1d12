"""Ends tasks that use httpx."""

import asyncio
from typing import Any

import anyio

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


async def cancel(task: asyncio.Task[Any]) -> None:
    """Repeats the cancellation, because it can get lost in httpx just as a connection opens.

    The caller may be cancelled in the same way. That cancellation waits until the task has ended.
    """
    task.add_done_callback(lambda it: it.cancelled() or it.exception())
    interruption: asyncio.CancelledError | None = None
    while task.cancel():
        try:
            await asyncio.wait([task], timeout=0.1)
        except asyncio.CancelledError as error:
            interruption = error
    if interruption:
        raise interruption
