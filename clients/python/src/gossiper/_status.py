"""A node's own account of how current it is."""

from typing import Any, NamedTuple, Self

from ._http import Response

CAUGHT_UP, CATCHING_UP, ISOLATED = "caught_up", "catching_up", "isolated"
# The state before a node has spoken.
UNKNOWN = "unknown"


class Status(NamedTuple):
    state: str = UNKNOWN
    members_up: int = 0
    members: int = 0

    @classmethod
    def of(cls, response: Response) -> Self:
        try:
            up, members = (response.headers[f"gossiper-{it}"] for it in ["members-up", "members"])
            return cls(response.headers["gossiper-status"], int(up), int(members))
        except (KeyError, ValueError):
            return cls()

    @classmethod
    def of_event(cls, data: dict[str, Any]) -> Self:
        return cls(data["status"], data["members_up"], data["members"])

    @property
    def is_good(self) -> bool:
        """Whether a watcher has no reason to look for another node."""
        has_majority = self.members > 1 and 2 * self.members_up > self.members
        return self.state == CAUGHT_UP and has_majority

    @property
    def is_caught_up_with_others(self) -> bool:
        """A node that has lost its data can take itself for a cluster of one."""
        return self.state == CAUGHT_UP and self.members > 1

    @property
    def rank(self) -> tuple[int, int, int]:
        """Higher is better. A node without members may have lost its data, so it comes last."""
        return self.is_caught_up_with_others, self.members_up, self.members


def are_foreign(one: frozenset[str], other: frozenset[str]) -> bool:
    """Compares the ids of two clusters. An unknown cluster has no ids, and is never foreign."""
    return bool(one and other) and one.isdisjoint(other)


def is_from_node(response: Response) -> bool:
    """Tells a node's answer from a proxy's page."""
    return "gossiper-features" in response.headers
