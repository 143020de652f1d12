"""Confirms the messages that a reader has handled."""

import json
import time

from ._cursors import MessageCursor
from ._errors import GossiperError, RefusedError
from ._nodes import EVENTS, Nodes, Request, log, segment

# Seconds between confirmations while messages are waiting. It is a guess.
INTERVAL = 1.0
# Retries hold up delivery, so this is only enough for a load balancer to try a few nodes.
RETRY_FOR = 1.0


class Reader:
    def __init__(self, nodes: Nodes, name: str, cursor: MessageCursor) -> None:
        self._nodes, self._name, self._cursor = nodes, name, cursor
        self._path = f"/v1/readers/{segment(name)}"
        self._handled = cursor.progress
        self._confirmed = 0
        self._last_attempt = time.monotonic()

    @property
    def is_due(self) -> bool:
        return time.monotonic() - self._last_attempt >= INTERVAL

    def mark_handled(self) -> None:
        self._handled = self._cursor.progress

    async def try_confirm(self) -> None:
        """After a failure that may pass, the confirmation stays pending."""
        try:
            await self.confirm(retry_for=RETRY_FOR)
        except GossiperError as error:
            if isinstance(error, RefusedError) and error.status != 404:
                raise
            log.warning("can't confirm for the reader %s: %s", self._name, error)
        self._last_attempt = time.monotonic()

    async def confirm(self, retry_for: float | None = None) -> None:
        count, exact, portable = self._handled
        if count <= self._confirmed:
            return
        try:
            await self._store(exact, retry_for)
            self._confirmed = max(self._confirmed, count)
        except RefusedError as error:
            if error.status != 400 or exact == portable:
                raise
            # The short id is from another node. The rest stays pending until the next long one.
            await self._store(portable, retry_for)

    async def _store(self, position: str, retry_for: float | None) -> None:
        body = json.dumps({"position": position}).encode()
        store = Request("POST", self._path, body=body, expects=None)
        try:
            await self._nodes.request(store, retry_for=retry_for)
        except RefusedError as error:
            if error.status != 404:
                raise
            # This node hasn't heard of the reader. Subscribing creates it.
            query = {"topic": self._cursor.patterns, "reader": self._name}
            create = Request("GET", "/v1/events", query, expects=EVENTS)
            await (await self._nodes.request(create, retry_for=retry_for)).aclose()
            await self._nodes.request(store, retry_for=retry_for)
