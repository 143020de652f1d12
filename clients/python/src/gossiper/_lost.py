"""Finds the keys whose newest change a replica has, but the cluster lacks."""

from collections.abc import Container

from ._errors import log
from ._records import Name

# A change that a caught-up node still lacks after these seconds is lost. Replication is far faster.
LOST_AFTER = 3.0
# A message names at most this many keys.
SHOWN_MAX = 10


class LostKeys:
    """A key is in at most one of `_suspects` and `names`. Both outlast a connection."""

    def __init__(self) -> None:
        self.names: set[Name] = set()
        self._suspects: dict[Name, float] = {}
        """When each change will count as lost."""

    def __contains__(self, name: Name) -> bool:
        return name in self.names or name in self._suspects

    def __bool__(self) -> bool:
        return bool(self.names or self._suspects)

    @property
    def has_suspects(self) -> bool:
        return bool(self._suspects)

    def suspect(self, name: Name, now: float) -> None:
        """A trusted node lacks the replica's change of this key."""
        if name not in self.names:
            self._suspects.setdefault(name, now + LOST_AFTER)

    def clear(self, name: Name) -> None:
        """The replica and its node agree about this key."""
        self._suspects.pop(name, None)
        self.names.discard(name)

    def retain(self, names: Container[Name]) -> None:
        for name in [it for it in [*self._suspects, *self.names] if it not in names]:
            self.clear(name)

    def declare_due(self, now: float) -> None:
        """Call this only while the replica has all values of a trusted node."""
        due = [name for name, at in self._suspects.items() if at <= now]
        for name in due:
            del self._suspects[name]
        if due:
            self.names.update(due)
            log.warning("%s", self.describe())

    def describe(self) -> str:
        """Any thread may call this."""
        names = sorted(self.names.copy())
        shown = ", ".join(f"{key!r} of {topic!r}" for topic, key in names[:SHOWN_MAX])
        more = f", and {len(names) - SHOWN_MAX} more" if len(names) > SHOWN_MAX else ""
        return (
            f"the cluster lacks changes that this client keeps, for {shown}{more}. "
            "`gossiperd set` or `gossiperd remove` settles each key. To keep those changes, first "
            "copy the view's values or its cache file, and make the changes again, as "
            '"Restore the whole cluster" in the manual describes. Without that step, '
            "`gossiperd republish` discards each change for which the cluster has an older value"
        )
