"""Keeps a key with a TTL alive."""

import asyncio
import math
from contextlib import suppress
from dataclasses import replace
from typing import Self

from . import _clock
from ._arguments import duration
from ._errors import GossiperError, UnavailableError, log, warn_of
from ._failures import is_untrusted
from ._http import Response
from ._nodes import Nodes, Request, backoff
from ._pools import Pool
from ._renewals import Lane
from ._retries import Miss
from ._tasks import cancel, finish, wait_shielded

# A renewal begins after a third of the TTL, and gives each node a sixth. So three nodes can fail.
RENEW_AFTER, ATTEMPT = 1 / 3, 1 / 6
# The least time for an attempt, and the longest wait for a second node, in seconds.
ATTEMPT_MIN, REACH_MAX = 0.25, 1.0
NOT_REACHED = 202
# A hung node must not delay a deadline or a shutdown, so an unfinished opening gets only these
# seconds for its removal. After a cancellation, the removal then continues in the background.
# When the client closes, the removal is aborted, and the key expires.
UNDO_PATIENCE = 1.0


class Hold:
    """Renews a key until it is closed, and then removes it. It is no lock.

    A renewal that stays on one node is repeated at the next, because that node may be cut off.
    Renewals have no idempotency keys: repeating one does no harm, and nodes would store each key.
    """

    def __init__(self, nodes: Nodes, path: str, key: str, value: bytes, ttl: float) -> None:
        lifetime = duration("ttl", ttl)
        if ttl <= 0:
            raise ValueError(f"ttl must be positive, but got {ttl!r}")
        self.key = key
        self._owner: object = None
        self._nodes, self._ttl = nodes, ttl
        limit = min(nodes.timeout, max(ATTEMPT * ttl, ATTEMPT_MIN))
        wait = duration("ttl", min(limit / 2, REACH_MAX))
        reach = {"reach": 2, "timeout": wait} if nodes.count > 1 else {}
        query = {"lifetime": lifetime, **reach}
        self._renewal = Request("PUT", path, query, value, timeout=limit)
        # With the TTL, nodes forget the removal as soon as they would forget an expiry.
        self._removal = Request("DELETE", path, query, timeout=max(limit, REACH_MAX))
        self._renewed_at = -math.inf
        self._is_in_doubt = False
        """An attempt has failed, but a node may have applied it."""
        self._stop = asyncio.Event()
        self._pool: Pool | None = None
        self._task: asyncio.Task[None] | None = None
        """It makes the first write, or later the renewals. Closing waits for it."""
        self._closing: asyncio.Task[None] | None = None

    @property
    def is_held(self) -> bool:
        """Whether a node has stored a renewal whose TTL hasn't ended."""
        return _clock.now() < self._renewed_at + self._ttl and not self._stop.is_set()

    @property
    def _was_stored(self) -> bool:
        """Whether a node has ever confirmed a write of this hold."""
        return self._renewed_at > -math.inf

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()

    async def aclose(self) -> None:
        """Removes the key. If no node answers, it expires instead."""
        if self._pool:
            await self._pool.home.close(self._close_once, self._nodes.timeout)

    async def _open(self) -> Self:
        """The first write has its own task: if it were cancelled, it could overtake the removal."""
        pool = self._pool = await self._nodes.pools.current()
        # An earlier hold's removal of the same key must not overtake this hold's write.
        if removal := pool.renewals.removals.get(self._renewal.path):
            await asyncio.wait([removal])
        pool.residents[id(self)] = self
        self._task = asyncio.create_task(self._set())
        try:
            await asyncio.wait([self._task])
        except asyncio.CancelledError:
            self._task.add_done_callback(lambda it: it.cancelled() or it.exception())
            await wait_shielded(self._begin_closing(), min(UNDO_PATIENCE, self._nodes.timeout))
            raise
        try:
            was_aborted = self._stop.is_set() and self._task.cancelled()
            if not was_aborted:
                self._task.result()
            if self._stop.is_set():
                raise GossiperError("the client is closed")
        except BaseException as error:
            pool.residents.pop(id(self), None)
            if isinstance(error, GossiperError):
                error._is_in_doubt = self._is_in_doubt
            raise
        self._task = asyncio.create_task(self._keep())
        return self

    async def _set(self) -> None:
        """Retries the first write for `retry_for`, or until the hold closes."""
        end, failures = _clock.now() + self._nodes.retry_for, 0
        while not self._stop.is_set():
            try:
                return await self._renew()
            except UnavailableError as error:
                if _clock.now() >= end or is_untrusted(error):
                    raise
            failures += 1
            await self._rest(backoff(failures))

    async def _rest(self, seconds: float) -> None:
        """Returns early if the hold closes."""
        with suppress(TimeoutError):
            await asyncio.wait_for(self._stop.wait(), seconds)

    async def _keep(self) -> None:
        assert self._pool
        failing = self._pool.renewals.failing
        failures, period = 0, RENEW_AFTER * self._ttl
        while True:
            due = self._renewed_at + period - _clock.now()
            await self._rest(max(due, min(period / 4, REACH_MAX)))
            if self._stop.is_set():
                return
            try:
                await self._renew()
                failures = 0
                failing.discard(self)
            except UnavailableError as error:
                if not failing:
                    log.warning("can't renew the key %r: %s; retrying", self.key, error)
                failing.add(self)
            except Exception as error:
                failing.discard(self)
                if failures == 0 and not self._stop.is_set():
                    warn_of(error, "can't renew the key %r: %s; retrying", self.key, error)
                failures += 1

    async def _renew(self) -> None:
        self._renewed_at = await self._write(self._renewal)

    async def _write(self, request: Request) -> float:
        """Waits for a turn. Returns the start time of the last successful attempt."""
        assert self._pool
        lane = self._pool.renewals.lane(self._renewal.timeout)
        must_wait = lane.turns.locked()
        async with lane.turns:
            if must_wait:
                self._nodes.check_outage()
            if lane.lonely and lane.searches:
                # One search is enough. If all waited for a second node, the queue would stall.
                query = {key: it for key, it in request.query.items() if key == "lifetime"}
                began = _clock.now()
                try:
                    await self._send(lane.lonely, replace(request, query=query))
                    return began
                except GossiperError:
                    lane.lonely = None
            lane.searches += 1
            try:
                return await self._search(request, lane)
            finally:
                lane.searches -= 1

    async def _search(self, request: Request, lane: Lane) -> float:
        """Tries each node at most once, until one reaches a second node."""
        stored_at: float | None = None
        lonely: str | None = None
        failure: GossiperError = GossiperError("the hold is closed")
        for url in self._nodes.urls:
            if self._stop.is_set() and request is self._renewal:
                break
            began = _clock.now()
            try:
                response = await self._send(url, request)
            except GossiperError as error:
                failure = error
                continue
            if response.status_code != NOT_REACHED:
                lane.lonely = None
                return began
            stored_at, lonely = began, url
            self._nodes.avoid(url)
        if stored_at is None:
            raise failure
        lane.lonely = lonely
        return stored_at

    async def _send(self, url: str, request: Request) -> Response:
        try:
            outcome = await self._nodes.try_send(url, request)
        except asyncio.CancelledError:  # The program has cancelled all its tasks.
            self._is_in_doubt = True
            raise
        if not isinstance(outcome, Miss):
            return outcome
        self._is_in_doubt |= outcome.may_have_applied
        raise outcome.error

    async def _close_once(self) -> None:
        assert self._task
        closing = self._begin_closing()
        if not self._was_stored:
            await wait_shielded(closing, min(UNDO_PATIENCE, self._nodes.timeout))
        if self._was_stored:
            return await finish(closing, self._nodes.timeout)
        if not closing.done():
            log.warning("can't remove the key %r, so it will expire: no node answers", self.key)
        await cancel(closing, self._task)

    def _begin_closing(self) -> asyncio.Task[None]:
        assert self._pool
        if not self._closing:
            self._stop.set()
            self._closing = asyncio.create_task(self._close())
            self._pool.renewals.removals[self._renewal.path] = self._closing
        return self._closing

    async def _close(self) -> None:
        assert self._pool and self._task
        try:
            # A write that is under way must not overtake the removal.
            await asyncio.wait([self._task])
            # If this hold has stored nothing, a value of the key is another program's.
            if self._was_stored or self._is_in_doubt:
                await self._write(self._removal)
        except Exception as error:
            warn_of(error, "can't remove the key %r, so it will expire: %s", self.key, error)
        finally:
            renewals = self._pool.renewals
            renewals.failing.discard(self)
            if renewals.removals.get(self._renewal.path) is self._closing:
                del renewals.removals[self._renewal.path]
            self._pool.residents.pop(id(self), None)
