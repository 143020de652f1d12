"""Looks for a node that has caught up, while the client's own node says that it is isolated."""

import asyncio
from collections.abc import Callable, Coroutine
from typing import Any

from . import _clock
from ._errors import GossiperError, log
from ._http import Response
from ._status import Status
from ._tasks import cancel

# All times are in seconds.
# Callers wait this long for a search, which is enough for a healthy node nearby.
PATIENCE = 0.25
# A search ends after this time, and the next one begins no earlier.
PERIOD = 2.0
# After a slow search, callers don't wait for the next searches for this long.
STRANDED_FOR = 5.0


class Search:
    """Asks the other nodes for their status once, in the background.

    The first node that has caught up is passed to `on_found`, even if no caller waits any more.
    `on_slow` is called when a node's silence has outlasted a caller's patience or the search.
    """

    def __init__(
        self,
        urls: list[str],
        ask: Callable[[str], Coroutine[Any, Any, Response]],
        on_found: Callable[[str], None],
        on_slow: Callable[[], None],
    ) -> None:
        self.has_found = False
        self._began = _clock.now()
        self._ask, self._on_found, self._on_slow = ask, on_found, on_slow
        self._task = asyncio.create_task(self._run(urls))

    @property
    def is_outdated(self) -> bool:
        return self._task.done() and _clock.now() >= self._began + PERIOD

    async def wait(self) -> None:
        """Returns when the search has ended, or has run for `PATIENCE`."""
        await asyncio.wait([self._task], timeout=self._began + PATIENCE - _clock.now())
        if not (self._task.done() or self.has_found):
            self._on_slow()

    async def aclose(self) -> None:
        await cancel(self._task)

    async def _run(self, urls: list[str]) -> None:
        waiting = {asyncio.create_task(self._check(url)) for url in urls}
        try:
            while waiting and not self.has_found:
                if (left := self._began + PERIOD - _clock.now()) <= 0:
                    self._on_slow()
                    return
                _, waiting = await asyncio.wait(
                    waiting, timeout=left, return_when=asyncio.FIRST_COMPLETED
                )
        finally:
            await cancel(*waiting)

    async def _check(self, url: str) -> None:
        try:
            if Status.of(await self._ask(url)).is_caught_up_with_others and not self.has_found:
                self.has_found = True
                self._on_found(url)
        except GossiperError:
            pass
        except Exception:
            log.exception("can't ask %s for its status", url)
