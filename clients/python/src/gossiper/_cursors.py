"""Decides, without I/O, what a subscription delivers and where it resumes."""

from typing import Any, NamedTuple, Protocol, TypeVar

from ._errors import log
from ._models import Message, message_of
from ._seen import Seen

T = TypeVar("T")


class Event(NamedTuple):
    id: str
    kind: str
    data: Any


class Progress(NamedTuple):
    messages: int
    """How many messages have arrived, including repeated ones."""
    exact: str
    """The id of the last event. If it is short, only one node accepts it."""
    portable: str
    """The last long id, which every node accepts."""


class Cursor(Protocol[T]):
    has_trailing_gap: bool
    """A notice of a gap has come, and no item has carried it to the application yet."""

    def handle(self, event: Event) -> list[T]:
        """Returns the items to deliver."""


class MessageCursor:
    def __init__(self, patterns: list[str], since: str, reader: str | None = None) -> None:
        if not isinstance(since, str):
            raise TypeError(f'since is "now", "start", or a position, but got {since!r}')
        if since == "latest":
            raise ValueError("use latest() to follow the newest values")
        self.patterns = patterns
        self.progress = Progress(0, "", since)
        self._reader = reader
        self._seen = Seen()
        self.has_trailing_gap = False

    def begin(self) -> dict[str, Any]:
        """Returns the query of a new connection."""
        # A load balancer can change the node at any time, so short ids are of no use here.
        query = {"topic": self.patterns, "from": self.progress.portable}
        # A reader also resumes by position, because the next node may not have heard of it.
        if self._reader is not None and not self.progress.exact:
            query["reader"] = self._reader
        return query

    def handle(self, event: Event) -> list[Message]:
        count, _, portable = self.progress
        if "." in event.id or "." not in portable:
            portable = event.id
        self.progress = Progress(count + (event.kind == "message"), event.id, portable)
        if event.kind == "truncated":
            log.warning("messages of %s may have expired unread", ", ".join(self.patterns))
            self.has_trailing_gap = True
        elif event.kind == "message":
            message = message_of(event.data, portable, self.has_trailing_gap)
            if self._seen.add(message, event.data.get("request")):
                self.has_trailing_gap = False
                return [message]
        return []
