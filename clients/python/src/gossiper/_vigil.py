"""Tells a slow link or a busy node from a frozen node, during one attempt."""

import asyncio
from collections.abc import Callable, Coroutine
from typing import Any

from . import _clock
from ._http import Response
from ._tasks import cancel

# The limits are those of the command.
# A request gets the timeout once more for each part of this size.
BYTES_PER_TIMEOUT = 32 << 10
# On a slow link, a probe queues behind the upload. So it gets up to this many timeouts, unless
# another URL answers.
PROBE_TIMEOUTS_MAX = 4

# Sends one request without a time limit, and returns whether it was answered.
Probe = Callable[[], Coroutine[Any, Any, bool]]


class Vigil:
    """Measures how long a node has given no sign of life.

    Each part of the answer is such a sign. The progress of an upload hides in buffers, so during a
    long request, an answered probe also counts.
    """

    def __init__(self, timeout: float, size: int, parts_max: float, work_max: float) -> None:
        parts = size // BYTES_PER_TIMEOUT
        self._timeout, self._parts = timeout, min(parts, parts_max)
        self._is_capped = self._parts < parts
        self.needs_more_time = False
        """The node has answered probes until `parts_max` ended the attempt."""
        self._extension = (self._parts and self._parts * timeout) + work_max
        self._hear()

    @property
    def is_long(self) -> bool:
        return self._extension > 0

    def silence(self) -> float:
        return max(_clock.now() - self._heard_at - self._grace, 0)

    async def wait(
        self, answer: Coroutine[Any, Any, Response], node: Probe, others: list[Probe]
    ) -> Response:
        """Returns the whole answer, and probes the node until that answer begins."""
        probing = asyncio.create_task(self._keep_probing(node, others))
        try:
            response = await answer
            probing.cancel()
            await self.read(response)
            return response
        finally:
            await cancel(probing)

    async def read(self, response: Response) -> None:
        """Reads the body of the answer. That can take any time, as long as it makes progress."""
        self._hear()
        await response.read(self._hear)

    def _hear(self) -> None:
        self._heard_at, self._grace = _clock.now(), 0.0

    async def _keep_probing(self, node: Probe, others: list[Probe]) -> None:
        async def end_grace(other: Probe) -> None:
            await _until_answers(other, self._timeout / 2)
            self._grace = 0

        end = _clock.now() + self._extension
        while _clock.now() < end:
            checks = []
            if self._parts:
                self._grace = min(self._parts, PROBE_TIMEOUTS_MAX - 1) * self._timeout
                checks = [asyncio.create_task(end_grace(other)) for other in others]
            try:
                await _until_answers(node, self._timeout / 4)
            finally:
                await cancel(*checks)
            self._hear()
        self.needs_more_time = self._is_capped


async def _until_answers(probe: Probe, pause: float) -> None:
    while True:
        await asyncio.sleep(pause)
        if await probe():
            return
