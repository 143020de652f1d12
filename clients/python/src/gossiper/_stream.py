"""Reads server-sent events over as many connections as it takes."""

import json
import time
from collections.abc import AsyncIterator
from typing import Any

import httpx

from ._cursors import Cursor, Event
from ._errors import GossiperError, RefusedError, UnavailableError, log
from ._nodes import EVENTS, Nodes, NotCaughtUpError, Request, is_untrusted, pause

# A node waits up to ten seconds for a crashed member. Those that run usually answer much sooner.
CAUGHT_UP = Request("GET", "/v1/caught-up", {"timeout": "2s"}, wait=2)


class Parser:
    """Parses events as a node writes them: each has an id, and at most one line of data."""

    def __init__(self) -> None:
        self.comment = ""
        """The last block, if it is a comment. That is how a node says why it ends a stream."""
        self._rest = b""

    def feed(self, chunk: bytes) -> list[Event]:
        *blocks, self._rest = (self._rest + chunk).split(b"\n\n")
        events = []
        for block in blocks:
            fields = dict(line.partition(": ")[::2] for line in block.decode().split("\n"))
            self.comment = fields.get("", "")
            if "id" in fields:
                kind = fields.get("event", "message" if "data" in fields else "position")
                events.append(Event(fields["id"], kind, json.loads(fields.get("data", "null"))))
        return events


class Connection:
    def __init__(self, url: str, response: httpx.Response) -> None:
        self.url, self.response = url, response
        self._chunks: AsyncIterator[bytes] = response.aiter_bytes()
        self._parser = Parser()

    async def read(self) -> list[Event]:
        chunk = await anext(self._chunks, None)
        if chunk is None:
            raise UnavailableError(self._parser.comment or "the stream has ended")
        return self._parser.feed(chunk)


class Stream:
    def __init__(self, nodes: Nodes, cursor: Cursor[Any], retry_for: float) -> None:
        self.has_begun = False
        self._nodes, self._cursor, self._retry_for = nodes, cursor, retry_for
        self._connection: Connection | None = None
        self._caught_up: str | None = None
        self._failures = 0
        self._failing_since = 0.0
        self._untrusted: set[str] = set()

    async def read(self) -> list[Event]:
        """Returns the next events, or none for a heartbeat. The cursor must be up to date."""
        while True:
            url = self._connection.url if self._connection else self._nodes.current
            try:
                self._connection = self._connection or await self._connect(url)
                events = await self._nodes.attempt(
                    url, self._nodes.idle_timeout, self._connection.read
                )
            except GossiperError as error:
                await self.close()
                self._nodes.pools.check_open()
                self._fail(url, error)
                await pause(self._failures)
                continue
            self.has_begun |= bool(events)
            # A node that is starting or can't read its disk also answers, but gets no further.
            if any(event.kind != "position" for event in events):
                if self._failures:
                    log.info("%s: connected again", url)
                self._failures = 0
            return events

    async def close(self) -> None:
        connection, self._connection = self._connection, None
        if connection:
            await connection.response.aclose()

    async def _connect(self, url: str) -> Connection:
        # The check lasts until a stream opens. A load balancer may fail every second request.
        if self._cursor.needs_current_node and self._caught_up != url:
            try:
                await self._nodes.send(url, CAUGHT_UP)
            except NotCaughtUpError:
                log.info("%s may still be catching up; following it anyway", url)
            self._caught_up = url
        request = Request("GET", "/v1/events", self._cursor.begin(), expects=EVENTS)
        response = await self._nodes.send(url, request)
        self._caught_up = None
        return Connection(url, response)

    def _fail(self, url: str, error: GossiperError) -> None:
        """Raises the error if it ends the subscription."""
        if not isinstance(error, UnavailableError):
            # A restarting proxy may show a page of its own, or lack the route for a moment.
            if not self.has_begun or (isinstance(error, RefusedError) and error.status != 404):
                raise error
            self._nodes.avoid(url)
        # Once a stream has worked, it waits for an operator to renew the certificate.
        if is_untrusted(error) and not self.has_begun:
            self._untrusted.add(url)
            if len(self._untrusted) == self._nodes.count:
                raise error
        if self._failures == 0:
            self._failing_since = time.monotonic()
            log.warning("%s; reconnecting", error)
        self._failures += 1
        is_late = time.monotonic() - self._failing_since >= self._retry_for
        if is_late and self._failures >= self._nodes.count:
            raise error
