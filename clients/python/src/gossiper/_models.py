"""The values that the client returns."""

import base64
import json
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Any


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

    @property
    def text(self) -> str:
        """The payload, decoded as UTF-8."""
        return self.payload.decode()

    def json(self) -> Any:
        """Parses the payload as JSON."""
        return json.loads(self.payload)


@dataclass(frozen=True, slots=True)
class Change:
    """The new value of a key. `payload` and `value` are `None` if the key is gone."""

    topic: str
    key: str
    payload: bytes | None

    @property
    def value(self) -> str | None:
        """The payload, decoded as UTF-8."""
        return None if self.payload is None else self.payload.decode()


@dataclass(frozen=True, slots=True)
class _Reach:
    reached: bool
    """False if fewer than `reach` nodes confirmed in time. The others get the message later."""
    at: list[str]
    """With `reach`, the nodes that have confirmed."""
    lacking: list[str]
    """With `reach`, the nodes that haven't."""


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


def payload_of(data: dict[str, Any]) -> bytes:
    text: str | None = data.get("payload")
    return base64.b64decode(data["payload_base64"]) if text is None else text.encode()


def message_of(data: dict[str, Any], position: str, after_gap: bool) -> Message:
    return Message(
        id=data["id"],
        topic=data["topic"],
        payload=payload_of(data),
        publisher=data["publisher"],
        time=datetime.fromtimestamp(data["time_ms"] / 1000, UTC),
        key=data.get("key"),
        removed=data.get("removed", False),
        after_gap=after_gap,
        position=position,
    )
