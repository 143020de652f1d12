"""The values that the client returns."""

import base64
import json
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Any

from ._errors import GossiperError
from ._http import Response


@dataclass(frozen=True, slots=True)
class Message:
    """A published message, or a change of `key`."""

    id: str
    topic: str
    payload: bytes
    publisher: str
    """The node that accepted the message."""
    time: datetime
    key: str | None
    removed: bool
    """Whether the message removes its key."""
    after_gap: bool
    """Whether earlier messages may have expired before the subscription got them."""
    position: str = field(repr=False)
    """Pass this as `since` to resume with the same topics, at any node."""
    author: str | None = field(default=None, repr=False)
    """The name of the token that wrote it, if that has one."""

    @property
    def text(self) -> str:
        """The payload, decoded as UTF-8."""
        return self.payload.decode()

    def json(self) -> Any:
        """Parses the payload as JSON."""
        return json.loads(self.payload)


@dataclass(frozen=True, slots=True)
class Change:
    """The new value of a key. `payload` and `value` are `None` if the key is gone.

    Only the topic, the key, and the payload count in comparisons. The other fields are `None` if
    the node doesn't say.
    """

    topic: str
    key: str
    payload: bytes | None
    id: str | None = field(default=None, compare=False, repr=False)
    """The id of the write. Pass it as `if_match` to replace only this value."""
    version: int | None = field(default=None, compare=False, repr=False)
    """Of two changes of a key, the one with the higher version wins."""
    time: datetime | None = field(default=None, compare=False, repr=False)
    publisher: str | None = field(default=None, compare=False, repr=False)
    """The node that accepted the write."""
    author: str | None = field(default=None, compare=False, repr=False)
    """The name of the token that made the write."""
    ttl: float | None = field(default=None, compare=False, repr=False)
    """The TTL in seconds, as it was set."""
    expired: bool = field(default=False, compare=False, repr=False)
    """Whether the key is gone because its TTL has ended."""

    @property
    def value(self) -> str | None:
        """The payload, decoded as UTF-8."""
        return None if self.payload is None else self.payload.decode()


@dataclass(frozen=True, slots=True)
class Revision:
    """A change in the history of a key. `payload` and `value` are `None` for a removal."""

    id: str
    payload: bytes | None
    version: int
    time: datetime
    publisher: str
    author: str | None
    ttl: float | None
    is_current: bool
    """Whether this change decides the key."""
    conflict_with: list[str]
    """The ids of conditional writes that other nodes accepted for the same value."""

    @property
    def value(self) -> str | None:
        """The payload, decoded as UTF-8."""
        return None if self.payload is None else self.payload.decode()


@dataclass(frozen=True, slots=True)
class ImportPlan:
    """The keys of an import, by what it does with them."""

    added: list[str]
    changed: list[str]
    removed: list[str]
    unchanged: list[str]


@dataclass(frozen=True, slots=True)
class _Reach:
    reached: bool
    """It is false only in the receipt of a `ReachError`."""
    at: list[str]
    """With `reach` or `zones`, the nodes that have confirmed."""
    lacking: list[str]
    """With `reach` or `zones`, the nodes that haven't."""
    zones: list[str] = field(default_factory=list, kw_only=True)
    """With `reach` or `zones`, the zones of the nodes that have confirmed."""


@dataclass(frozen=True, slots=True)
class Receipt(_Reach):
    """A node has stored the message."""

    id: str


@dataclass(frozen=True, slots=True)
class BatchReceipt(_Reach):
    """A node has stored all messages of the batch."""

    ids: list[str]


@dataclass(frozen=True, slots=True)
class Member:
    """A node of the cluster, and whether the answering node can reach it."""

    name: str
    connected: bool
    addresses: list[str]
    zone: str | None = None


def json_of(response: Response, field: str) -> dict[str, Any]:
    """Parses an answer. A node's answer always has `field`."""
    with suppress(ValueError):
        answer = response.json()
        if isinstance(answer, dict) and field in answer:
            return answer
    raise GossiperError(f"{response.url} doesn't answer like a node")


def payload_of(data: dict[str, Any]) -> bytes:
    text: str | None = data.get("payload")
    return base64.b64decode(data["payload_base64"]) if text is None else text.encode()


def payload_fields(payload: bytes) -> dict[str, str]:
    try:
        return {"payload": payload.decode()}
    except UnicodeDecodeError:
        return {"payload_base64": base64.b64encode(payload).decode()}


def change_of(topic: str, data: dict[str, Any]) -> Change:
    return Change(
        topic,
        data["key"],
        None if data.get("removed") else payload_of(data),
        id=data.get("id"),
        version=data.get("version"),
        time=_time_of(data) if "time_ms" in data else None,
        publisher=data.get("publisher"),
        author=data.get("author"),
        ttl=_ttl_of(data),
    )


def revision_of(data: dict[str, Any]) -> Revision:
    return Revision(
        id=data["id"],
        payload=None if data.get("removed") else payload_of(data),
        version=data["version"],
        time=_time_of(data),
        publisher=data["publisher"],
        author=data.get("author"),
        ttl=_ttl_of(data),
        is_current=data.get("current", False),
        conflict_with=data.get("conflict_with", []),
    )


def _time_of(data: dict[str, Any]) -> datetime:
    return datetime.fromtimestamp(data["time_ms"] / 1000, UTC)


def _ttl_of(data: dict[str, Any]) -> float | None:
    return data["lifetime_ms"] / 1000 if data.get("lifetime_ms") else None


def message_of(data: dict[str, Any], position: str, after_gap: bool) -> Message:
    return Message(
        id=data["id"],
        topic=data["topic"],
        payload=payload_of(data),
        publisher=data["publisher"],
        time=_time_of(data),
        key=data.get("key"),
        removed=data.get("removed", False),
        after_gap=after_gap,
        position=position,
        author=data.get("author"),
    )
