"""All views of a client look for a node at the same time, so they share their requests."""

from collections.abc import Callable, Coroutine
from functools import partial
from typing import Any, NamedTuple

from . import _clock
from ._http import Response
from ._pools import Home
from ._tasks import Shared

# Callers join a request for this many seconds. An older one may hang in a broken connection.
SHARED_FOR = 1.0


class Probe(NamedTuple):
    answer: Shared[Response]
    until: float


class Probes:
    """Sends one request to a node for all who ask while that request is open.

    A probe is listed only while it has a caller, so no answer is cached.
    """

    def __init__(self, send: Callable[[str], Coroutine[Any, Any, Response]]) -> None:
        self._send = send
        self._open: dict[tuple[Home, str], Probe] = {}

    async def ask(self, url: str) -> Response:
        """The request ends when its last caller is cancelled."""
        key, now = (Home.current(), url), _clock.now()
        probe = self._open.get(key)
        if not probe or now >= probe.until:
            answer = Shared(self._send(url), partial(self._unlist, key))
            probe = self._open[key] = Probe(answer, now + SHARED_FOR)
        return await probe.answer.result()

    def _unlist(self, key: tuple[Home, str], answer: Shared[Response]) -> None:
        if key in self._open and self._open[key].answer is answer:
            del self._open[key]
