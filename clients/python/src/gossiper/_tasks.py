"""Ends tasks that use httpx."""

import asyncio
from typing import Any


async def cancel(task: asyncio.Task[Any]) -> None:
    """Repeats the cancellation, because it can get lost in httpx just as a connection opens."""
    task.add_done_callback(lambda it: it.cancelled() or it.exception())
    while task.cancel():
        await asyncio.wait([task], timeout=0.1)
