"""Ends tasks that use httpx."""

import asyncio
from typing import Any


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
