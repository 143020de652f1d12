"""Asks a second node about keys that have expired, without letting that node delay the view."""

import math
from contextlib import suppress

from . import _clock
from ._arguments import segment
from ._cursors import Event
from ._errors import GossiperError, RefusedError
from ._nodes import BYTES, Nodes, Request

# The other node is asked about this many expired keys of a chunk, and gets these seconds for each.
QUESTIONS_MAX, QUESTION_WAIT = 3, 0.5
# Questions may take this share of the view's time.
SHARE = 0.25
# Beyond that share, they may take these seconds, so that one hung node leaves time for the next.
BURST = 2 * QUESTION_WAIT


class ExpiryCheck:
    """A node needs several seconds to notice a partition, and a short TTL ends before that.

    The view's events wait during each question, and 10,000 expiries come in dozens of chunks. So
    the questions have a budget of time. While it is used up, the view believes its own node.
    """

    def __init__(self, nodes: Nodes) -> None:
        self._nodes = nodes
        self._repaid_at = -math.inf
        """When the earlier questions will have taken no more than their share."""

    async def find_renewal(self, present: str, events: list[Event]) -> str | None:
        """Returns another node if it has a different value for a key that has just expired."""
        other = next((url for url in self._nodes.urls if url != present), None)
        if other is None:
            return None
        ended = [it.data for it in events if it.kind == "removed"]
        for data in [it for it in ended if it.get("reason") == "expired"][:QUESTIONS_MAX]:
            began = _clock.now()
            if (self._repaid_at - began) * SHARE > BURST:
                break
            try:
                # The other node lacks the key, too, or no URL can name the key.
                with suppress(RefusedError, ValueError):
                    if await self._id_at(other, data["topic"], data["key"]) != data.get("id"):
                        return other
            except GossiperError:
                break
            finally:
                self._repaid_at = max(self._repaid_at, began) + (_clock.now() - began) / SHARE
        return None

    async def _id_at(self, url: str, topic: str, key: str) -> str | None:
        path = f"/v1/topics/{segment(topic)}/keys/{segment(key)}"
        request = Request("GET", path, expects=BYTES, timeout=QUESTION_WAIT)
        id: str | None = (await self._nodes.send(url, request)).headers.get("gossiper-id")
        return id
