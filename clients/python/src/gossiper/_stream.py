"""Reads server-sent events over as many connections as it takes."""

import asyncio
import json
from collections.abc import Callable

from . import _clock
from ._cursors import Event, MessageCursor
from ._errors import GossiperError, UnavailableError, log
from ._failures import is_untrusted
from ._http import Response
from ._nodes import EVENTS, Nodes, Request, pause
from ._retries import Cause, Miss
from ._search import PATIENCE
from ._status import ISOLATED, Status
from ._tasks import cancel

# From this `idle_timeout` on, the nodes' own heartbeat of 15 seconds is frequent enough.
PATIENT = 35
# A load balancer may choose an isolated node again. That node gets these seconds to send messages.
SHORTEST_STAY = 0.5
HEARTBEAT = b":\n\n"


class Parser:
    """Parses events as a node writes them: with at most one line of data.

    It skips events without an id, except for `status`.
    """

    def __init__(self) -> None:
        self.comment = ""
        """The last block, if it is a comment. That is how a node says why it ends a stream."""
        self._line: list[bytes] = []
        """The parts of the unfinished line. They are joined once, when the line ends."""
        self._fields: dict[bytes, bytes] = {}
        """The finished lines of the unfinished block."""

    @property
    def is_between_blocks(self) -> bool:
        return not (self._line or self._fields)

    def feed(self, chunk: bytes) -> list[Event]:
        # `find` is many times faster than `split`, so the parts of a large message bypass that.
        first, last = chunk.find(b"\n"), chunk.rfind(b"\n")
        if first < 0:
            self._line.append(chunk)
            return []
        lines = chunk[first:last].split(b"\n")
        lines[0] = b"".join([*self._line, memoryview(chunk)[:first]])
        self._line = [rest] if (rest := chunk[last + 1 :]) else []
        events, fields = [], self._fields
        for line in lines:
            if line:
                name, _, value = line.partition(b": ")
                fields[name] = value
                continue
            self.comment = fields.get(b"", b"").decode()
            id, kind, data = fields.get(b"id"), fields.get(b"event"), fields.get(b"data")
            fields.clear()
            if id is not None or kind == b"status":
                default = "position" if data is None else "message"
                content = None if data is None else json.loads(data.decode())
                events.append(
                    Event((id or b"").decode(), kind.decode() if kind else default, content)
                )
        return events


class Connection:
    def __init__(self, url: str, response: Response) -> None:
        self.url, self.response = url, response
        self._parser = Parser()
        self._absorb: Callable[[float], bool] = lambda _: False
        self.opened_at = self._heard_at = _clock.now()

    @property
    def silence(self) -> float:
        """The seconds since the last data."""
        return _clock.now() - self._heard_at

    def absorb_heartbeats(self, take: Callable[[float], bool]) -> None:
        """Offers the time of each heartbeat to `take`. If that accepts, `read` goes on waiting.

        A view gets a heartbeat every second, and a program may have hundreds of idle views.
        """
        self._absorb = take

    async def read(self) -> list[Event]:
        while chunk := await self.response.read_chunk():
            self._heard_at = _clock.now()
            is_heartbeat = chunk == HEARTBEAT and self._parser.is_between_blocks
            if not (is_heartbeat and self._absorb(self._heard_at)):
                return self._parser.feed(chunk)
        raise UnavailableError(self._parser.comment or "the stream has ended")


class Outage:
    """Counts the failures of a stream since it last worked, and decides which ones end it."""

    def __init__(self, nodes: Nodes, retry_for: float) -> None:
        self.has_begun = False
        """Whether the stream has ever worked."""
        self.outlasts_distrust = False
        """Whether the stream waits for a valid certificate even before it has ever worked."""
        self.failures = 0
        self.error: GossiperError | None = None
        self._nodes, self._retry_for = nodes, retry_for
        self._since = 0.0
        self._awaits_token = False
        self._failed: set[str] = set()
        self._untrusted: set[str] = set()
        self._pages: set[str] = set()
        """The URLs whose last answer in this outage was a page."""

    @property
    def is_total(self) -> bool:
        return len(self._failed) == self._nodes.count

    def end(self, url: str) -> None:
        if self.failures:
            log.info("%s: connected again", url)
        self.failures, self.error, self._awaits_token = 0, None, False
        self._failed.clear()
        self._pages.clear()

    def unwrap(self, outcome: Response | Miss) -> Response:
        """Returns the response of an attempt, or raises its error for the caller to `fail` with."""
        if not isinstance(outcome, Miss):
            return outcome
        if outcome.cause is Cause.PAGE:
            self._pages.add(outcome.url)
        elif outcome.cause is Cause.FINAL:
            self._pages.discard(outcome.url)
        raise outcome.error

    def fail(self, url: str, error: GossiperError) -> None:
        """Raises the error if it ends the subscription."""
        if not isinstance(error, UnavailableError):
            has_other_url = url in self._pages and len(self._pages) < self._nodes.count
            if not (has_other_url or (self.has_begun and self._nodes.may_pass(error))):
                raise error
            self._nodes.avoid(url)
        # Once a stream has worked, it waits for an operator to renew the certificate.
        if is_untrusted(error) and not (self.has_begun or self.outlasts_distrust):
            self._untrusted.add(url)
            if len(self._untrusted) == self._nodes.count:
                raise error
        if self.failures == 0:
            self._since = _clock.now()
        if self._nodes.awaits_token(error) and not self._awaits_token:
            self._awaits_token = True
            log.warning("%s: %s; waiting for a new token in token_file", url, error)
        elif self.failures == 0:
            log.warning("%s; reconnecting", error)
        self.failures, self.error = self.failures + 1, error
        self._failed.add(url)
        is_late = _clock.now() - self._since >= self._retry_for
        if is_late and self.failures >= self._nodes.count:
            raise error


class Stream:
    """A stream of messages. It leaves an isolated node as soon as another has caught up.

    A single URL may be a load balancer, so the stream connects again if a healthy node answers
    there.
    """

    def __init__(self, nodes: Nodes, cursor: MessageCursor, retry_for: float) -> None:
        self._nodes, self._cursor = nodes, cursor
        self._connection: Connection | None = None
        self._outage = Outage(nodes, retry_for)
        self._is_isolated = False
        self._warned: set[str] = set()
        """The warnings since the stream was last at a node that wasn't isolated."""

    @property
    def has_begun(self) -> bool:
        return self._outage.has_begun

    async def read(self) -> list[Event]:
        """Returns the next events, or none for a heartbeat. The cursor must be up to date."""
        while True:
            url = self._connection.url if self._connection else self._nodes.current
            try:
                self._connection = self._connection or await self._connect(url)
                read = self._read_or_leave if self._is_isolated else self._read
                events = await read(self._connection)
            except GossiperError as error:
                await self.close()
                self._nodes.pools.check_open()
                self._outage.fail(url, error)
                await pause(self._outage.failures)
                continue
            if events is None:
                await self.close()
                continue
            self._outage.has_begun |= bool(events)
            # A node that is starting or can't read its disk also answers, but gets no further.
            if any(event.kind != "position" for event in events):
                self._outage.end(url)
            return events

    async def close(self) -> None:
        connection, self._connection = self._connection, None
        if connection:
            await connection.response.aclose()

    async def _read(self, connection: Connection) -> list[Event]:
        # Heartbeats pile up between reads, so the time of an acknowledgement counts, too.
        events = await self._nodes.attempt(
            connection.url, self._nodes.idle_timeout, connection.read, connection.silence
        )
        for event in events:
            if event.kind == "status":
                self._observe(Status.of_event(event.data))
        return [event for event in events if event.kind != "status"]

    async def _read_or_leave(self, connection: Connection) -> list[Event] | None:
        """Returns `None` if the client has moved. The next node sends what is still unread."""
        reading = asyncio.create_task(self._read(connection))
        try:
            while not await self._leaves(connection):
                await asyncio.wait([reading], timeout=PATIENCE)
                if reading.done():
                    return reading.result()
            return None
        finally:
            await cancel(reading)

    async def _leaves(self, connection: Connection) -> bool:
        url = connection.url
        if not await self._nodes.leave(url):
            self._warn_once(f"{url} is isolated, so messages may be late")
            return False
        if self._nodes.count == 1:
            if _clock.now() < connection.opened_at + SHORTEST_STAY:
                return False
            self._warn_once(f"{url} has led to an isolated node; reconnecting")
        return True

    def _warn_once(self, warning: str) -> None:
        if self._is_isolated and warning not in self._warned:
            self._warned.add(warning)
            log.warning("%s", warning)

    def _observe(self, status: Status) -> None:
        self._is_isolated = status.state == ISOLATED
        if not self._is_isolated:
            self._warned.clear()

    async def _connect(self, url: str) -> Connection:
        request = Request("GET", "/v1/events", self._cursor.begin(), expects=EVENTS)
        if self._nodes.idle_timeout < PATIENT:
            request.query["heartbeat"] = f"{max(int(self._nodes.idle_timeout / 3), 1)}s"
        request.query["status"] = "true"
        response = self._outage.unwrap(await self._nodes.open(url, request))
        self._observe(Status.of(response))
        return Connection(url, response)
