"""The state that the holds of one client share."""

import asyncio
import math
from dataclasses import dataclass


@dataclass
class Lane:
    """A queue for the writes of holds. An attempt's time begins only with its turn.

    Without a limit, each renewal of a backlog would open a connection. That would make the
    renewals slower, so the backlog would keep growing.
    """

    turns: asyncio.Semaphore
    lonely: str | None = None
    """The node that stored the last write, if no node reached a second one."""
    searches: int = 0
    """How many writes are looking for a node that reaches a second one."""


class Renewals:
    def __init__(self, max_requests: int) -> None:
        self.failing: set[object] = set()
        """The holds whose last renewal found no node. An outage lasts while there are any."""
        self.removals: dict[str, asyncio.Task[None]] = {}
        """The closings of holds that are under way, by path."""
        self._max_requests = max_requests
        self._lanes: dict[int, Lane] = {}

    def lane(self, timeout: float) -> Lane:
        """Only similar timeouts share a lane, so a short TTL never waits out a long attempt."""
        _, exponent = math.frexp(timeout)
        if exponent not in self._lanes:
            self._lanes[exponent] = Lane(asyncio.Semaphore(self._max_requests))
        return self._lanes[exponent]
