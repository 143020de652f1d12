"""Reads the keys of a topic, page by page."""

from collections.abc import AsyncGenerator
from functools import partial

import httpx

from ._errors import UnavailableError
from ._models import Change, change_of, json_of
from ._nodes import Nodes, Request

# The most keys that a node puts on a page.
PAGE_MAX = 1000


class Listing:
    """Each method returns the keys that begin with `prefix`, sorted, with their values."""

    def __init__(self, nodes: Nodes, topic: str, path: str) -> None:
        self._nodes, self._topic, self._path = nodes, topic, path

    async def all(self, prefix: str) -> list[Change]:
        return [entry async for entry in self.each(prefix, PAGE_MAX)]

    async def each(self, prefix: str, limit: int) -> AsyncGenerator[Change, None]:
        """A node of version 0.4 can't select by prefix, so its list begins a little earlier."""
        request = Request("GET", f"{self._path}/keys", {"limit": limit})
        request.check = partial(_check_page, prefix)
        if prefix:
            request.optional["prefix"], request.query["after"] = prefix, _before(prefix)
        while True:
            page = json_of(await self._nodes.request(request), "keys")
            for data in page["keys"]:
                if data["key"].startswith(prefix):
                    yield change_of(self._topic, data)
                elif data["key"] > prefix:
                    return
            if not page["more"]:
                return
            request.query["after"] = page["next"]


def _before(prefix: str) -> str:
    """Returns a name that sorts shortly before `prefix`."""
    last = ord(prefix[-1])
    if last <= 1:
        return prefix[:-1]
    # Surrogates aren't characters.
    return prefix[:-1] + chr(0xD7FF if last == 0xE000 else last - 1) + "\U0010ffff"


def _check_page(prefix: str, response: httpx.Response) -> None:
    """Leaving out a damaged key would make it look absent."""
    for entry in json_of(response, "keys")["keys"]:
        if entry.get("damaged") and entry["key"].startswith(prefix):
            raise UnavailableError(f"the key {entry['key']!r} is damaged: {entry.get('error')}")
