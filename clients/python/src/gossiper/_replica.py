"""Merges the values of one node after another, so that no key goes backwards. It does no I/O."""

import math
import time
from collections import OrderedDict
from collections.abc import Iterator
from dataclasses import replace
from typing import Any, NamedTuple

from . import _clock
from ._cursors import Event
from ._errors import log
from ._grace import Grace
from ._lost import LostKeys
from ._models import Change
from ._records import Name, Record, compare, covers, digest_of, is_older, is_renewal, record_of
from ._status import CATCHING_UP, CAUGHT_UP, ISOLATED, Status, are_foreign

# All times are in seconds.
# A node that catches up usually needs less. After that, its values are better than none.
CATCH_UP_WAIT = 2.0
# A node without seeds that restarts empty takes itself for a cluster, until its peers find it.
PROBATION = 10.0
# While the client changes nodes, TTLs wait this long: the next node may have their renewals.
FAILOVER_WAIT = 2.0
# How far the clocks of the client and of a node may differ. Beyond it, new keys can be late.
CLOCK_TOLERANCE = 60.0
TOMBSTONES_MAX = 10_000
# Nodes forget tombstones. That of an expired value can go an hour after its TTL if a limit passes
# it, and otherwise stays for the retention, by default a week. So a missing tombstone only
# suggests a loss to a replica that has been current within this time.
AWAY_MAX = 24 * 3600.0
# Judging the values that a node lacks takes a scan. The removed topics of this time share one.
RECHECK_STEP = 1.0


class Memory(NamedTuple):
    """The part of a replica that outlasts a connection, a fork, or with a cache file a restart."""

    records: dict[Name, Record]
    position: str = ""
    current_at: float = 0
    """When the records were last known to be current, by `time.time`."""
    members: int = 0
    cluster: frozenset[str] = frozenset()
    """The ids of the cluster that the records are from, if a node has named them."""


class Replica:
    """The client's copy of some keys. Each connection brings all values again, then changes.

    - A newer change of a key replaces an older one, whichever node sends it.
    - Only a *trusted* node proves by its silence that a key is gone, and only it can add a key
      that is older than the time when the replica was last current. A trusted node has caught up.
      One that knows fewer members than the replica must outlast `PROBATION`.
      Members that the node knows to have left count as known.
    - If a trusted node keeps an older value, the replica's change is *lost*, unless that change
      only renews the node's value. The replica keeps a lost change, but isn't current.
    - A value without a TTL that a trusted node lacks is lost, too, unless the node has a tombstone
      for the key or its topic, or belongs to another cluster.
    - Records that were loaded from a `Memory` are discarded if a node that has caught up belongs
      to another cluster.
    - The node ends the TTLs of the values that it has. The replica ends the others. An expired
      value doesn't return.
    - A *run* of changes that the node marks as `together` takes effect with its last one.
    - A node that has `resumed` leaves out values, and sends their digest. If the values that it
      hasn't mentioned have that digest, they count as sent. Otherwise, the connection is void.
    - Without `renewals`, held keys get some `Grace` when the replica loses a current node.

    Besides a node's events, it takes `connected`, `lost`, and `tick` from its `Watch`.
    """

    def __init__(
        self, patterns: list[str], prefix: str, memory: Memory | None = None, renewals: bool = True
    ) -> None:
        self.patterns, self.prefix = patterns, prefix
        memory = memory or Memory({})
        self.records, self.position, self._current_at, self._members, self.cluster = memory
        self.lost = LostKeys()
        self.renewals = renewals
        self._grace = Grace([] if renewals else self.records.values())
        self._loaded = set(self.records)
        """The keys whose records are from `memory`, while its cluster is in doubt."""
        self._is_unmarked = not self.cluster
        """The records may be from any cluster, until the replica has been current."""
        self.is_complete = False
        """Whether a node has sent all its values once."""
        self._tombstones = OrderedDict.fromkeys(
            name for name, record in self.records.items() if not record.has_value
        )
        self._updates: list[Change] = []
        self._status = Status(ISOLATED)
        self._node_cluster: frozenset[str] = frozenset()
        self._former_members: int | None = None
        """The headers of a stream don't say, so this is `None` until its first event."""
        self._has_all = False
        """Whether the present node has sent `live`."""
        self._next_position = ""
        """The node's last position. It takes effect when the values before it are merged."""
        self._live_until = _clock.now()
        self._lose(self._live_until)

    @property
    def memory(self) -> Memory:
        records = dict(self.records)
        for name, end in self._grace.if_begun(self._confirmed()).items():
            if name in records and end > records[name].ends:
                records[name] = records[name]._replace(ends=end)
        return Memory(records, self.position, self._current_at, self._members, self.cluster)

    @property
    def away(self) -> int:
        """The seconds since it was last current."""
        return max(0, math.ceil(time.time() - self._current_at))

    @property
    def is_idle(self) -> bool:
        """Whether it is current, and needs no ticks."""
        has_timer = min(self._recheck_at, self._next_end) < math.inf or self.lost.has_suspects
        return self.is_current and not (has_timer or self._grace.ends)

    def on_idle_heartbeat(self, now: float) -> None:
        """A shortcut for `handle`."""
        self._current_at = time.time()
        if not self.renewals:
            self._grace.on_sign(now)

    @property
    def is_live(self) -> bool:
        """Whether all values of the present node are merged."""
        return self._has_all and self._is_usable

    @property
    def is_showable(self) -> bool:
        """A node holds `live` back while a key is damaged. That must not stop the other keys."""
        return self.is_live or bool(self._damaged)

    @property
    def is_current(self) -> bool:
        return self.is_live and self._is_trusted and not (self._damaged or self.lost.names)

    @property
    def problem(self) -> str:
        """Why the replica isn't current, though its node answers. Any thread may ask."""
        state, up, members = self._status
        if self.lost.names:
            return self.lost.describe()
        if damaged := self._damaged.copy():
            return f"the key {min(damaged)[1]!r} is damaged, and waits for a repair"
        if state in (CATCHING_UP, ISOLATED) and members:
            return f"the node is {state.replace('_', ' ')}, with {up} of {members} members up"
        if self._has_all and self._is_on_probation and not self._is_trusted:
            return "the node knows fewer members than the last one, and may have lost its data"
        return "no node has sent all its values lately"

    def handle(self, event: Event, now: float) -> list[Change]:
        """Returns the records that are new, including renewals."""
        match event.kind:
            case "lost":
                self._lose(now)
            case "connected" | "restarted":
                self._begin(now)
                if event.kind == "connected":
                    self._status, self._former_members = event.data, None
            case "status":
                self._take_status(event.data, now)
            case _ if self._is_void:
                pass
            case "resumed":
                self._resume(int(event.data["digest"], 16))
            case "live":
                self._has_all = True
            case "message" | "removed" | "truncated" if "key" in event.data:
                self._gather(event, now)
        self._judge(now, must_merge=event.kind == "live")
        if not (self._has_all and self._is_trusted):
            self._grace.begin(self._confirmed())
        elif not self.renewals and event.kind != "tick" and self._grace.on_sign(now):
            self._merge_all(now)
        if self._has_all and self._is_trusted and now >= self._recheck_at:
            self._judge_lacking(now)
        if self._has_all and self._is_trusted and event.kind in ("tick", "live"):
            self.lost.declare_due(now)
        self._note_cluster()
        has_waited = self._has_all or now >= self._live_until + FAILOVER_WAIT
        if event.kind == "tick" and self._is_usable and has_waited:
            self._expire(now)
        if self.is_current and event.kind != "tick":
            self._current_at, self._is_unmarked = time.time(), False
        if self._has_all and "." in event.id and not self._run:
            self._next_position = event.id
        if self.is_live:
            self.is_complete = True
            self.position, self._next_position = self._next_position or self.position, ""
        return self._take_updates()

    def expire(self, now: float) -> list[Change]:
        """Ends the TTLs that are due, without waiting for a node."""
        self._expire(now)
        return self._take_updates()

    def _take_updates(self) -> list[Change]:
        updates, self._updates = self._updates, []
        return updates

    def _take_status(self, data: dict[str, Any], now: float) -> None:
        self._status, self._former_members = Status.of_event(data), data.get("former_members", 0)
        before, self._node_cluster = self._node_cluster, frozenset(data.get("cluster", ()))
        if self.lost and self._node_cluster != before:
            self._recheck_at = now
        # The node sends `removed` for its own keys, so this only matters for those that it lacks.
        if (removed := data.get("removed_topic")) and (self.lost or not self.is_current):
            topic, version = removed["topic"], removed["version"]
            self._removed_topics[topic] = max(version, self._removed_topics.get(topic, 0))
            self._recheck_at = min(self._recheck_at, now + RECHECK_STEP)

    def _lose(self, now: float) -> None:
        self._status = Status(ISOLATED)
        self._node_cluster = frozenset()
        self._is_foreign = False
        """The node has caught up, and belongs to another cluster than the records."""
        self._lagging_since: float | None = None
        self._is_on_probation = False
        """It stays if the node finds more members, because their values come later."""
        self._begin(now)

    def _begin(self, now: float) -> None:
        if self._has_all:
            self._live_until = now
            self._grace.begin(self._confirmed())
        self._began = now
        self._at_node: dict[Name, Record] = {}
        """The node's values, and its tombstones for values of the replica."""
        self._damaged: set[Name] = set()
        self._run: dict[Name, Event] = {}
        self._next_position = ""
        self._has_all = self._is_trusted = self._is_usable = self._is_void = False
        self._recheck_at = math.inf
        """When to judge the values that the node lacks."""
        self._removed_topics: dict[str, int] = {}
        """The versions of the node's tombstones of topics, until that time."""
        self.has_doubt = False
        """It needs all values and tombstones: it keeps a value that the node lacks, or is void."""
        self._next_end = -math.inf
        """No TTL that is up to the replica ends before this."""

    def _judge(self, now: float, must_merge: bool) -> None:
        """Decides how far to believe the node. If that is further than before, it merges again."""
        state, _, members = self._status
        self._members = max(self._members, members)
        if state != CATCHING_UP:
            self._lagging_since = None
        elif self._lagging_since is None:
            self._lagging_since = now
        is_usable = self._lagging_since is None or now >= self._lagging_since + CATCH_UP_WAIT
        is_trusted = state == CAUGHT_UP
        has_forgotten = members + (self._former_members or 0) < self._members
        if has_forgotten and self._former_members is None:
            is_trusted = False
        self._is_on_probation |= is_trusted and has_forgotten
        if self._is_on_probation:
            is_trusted &= now >= self._began + PROBATION
        if is_trusted and members:
            self._members = members
        must_merge |= is_usable > self._is_usable or is_trusted > self._is_trusted
        is_foreign = state == CAUGHT_UP and are_foreign(self.cluster, self._node_cluster)
        if is_foreign and not self._is_foreign and self._loaded:
            log.warning("the cache file is from another cluster; discarding its values")
            self._current_at, must_merge = 0, True
        self._is_usable, self._is_trusted, self._is_foreign = is_usable, is_trusted, is_foreign
        if must_merge and is_usable:
            self._merge_all(now)

    def _note_cluster(self) -> None:
        """The records only count as those of another cluster once they agree with its node."""
        agrees = self.is_current and not self.lost.has_suspects
        if self._node_cluster and (agrees or not are_foreign(self.cluster, self._node_cluster)):
            self.cluster = self._node_cluster
            self._loaded.clear()

    def _confirmed(self) -> Iterator[Record]:
        """The records that the present node has, too."""
        yield from (it for name, it in self._at_node.items() if self.records.get(name) is it)

    def _resume(self, digest: int) -> None:
        mentioned = self._at_node.keys() | self._damaged
        values = (it for name, it in self.records.items() if it.has_value and name not in mentioned)
        # Without renewals, the ids of held keys are out of date, so the node sends all of those.
        kept = [it for it in values if self.renewals or it.ends == math.inf]
        if digest_of(kept) != digest:
            self._is_void = self.has_doubt = True
            return
        for record in kept:
            self._at_node[record.name] = record
            self._loaded.discard(record.name)
            self.lost.clear(record.name)

    def _gather(self, event: Event, now: float) -> None:
        name = event.data["topic"], event.data["key"]
        self._run.pop(name, None)
        self._run[name] = event
        if not event.data.get("together"):
            run, self._run = self._run, {}
            for change in run.values():
                self._hear(change, now)

    def _hear(self, event: Event, now: float) -> None:
        name = topic, key = event.data["topic"], event.data["key"]
        if event.kind == "truncated":
            self._damaged.add(name)
            log.warning("the key %r of %r is damaged, and waits for a repair", key, topic)
            return
        self._damaged.discard(name)
        if event.kind == "message":
            record = record_of(event.data, now)
        else:
            id, version = event.data.get("id"), event.data.get("version")
            expired = event.data.get("reason") == "expired"
            record = Record(Change(topic, key, None, id=id, version=version, expired=expired))
        held = self.records.get(name)
        had_ours = held is not None and self._at_node.get(name) is held
        self._at_node[name] = record
        if self._is_usable or not (record.has_value or (held and held.has_value)):
            self._merge(record, now, had_ours, is_change=self._has_all)

    def _merge_all(self, now: float) -> None:
        for record in list(self._at_node.values()):
            if self.records.get(record.name) is not record:
                self._merge(record, now, had_ours=False, is_change=False)
        if self._has_all and self._is_trusted:
            for name in sorted(self._loaded) if self._is_foreign else []:
                self._discard(name)
            self._recheck_at = now

    def _judge_lacking(self, now: float) -> None:
        """Ends each value that a trusted node lacks, unless the cluster has lost it."""
        present = self._at_node.keys() | self._damaged
        is_recent = not self._is_unmarked and time.time() <= self._current_at + AWAY_MAX
        removed_topics, self._removed_topics = self._removed_topics, {}
        dropped, self.has_doubt = [], False
        for name in sorted(self.records.keys() - present):
            if not (held := self.records.get(name)) or not held.has_value:
                continue
            # The versions of two clusters say nothing about each other.
            version = None if self._is_foreign else removed_topics.get(name[0])
            if now < self._grace.end_of(name):
                self._next_end = min(self._next_end, held.ends)
            elif version is not None and (held.change.version or 0) <= version:
                self._store(Record(Change(*name, None, id=held.change.id, version=version)))
            elif held.ends < math.inf:
                self._infer_end(held, expired=held.ends <= _clock.now())
            elif not self._is_foreign and (is_recent or name in self.lost):
                self.lost.suspect(name, now)
                present.add(name)
                self.has_doubt = True
            else:
                self._infer_end(held, expired=False)
                dropped.append(name)
        self.lost.retain(present)
        self._recheck_at = math.inf
        if dropped:
            log.warning(
                "dropping %d keys that the cluster lacks, such as %s", len(dropped), dropped[:10]
            )

    def _merge(self, told: Record, now: float, had_ours: bool, is_change: bool) -> None:
        """`had_ours` says that the node has replaced the replica's very record with `told`.

        `is_change` says that it has arrived just now, and after the node's first values.
        """
        if self._is_foreign and told.name in self._loaded:
            self._discard(told.name)
        held = self.records.get(told.name)
        order = None if held is None else compare(told.change, held.change)
        if held and (order or 0) < 0 and is_renewal(told, held):
            # The later renewals may never come: the stream skips them, or a power failure has
            # undone them. The newer version still refuses older changes.
            told, order = held._replace(ends=max(held.ends, told.ends)), 0
            self._at_node[told.name] = told
        is_lacking = bool(held and held.has_value and (order or 0) < 0)
        if self._is_trusted and not told.has_value and not is_lacking:
            self.lost.clear(told.name)
        if told.has_value:
            is_spent = _is_spent(told, held, order, is_change, now)
            if not is_spent and self._accepts(told, held, order, had_ours, is_change):
                self._store(told)
                return
            # A node that lacks the removal of a topic has the value whose id the tombstone has.
            if self._is_trusted and order is not None and (order < 0 or told.ends == math.inf):
                self.lost.suspect(told.name, now)
            if not self.renewals:
                self._next_end = min(self._next_end, told.ends)
        elif told.change.expired and now < self._grace.end_of(told.name):
            pass
        elif held and held.has_value and not self._has_all:
            pass  # Removals follow the first values, which may have replaced pointers to them.
        elif told.change.id is not None and (held is None or (order or 0) >= 0):
            self._store(told)
        elif held is None or not held.has_value:
            del self._at_node[told.name]
        elif covers(told.change, held.change):
            self._store(Record(replace(told.change, id=held.change.id)))
        elif self._is_trusted and is_lacking and not (had_ours and told.change.expired):
            # Unless the node had an earlier renewal of the value, an older removal only shows that
            # the node lacks the value.
            del self._at_node[told.name]
            self._recheck_at = now
        elif (had_ours and not is_older(told.change, held.change)) or self._is_trusted:
            self._infer_end(held, told.change.expired)
        if held and self.records.get(told.name) is held:
            self._next_end = min(self._next_end, held.ends)

    def _accepts(
        self, told: Record, held: Record | None, order: int | None, had_ours: bool, is_change: bool
    ) -> bool:
        assert told.change.time is not None
        if held and held.has_lapsed and told.change.ttl and self._is_trusted and not self.renewals:
            # The order doesn't matter, and no later renewal would correct a refusal.
            return True
        if held is None or held.is_inferred:
            if self._is_trusted:
                return order is None or order >= 0
            # A node that is behind may still have a key that was removed long ago.
            is_recent = told.change.time.timestamp() >= self._current_at - CLOCK_TOLERANCE
            if not is_recent and not (is_change and self._status.state == ISOLATED):
                return False
        if held is None:
            return True
        if order is not None:
            return order >= 0 if held.has_value else order > 0
        is_later = held.change.time is None or told.change.time >= held.change.time
        return is_later or had_ours or self._is_trusted

    def _expire(self, now: float) -> None:
        if now < self._next_end:
            return
        self._next_end = math.inf
        for name, record in list(self.records.items()):
            told = self._at_node.get(name)
            if told is record:
                continue
            if told and self._is_trusted and self._has_all and not self.renewals:
                # A value that outlasts its TTL at the node was renewed, and so is the newer one.
                if told.ends + FAILOVER_WAIT <= now:
                    self._store(told)
                    continue
                self._next_end = min(self._next_end, told.ends + FAILOVER_WAIT)
            ends = max(record.ends, self._grace.end_of(name))
            if ends <= now:
                self._infer_end(record, expired=True)
            else:
                self._next_end = min(self._next_end, ends)

    def _infer_end(self, held: Record, expired: bool) -> None:
        change = replace(held.change, payload=None, ttl=None, expired=expired)
        self._store(Record(change, is_inferred=True))

    def _discard(self, name: Name) -> None:
        """Forgets a record from another cluster, whose version means nothing here."""
        self._loaded.discard(name)
        self._tombstones.pop(name, None)
        self.lost.clear(name)
        if (held := self.records.pop(name, None)) and held.has_value:
            self._updates.append(Change(*name, None))

    def _store(self, record: Record) -> None:
        name = record.name
        if not record.is_inferred:
            self._loaded.discard(name)
            self.lost.clear(name)
        held, self.records[name] = self.records.get(name), record
        if self._grace.ends and not (held and held.change.ttl == record.change.ttl):
            self._grace.ends.pop(name, None)
        if record.has_value or (held and held.has_value):
            self._updates.append(record.change)
        self._tombstones.pop(name, None)
        if record.has_value:
            return
        if (at_node := self._at_node.get(name)) and not at_node.has_value:
            del self._at_node[name]
        self._tombstones[name] = None
        if len(self._tombstones) > TOMBSTONES_MAX:
            del self.records[self._tombstones.popitem(last=False)[0]]


def _is_spent(
    told: Record, held: Record | None, order: int | None, is_change: bool, now: float
) -> bool:
    """Whether a value must not add its key to the replica, because its TTL is over.

    A node reports an expiry up to a second late, and its clock may lag behind the client's. So a
    value that has lapsed here only returns if the node has a later renewal, or gives the value
    clearly more time.
    """
    if held.has_value if held else is_change:
        return False
    is_known = held is not None and held.has_lapsed and (order or 0) <= 0
    return told.ends <= now + (FAILOVER_WAIT if is_known else 0)
