"""Recognizes repeated messages, in bounded memory."""

from collections import OrderedDict
from datetime import datetime, timedelta

from ._models import Message

# The size of each table. A reconnect usually repeats at most 256 messages.
WINDOW = 10_000
# After this time, nodes may accept an idempotency key for a new message.
REQUEST_LIFETIME = timedelta(hours=1)


class Seen:
    """Remembers recent ids one by one, because a message can arrive late after a gap.

    An id names a start of its publisher, and ends with a sequence number. Of older ids, only the
    highest number per start remains, which is enough to skip a replay of any length.
    """

    def __init__(self) -> None:
        self._ids: OrderedDict[str, None] = OrderedDict()
        self._floors: OrderedDict[str, int] = OrderedDict()
        self._requests: OrderedDict[tuple[str, str, int], datetime] = OrderedDict()

    def add(self, message: Message, request: str | None) -> bool:
        """Returns whether the message is new."""
        return self._add_id(message.id) and (request is None or self._add_request(message, request))

    def _add_id(self, id: str) -> bool:
        start, _, number = id.rpartition("-")
        if id in self._ids or int(number) <= self._floors.get(start, -1):
            return False
        self._ids[id] = None
        if len(self._ids) > WINDOW:
            start, _, number = self._ids.popitem(last=False)[0].rpartition("-")
            self._floors[start] = max(int(number), self._floors.pop(start, -1))
        if len(self._floors) > WINDOW:
            self._floors.popitem(last=False)
        return True

    def _add_request(self, message: Message, request: str) -> bool:
        """A request that was retried at another node can have two ids."""
        name = (message.topic, request, hash(message.payload))
        earlier = self._requests.get(name)
        if earlier is not None and abs(message.time - earlier) < REQUEST_LIFETIME:
            return False
        self._requests[name] = message.time
        self._requests.move_to_end(name)
        if len(self._requests) > WINDOW:
            self._requests.popitem(last=False)
        return True
