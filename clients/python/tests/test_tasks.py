"""A closed subscription leaves no task behind, even if aiohttp loses a cancellation."""

import asyncio
from contextlib import suppress

from gossiper._tasks import cancel


def test_a_task_ends_even_if_the_task_that_cancels_it_is_cancelled() -> None:
    has_lost_one = asyncio.Event()

    async def read() -> None:
        for _ in range(3):
            with suppress(asyncio.CancelledError):
                await asyncio.Event().wait()
            has_lost_one.set()

    async def main() -> None:
        reading = asyncio.create_task(read())
        closing = asyncio.create_task(cancel(reading))
        await has_lost_one.wait()
        await cancel(closing)
        has_ended = reading.done()
        await cancel(reading)
        assert has_ended and closing.cancelled()

    asyncio.run(main())
