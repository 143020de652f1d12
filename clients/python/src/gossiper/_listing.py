"""Reads the keys of a topic, page by page."""

import itertools
from collections.abc import AsyncGenerator
from contextlib import aclosing
from typing import NamedTuple

from . import _clock
from ._errors import UnavailableError
from ._http import Response
from ._models import Change, change_of, json_of
from ._nodes import Nodes, Request, pause
from ._status import CAUGHT_UP, Status

# The most keys that a node puts on a page.
PAGE_MAX = 1000


class Listed(NamedTuple):
    entries: list[Change]
    state: str
    """How current the node was. Among several pages, one that isn't current decides."""

    @property
    def is_current(self) -> bool:
        return self.state == CAUGHT_UP


class Listing:
    """Returns the keys that begin with a prefix, sorted, with their values."""

    def __init__(self, nodes: Nodes, topic: str, path: str) -> None:
        self._nodes, self._topic, self._path = nodes, topic, path

    async def first(self, prefix: str) -> Change | None:
        async with aclosing(self._pages(prefix, 1)) as pages:
            async for page in pages:
                if page.entries:
                    return page.entries[0]
        return None

    async def read(self, prefix: str) -> Listed:
        pages = [page async for page in self._pages(prefix, PAGE_MAX)]
        stale = next((page for page in pages if not page.is_current), pages[-1])
        return Listed([entry for page in pages for entry in page.entries], stale.state)

    async def when_current(self, prefix: str) -> list[Change]:
        """Waits up to `retry_for` until a node that has caught up lists the keys."""
        end = _clock.now() + self._nodes.retry_for
        for failures in itertools.count(1):
            # One key is enough to learn the node's state.
            async with aclosing(self._pages(prefix, 1)) as pages:
                listed = await anext(pages)
            if listed.is_current and (listed := await self.read(prefix)).is_current:
                return listed.entries
            if _clock.now() >= end:
                break
            await pause(failures)
        raise UnavailableError(f"the node isn't current ({listed.state})")

    async def for_export(self, prefix: str) -> list[Change]:
        """Only a node that has caught up can say that there are no keys.

        Another node may have missed the topic, and its empty export could replace a good backup.
        """
        end = _clock.now() + self._nodes.retry_for
        for failures in itertools.count(1):
            listed = await self.read(prefix)
            if listed.entries or listed.is_current:
                return listed.entries
            if _clock.now() >= end:
                break
            await pause(failures)
        raise UnavailableError(
            "nothing was exported, because the node has no such keys, but it isn't current "
            f"({listed.state}): export at another node"
        )

    async def _pages(self, prefix: str, limit: int) -> AsyncGenerator[Listed, None]:
        query = {"limit": limit, "prefix": prefix} if prefix else {"limit": limit}
        request = Request("GET", f"{self._path}/keys", query, check=_check_page)
        while True:
            response = await self._nodes.request(request)
            page = json_of(response, "keys")
            entries = [change_of(self._topic, it) for it in page["keys"]]
            yield Listed(entries, Status.of(response).state)
            if not page["more"]:
                return
            request.query["after"] = page["next"]


def _check_page(response: Response) -> None:
    """Leaving out a damaged key would make it look absent."""
    for entry in json_of(response, "keys")["keys"]:
        if entry.get("damaged"):
            raise UnavailableError(f"the key {entry['key']!r} is damaged: {entry.get('error')}")
