"""All views of a client look for a node at the same time, so they share their requests."""

import asyncio
from collections.abc import Callable, Coroutine
from dataclasses import dataclass
from typing import Any

import httpx

from . import _clock
from ._pools import Home
from ._tasks import cancel

# Callers join a request for this many seconds. An older one may hang in a broken connection.
SHARED_FOR = 1.0


@dataclass
class Probe:
    answer: asyncio.Task[httpx.Response]
    until: float
    callers: int = 0


class Probes:
    """Sends one request to a node for all who ask while that request is open.

    A probe is listed only while it has a caller, so no answer is cached.
    """

    def __init__(self, send: Callable[[str], Coroutine[Any, Any, httpx.Response]]) -> None:
        self._send = send
        self._open: dict[tuple[Home, str], Probe] = {}

    async def ask(self, url: str) -> httpx.Response:
        """The request ends when its last caller is cancelled."""
        key, now = (Home.current(), url), _clock.now()
        probe = self._open.get(key)
        if not probe or now >= probe.until:
            probe = self._open[key] = Probe(asyncio.create_task(self._send(url)), now + SHARED_FOR)
        probe.callers += 1
        try:
            await asyncio.wait([probe.answer])
            return probe.answer.result()
        finally:
            probe.callers -= 1
            if not probe.callers:
                if self._open.get(key) is probe:
                    del self._open[key]
                await cancel(probe.answer)
