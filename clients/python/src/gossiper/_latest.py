"""`latest()`: the values of a replica, as a series of changes."""

from contextlib import suppress

from . import _clock
from ._cursors import Event
from ._errors import GossiperError
from ._models import Change
from ._nodes import Nodes
from ._records import Name
from ._replica import Replica
from ._subscription import Subscription
from ._watch import Watch

NO_NEWS = ("tick", "heartbeat", "position")


class LatestCursor:
    """Delivers only the updates that change a value."""

    def __init__(self, replica: Replica) -> None:
        self.has_trailing_gap = False
        self._replica = replica
        self._values: dict[Name, bytes] = {}

    def handle(self, event: Event) -> list[Change]:
        return [it for it in self._replica.handle(event, _clock.now()) if self._apply(it)]

    def _apply(self, change: Change) -> bool:
        before = self._values.pop((change.topic, change.key), None)
        if change.payload is not None:
            self._values[change.topic, change.key] = change.payload
        return change.payload != before


class Latest(Subscription[Change]):
    """The value of each key, and then the changes."""

    def __init__(self, nodes: Nodes, patterns: list[str], prefix: str) -> None:
        self._replica = Replica(patterns, prefix)
        self._watch = Watch(nodes, self._replica)
        super().__init__(nodes, LatestCursor(self._replica), self._watch)

    @property
    def is_current(self) -> bool:
        """Whether the changes so far were all that a caught-up node had sent."""
        # The blocking client asks from another thread, so this takes a copy.
        has_news = any(it.kind not in NO_NEWS for it in list(self._events))
        is_fresh = _clock.now() < self._watch.fresh_until and not self._closing
        return self._replica.is_current and is_fresh and not (self._items or has_news)

    async def initial(self) -> list[Change]:
        """Waits until the first values are complete, and returns those that weren't yielded yet.

        The loop then continues with the changes after them.
        """
        await self._complete()
        return self._take_all()

    async def _complete(self) -> None:
        self._check_home()
        while not self._replica.is_complete:
            if self._closing:
                raise GossiperError("the subscription has ended")
            await self._advance()

    def _take_all(self) -> list[Change]:
        changes = []
        with suppress(IndexError):  # Another thread may take some, too.
            for _ in range(len(self._items)):
                changes.append(self._items.popleft())
        return changes
