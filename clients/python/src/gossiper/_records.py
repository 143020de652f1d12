"""The last known change of a key, and the order of such changes."""

import math
import time
from collections.abc import Iterable
from typing import Any, NamedTuple

from ._models import Change, change_of

Name = tuple[str, str]
"""A topic and a key."""


class Record(NamedTuple):
    change: Change
    """Without a payload, it is a tombstone."""
    ends: float = math.inf
    """When the TTL ends, by `_clock.now`."""
    is_inferred: bool = False
    """No change has ended the value: a node lacked it, or its TTL ended by the client's clock.

    The tombstone then has the id and the version of that value, which may still come back.
    """

    @property
    def name(self) -> Name:
        return self.change.topic, self.change.key

    @property
    def has_value(self) -> bool:
        return self.change.payload is not None

    @property
    def has_lapsed(self) -> bool:
        """Whether its value has ended without a removal, so that a renewal may have kept it."""
        return self.change.expired or self.is_inferred


def record_of(data: dict[str, Any], now: float) -> Record:
    """Parses a value of a stream."""
    change = change_of(data["topic"], data)
    if "expires_in_ms" in data:
        return Record(change, now + data["expires_in_ms"] / 1000)
    if change.ttl is None:
        return Record(change)
    age = max(0, time.time() - data["time_ms"] / 1000)
    return Record(change, now + change.ttl - age)


def compare(one: Change, other: Change) -> int | None:
    """Returns a positive number if `one` is newer, or `None` if a version is missing to tell."""
    if one.id is None or other.id is None:
        return None
    a, b = id_parts(one.id), id_parts(other.id)
    if a == b:
        return 0
    if one.version is not None and other.version is not None:
        return 1 if (one.version, a) > (other.version, b) else -1
    return a[2] - b[2] if a[:2] == b[:2] else None


def is_older(one: Change, other: Change) -> bool:
    """Unlike `compare`, this also works for the removal of a topic."""
    return one.version is not None and other.version is not None and one.version < other.version


def is_renewal(one: Record, other: Record) -> bool:
    """Whether both hold a key with the same value and TTL."""
    a, b = one.change, other.change
    return bool(a.ttl) and (a.payload, a.ttl) == (b.payload, b.ttl)


def covers(removal: Change, value: Change) -> bool:
    """The removal of a topic has no id, and ends all values up to its version."""
    if removal.id is not None or removal.version is None or value.version is None:
        return False
    return value.version <= removal.version


def digest_of(records: Iterable[Record]) -> int:
    """Stands for some values, as in a node's event `resumed`."""
    total = 0
    for record in records:
        part = 1
        for number in (*id_parts(record.change.id or ""), record.change.version or 0, 0):
            part = (part ^ number) * 0x9E3779B97F4A7C15 % 2**64
            part ^= part >> 32
        total += part
    return total % 2**64


def id_parts(id: str) -> tuple[int, int, int]:
    """Returns the publisher, its incarnation, and the sequence number."""
    origin, incarnation, sequence = id.split("-")
    return int(origin, 16), int(incarnation, 16), int(sequence)
