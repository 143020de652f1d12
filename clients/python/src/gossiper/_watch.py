"""A stream of values that leaves a node which is silent, or less current than another."""

import asyncio
import math
from collections.abc import Callable
from contextlib import suppress

from . import _clock
from ._cursors import Event
from ._errors import GossiperError, RefusedError, UnavailableError, log
from ._expiries import ExpiryCheck
from ._failures import is_untrusted
from ._nodes import EVENTS, Nodes, Request, pause
from ._replica import Replica
from ._status import CATCHING_UP, CAUGHT_UP, ISOLATED, Status
from ._stream import Connection, Outage
from ._tasks import cancel

# All times are in seconds.
# Nodes send a heartbeat every second. Together with `SURVEY`, this stays below five seconds.
SILENCE = 3.0
# Once one node has answered, the others get this long. It is also the pause between surveys.
SURVEY = 1.0
# The replica's timers are this exact.
TICK = 0.25
WORST = Status(ISOLATED)
# No node can place this position, so a stream that resumes there has every tombstone.
NOWHERE = "none"


class Watch:
    """Feeds a replica. The caller must hand it all events before it reads again."""

    def __init__(self, nodes: Nodes, replica: Replica) -> None:
        self.outage = Outage(nodes, math.inf)
        self.outlasts_refusals = False
        self.silence = SILENCE
        """After this time without data, the present node counts as failed."""
        self.fresh_until = -math.inf
        """When that time is over, by `_clock.now`, even if the caller stops reading."""
        self.rests_until = -math.inf
        """Until then, the caller needs neither ticks nor heartbeats while the replica is idle."""
        self._is_resting = False
        self._was_refused = False
        self._nodes, self._replica = nodes, replica
        self._expiries = ExpiryCheck(nodes)
        self._connection: Connection | None = None
        self._status = WORST
        self._reported: Status | None = None
        """The stream's last status. Before `live`, it can lag behind that of the node."""
        self._is_live = False
        self._has_tombstones = False
        """The present stream has begun at `NOWHERE`."""
        self._failed: str | None = None
        self._better: str | None = None
        self._reading: asyncio.Task[list[Event]] | None = None
        self._searching: asyncio.Task[str] | None = None

    @property
    def has_begun(self) -> bool:
        return self.outage.has_begun

    @property
    def _is_settled(self) -> bool:
        is_only_node = self._nodes.count == 1 and self._status == Status(CAUGHT_UP, 1, 1)
        return self._status.is_good or is_only_node

    async def read(self) -> list[Event]:
        """Returns within `TICK`, unless the caller rests. It is safe to cancel."""
        self._reading = self._reading or asyncio.create_task(self._next())
        if self._connection and not self._is_settled and not self._searching:
            self._searching = asyncio.create_task(self._search(self._connection.url))
        tasks = [it for it in [self._reading, self._searching] if it]
        rest = self.rests_until - _clock.now()
        self._is_resting = self._replica.is_idle and rest > 0
        timeout = (rest if rest < math.inf else None) if self._is_resting else TICK
        await asyncio.wait(tasks, timeout=timeout, return_when=asyncio.FIRST_COMPLETED)
        if self._searching and self._searching.done():
            searching, self._searching = self._searching, None
            better = searching.result()
            if self._connection and not self._is_settled:
                present = self._connection.url
                await self.close()
                return self._move(present, better)
        if not self._reading.done():
            return [Event("", "tick", None)] if self.has_begun else []
        reading, self._reading = self._reading, None
        events = reading.result()
        if self._searching and (self._is_settled or not self._connection):
            searching, self._searching = self._searching, None
            await cancel(searching)
        # Before `live`, the rest of the values may be waiting, with renewals among them.
        return [*events, Event("", "tick", None)] if self._is_live else events

    async def close(self) -> None:
        tasks, self._reading, self._searching = [self._reading, self._searching], None, None
        await cancel(*(task for task in tasks if task))
        await self._disconnect()

    async def _disconnect(self) -> None:
        connection, self._connection, self._is_live = self._connection, None, False
        if connection:
            await connection.response.aclose()

    def _move(self, present: str, better: str) -> list[Event]:
        log.warning("%s isn't current; moving to %s", present, better)
        self._nodes.avoid(present)
        self._better = better
        return [Event("", "lost", None)]

    async def _next(self) -> list[Event]:
        if self._connection and self._replica.has_doubt and not self._has_tombstones:
            self._better, self._replica.position = self._connection.url, NOWHERE
            await self._disconnect()
            return [Event("", "lost", None)]
        if connection := self._connection:
            try:
                events = await self._nodes.attempt(
                    connection.url,
                    self.silence,
                    connection.read,
                    silence=lambda: connection.silence,
                )
            except GossiperError as error:
                await self._disconnect()
                self._fail(connection.url, error)
                return [Event("", "lost", None)]
            better = self._is_live and await self._expiries.find_renewal(connection.url, events)
            if better:
                await self._disconnect()
                return self._move(connection.url, better)
            self._observe(connection.url, events)
            return events or [Event("", "heartbeat", None)]
        while True:
            if self.outage.failures:
                await pause(self.outage.failures)
            url, self._better = self._better or await self._choose(), None
            try:
                return [Event("", "connected", await self._connect(url))]
            except GossiperError as error:
                self._fail(url, error)

    def _absorb(self, now: float) -> bool:
        if not self._is_resting or now >= self.rests_until:
            return False
        self.fresh_until = now + self.silence
        self._replica.on_idle_heartbeat(now)
        return True

    def _observe(self, url: str, events: list[Event]) -> None:
        self.fresh_until = _clock.now() + self.silence
        for event in events:
            if event.kind == "status":
                self._reported = Status.of_event(event.data)
            elif event.kind == "live":
                self._is_live, self._failed = True, None
                self.outage.end(url)
        if self._is_live and self._reported:
            self._status = self._reported

    def _fail(self, url: str, error: GossiperError) -> None:
        self._nodes.pools.check_open()
        self._failed = url
        if isinstance(error, RefusedError) and error.status == 400 and self._replica.position:
            # The position may come from a cache file, and the stream also works without it.
            self._replica.position = ""
            return
        self._was_refused &= self.outage.failures > 0
        if self.outlasts_refusals and isinstance(error, RefusedError):
            self._nodes.avoid(url)
            error = UnavailableError(f"{url}: {error}")
            # An outage logs only its first failure. After a revocation, that is the stream's end.
            if self.outage.failures and not self._was_refused:
                log.warning("%s; reconnecting", error)
            self._was_refused = True
        self.outage.fail(url, error)

    async def _connect(self, url: str) -> Status:
        replica = self._replica
        request = Request("GET", "/v1/events", expects=EVENTS)
        request.query = {"topic": replica.patterns, "from": "latest"}
        request.query |= {"heartbeat": "1s", "status": "true"}
        if replica.prefix:
            request.query["prefix"] = replica.prefix
        if not replica.renewals:
            request.query["renewals"] = "false"
        if replica.position not in ("", NOWHERE):
            request.query["resume"] = f"{replica.away}s"
        self._has_tombstones = replica.position == NOWHERE
        if replica.position:
            # The node then names the keys that have ended, which also counts if it is isolated.
            request.headers["Last-Event-ID"] = replica.position
        if self._nodes.count > 1:
            request.timeout = SILENCE * (1 + self.outage.failures)
        response = self.outage.unwrap(await self._nodes.open(url, request))
        self._connection, self._reported = Connection(url, response), None
        self._connection.absorb_heartbeats(self._absorb)
        self._status = Status.of(response)
        self.silence = min(self._nodes.idle_timeout, SILENCE)
        self.outage.has_begun = True
        return self._status

    async def _choose(self) -> str:
        if self._nodes.count == 1:
            return self._nodes.current
        answers = await self._survey(self._nodes.urls, self.outage.fail)
        return max(answers, key=lambda url: answers[url].rank)

    async def _search(self, present: str) -> str:
        """Returns a better node. A single URL may be a load balancer that has one."""
        self._failed = None
        if self._status.state == CATCHING_UP:
            # That usually passes within milliseconds.
            await asyncio.sleep(SURVEY)
        while True:
            answers = await self._survey(self._nodes.urls, lambda *_: None)
            best = max(answers, key=lambda url: answers[url].rank)
            own = answers.get(present, WORST) if self._nodes.count > 1 else WORST
            if answers[best].rank > max(own.rank, self._status.rank):
                return best
            await asyncio.sleep(SURVEY)

    async def _survey(
        self, urls: list[str], on_failure: Callable[[str, GossiperError], None]
    ) -> dict[str, Status]:
        """Asks all nodes until one answers. The first good node in the list is the only result."""
        answers: dict[str, Status] = {}
        failed: set[str] = set()
        news = asyncio.Event()

        async def ask(url: str) -> None:
            failures = 0
            while url not in answers:
                try:
                    status = Status.of(await self._nodes.probes.ask(url))
                    answers[url] = WORST if url == self._failed else status
                except GossiperError as error:
                    if isinstance(error, UnavailableError) and not is_untrusted(error):
                        failed.add(url)
                        on_failure(url, error)
                    else:
                        # If no node is better, the stream meets this error, too, and reports it.
                        answers[url] = WORST
                except Exception:
                    log.exception("can't ask %s for its status", url)
                    answers[url] = WORST
                news.set()
                failures += 1
                await pause(failures)

        tasks = [asyncio.create_task(ask(url)) for url in urls]
        clock, end = asyncio.get_running_loop().time, math.inf
        try:
            while clock() < end:
                with suppress(TimeoutError):
                    await asyncio.wait_for(news.wait(), min(SURVEY, end - clock()))
                news.clear()
                for url in urls:
                    if url in answers and answers[url].is_good:
                        return {url: answers[url]}
                    if url not in answers and url not in failed:
                        break
                else:
                    end = clock() if answers else end
                end = min(end, clock() + SURVEY) if answers else end
            return {url: answers[url] for url in urls if url in answers}
        finally:
            await cancel(*tasks)
