"""Keeps a view's entries and its cache file up to date."""

import asyncio
import math
import time
from collections.abc import Callable

from . import _clock
from ._cache import Cache
from ._cursors import Event
from ._errors import UnavailableError, log
from ._models import Change
from ._nodes import Nodes
from ._records import Name, Record, is_renewal
from ._replica import Memory, Replica
from ._threads import in_thread
from ._watch import SILENCE, Watch

# The least time between two writes of the cache file, in seconds.
SAVE_PAUSE = 0.25
# While keys are only renewed, the file is written after this part of the shortest TTL.
REFRESH_SHARE = 0.1
# A renewal is written at least these seconds before its key would expire in the file. That is twice
# the file's usual lag.
EXPIRY_MARGIN = 1.0
# After an unexpected exception, the view waits these seconds before it tries again.
FAILURE_PAUSE = 1.0


class Follower:
    """One event loop runs it. Any thread may read `entries` and the properties.

    A connection's first values come in any order, so they wait in `_pending` and appear together.
    """

    def __init__(
        self, nodes: Nodes, pattern: str, prefix: str, cache: Cache | None, renewals: bool
    ) -> None:
        self.entries: dict[str, Change] = {}
        self.notify: Callable[[list[Change]], None] = lambda _: None
        self._nodes, self._cache = nodes, cache
        self._replica = Replica([pattern], prefix, renewals=renewals)
        self._watch = Watch(nodes, self._replica)
        self._pending: dict[str, Change] = {}
        self._is_current = False
        """Whether the entries were current when the watch last heard from its node."""
        self._inherited_until: float | None = None
        self._is_saved = True
        self._saving: asyncio.Task[None] | None = None
        self._next_save = -math.inf
        self._saved_records: dict[Name, Record] = {}
        """The records of the last write."""
        self._refresh_period_end = math.inf
        """When `REFRESH_SHARE` of the shortest TTL has passed since the last write."""
        self._next_refresh = math.inf
        """When to write the renewals that the file lacks. It is infinite if there are none."""

    @property
    def is_current(self) -> bool:
        """It ends by itself, so it is also right if the event loop is blocked or gone."""
        return self._is_current and _clock.now() < self._fresh_until

    @property
    def _fresh_until(self) -> float:
        inherited = self._inherited_until
        return self._watch.fresh_until if inherited is None else inherited

    @property
    def problem(self) -> str | None:
        if self.is_current:
            return None
        error = self._watch.outage.error
        return str(error) if error and not self._replica.is_showable else self._replica.problem

    @property
    def lost_keys(self) -> list[str]:
        return sorted(key for _, key in self._replica.lost.names.copy())

    def forked(self) -> "Follower":
        """Returns a follower for the child of a fork, which may have come in mid-update."""
        old = self._replica
        child = Follower(self._nodes, old.patterns[0], old.prefix, self._cache, old.renewals)
        child._adopt(old.memory)
        child._replica.lost.names = old.lost.names.copy()
        child.entries, child.notify = self.entries, self.notify
        for key in self.entries.keys() - child._pending.keys():
            child._pending[key] = Change(self.entries[key].topic, key, None)
        child._is_current, child._inherited_until = self._is_current, self._fresh_until
        return child

    async def start(self) -> None:
        """Returns when the entries are complete, from a node or else from the cache file."""
        memory = await in_thread(self._cache.load) if self._cache else None
        if memory:
            self._adopt(memory)
            self._watch.outage.outlasts_distrust = True
        # A large file takes seconds to load, and no node has been asked during that time.
        nodes, began = self._nodes, _clock.now()
        progress_at = began
        while not self._replica.is_complete:
            if any(event.kind == "message" for event in await self._step()):
                progress_at = _clock.now()
            now, outage = _clock.now(), self._watch.outage
            if self._replica.is_complete:
                break
            if memory and (outage.is_total or now >= progress_at + SILENCE):
                reason = outage.error or "no node has sent the values yet"
                log.warning("%s; starting from the cache file", reason)
                self._fall_back()
                return
            is_stuck = outage.is_total or now >= progress_at + nodes.timeout * nodes.count
            if is_stuck and now >= began + nodes.retry_for:
                raise outage.error or UnavailableError(
                    f"no node has sent all values within {now - began:.0f} s: "
                    "a new node first waits for its peers"
                )
        self._is_saved = False
        await self._save_now()

    async def follow(self) -> None:
        """Runs until it is cancelled, or the client closes."""
        self._watch.outlasts_refusals = True
        self._watch.outage.has_begun = True
        while True:
            try:
                await self._advance()
            except Exception:
                self._is_current = False
                if self._nodes.pools.is_closed:
                    return
                log.exception("a view has failed; reconnecting")
                await self._reset()
                await asyncio.sleep(FAILURE_PAUSE)

    async def close(self) -> None:
        self._is_current = False
        self._is_saved &= self._next_refresh == math.inf
        await self._watch.close()
        await self._save_now()

    async def _reset(self) -> None:
        try:
            await self._watch.close()
            self._replica.handle(Event("", "lost", None), _clock.now())
        except Exception:
            log.exception("a view has failed again while it disconnected")

    async def _advance(self) -> None:
        is_saving = self._saving is not None and not self._saving.done()
        is_busy = self._must_save or is_saving
        self._watch.rests_until = -math.inf if is_busy else self._next_refresh
        await self._step()
        is_idle = self._saving is None or self._saving.done()
        if self._must_save and is_idle and _clock.now() >= self._next_save:
            self._saving = asyncio.create_task(self._save())

    def _adopt(self, memory: Memory) -> None:
        old = self._replica
        replica = Replica(old.patterns, old.prefix, memory, old.renewals)
        self._replica, self._watch = replica, Watch(self._nodes, replica)
        self._pending = {key: record.change for (_, key), record in replica.records.items()}

    def _fall_back(self) -> None:
        self._pending.update((it.key, it) for it in self._replica.expire(_clock.now()))
        self._publish(list(self._pending.values()))

    async def _step(self) -> list[Event]:
        events, now, replica = await self._watch.read(), _clock.now(), self._replica
        cluster, was_live = replica.cluster, replica.is_live
        for event in events:
            updates = replica.handle(event, now)
            self._pending.update((it.key, it) for it in updates)
            if replica.is_showable:
                self._publish(list(self._pending.values()))
            else:
                self._publish([it for it in updates if it.expired])
        self._is_saved &= replica.cluster == cluster
        if self._next_refresh < math.inf and replica.is_live != was_live:
            self._is_saved = False
        # Without renewals, only a live node extends the TTLs.
        if now >= self._next_refresh and (replica.renewals or replica.is_live):
            self._is_saved = False
        if replica.is_live:
            self._inherited_until = None
        if self._inherited_until is None:
            self._is_current = replica.is_current
        return events

    def _publish(self, updates: list[Change]) -> None:
        if not updates:
            return
        entries = self.entries
        changes = [
            it
            for it in updates
            if it.payload != (entries[it.key].payload if it.key in entries else None)
        ]
        # Other threads see one `update` as a single step. With removals, it takes a copy.
        if len(changes) > 1 and any(it.payload is None for it in changes):
            entries = entries.copy()
        entries.update({it.key: it for it in updates if it.payload is not None})
        for update in updates:
            del self._pending[update.key]
            if update.payload is None:
                entries.pop(update.key, None)
        self.entries = entries
        if not self._pending:
            # Otherwise, each later iteration would scan all the deleted slots.
            self._pending.clear()
        self._schedule_save(updates)
        if changes:
            self.notify(changes)

    def _schedule_save(self, updates: list[Change]) -> None:
        """A renewal waits for the next refresh, and any other update is written at once."""
        for update in updates:
            saved = self._saved_records.get((update.topic, update.key))
            if saved is None or not is_renewal(saved, Record(update)):
                self._is_saved = False
                return
            due = min(self._refresh_period_end, saved.ends - EXPIRY_MARGIN)
            self._next_refresh = min(self._next_refresh, due)

    @property
    def _must_save(self) -> bool:
        """Only values that were complete at a node go into the file."""
        is_whole = self._replica.is_complete and not self._pending
        return self._cache is not None and is_whole and not self._is_saved

    async def _save_now(self) -> None:
        if self._saving:
            await asyncio.wait([self._saving])
        if self._must_save:
            await self._save()

    async def _save(self) -> None:
        assert self._cache is not None
        cache, memory, began = self._cache, self._replica.memory, _clock.now()
        self._is_saved, self._saved_records = True, memory.records
        ttls = (it.change.ttl or math.inf for it in memory.records.values())
        self._refresh_period_end = began + max(1, REFRESH_SHARE * min(ttls, default=math.inf))
        # A view without renewals must assume that its keys are renewed all the time.
        self._next_refresh = math.inf if self._replica.renewals else self._refresh_period_end

        def save() -> tuple[bool, float]:
            before = time.thread_time()
            return cache.save(memory), time.thread_time() - before

        is_saved, cost = False, 0.0
        try:
            is_saved, cost = await in_thread(save)
        except Exception:
            log.exception("can't write a view's cache file; retrying")
        finally:
            self._is_saved &= is_saved
        # A large view spends at most a tenth of a core on the file. Waiting for the disk doesn't
        # count, or a stall of one second would delay the next write by nine more.
        self._next_save = _clock.now() + max(SAVE_PAUSE if is_saved else SILENCE, 9 * cost)
