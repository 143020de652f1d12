"""How long a view without renewals keeps held keys when it has no current node."""

import math
from collections.abc import Iterable

from ._records import Name, Record

# A node notices a partition within these seconds. Until then, it may only have missed renewals.
SETTLING = 10.0


class Grace:
    """Such a view doesn't know when a TTL ends. It only knows that a current node would say so.

    So when it loses that node, each held key gets one more TTL from the node's last sign of life.
    During that time, only a node that has been current for `SETTLING` can expire the key.
    """

    def __init__(self, loaded: Iterable[Record]) -> None:
        self.ends = {it.name: it.ends for it in loaded if it.ends < math.inf}
        self._first_sign = math.inf
        self._last_sign = -math.inf

    def on_sign(self, now: float) -> bool:
        """A current node has sent something. Returns whether that ends the grace of any key."""
        self._first_sign, self._last_sign = min(self._first_sign, now), now
        is_over = bool(self.ends) and now >= self._first_sign + SETTLING
        if is_over:
            self.ends = {}
        return is_over

    def begin(self, confirmed: Iterable[Record]) -> None:
        """The node, which had these records, is gone or no longer current."""
        if self._last_sign > -math.inf:
            self.ends = self.if_begun(confirmed)
            self._first_sign, self._last_sign = math.inf, -math.inf

    def if_begun(self, confirmed: Iterable[Record]) -> dict[Name, float]:
        """Returns the `ends` that `begin` would set."""
        if self._last_sign == -math.inf:
            return self.ends
        held = {it.name: self._last_sign + it.change.ttl for it in confirmed if it.change.ttl}
        return self.ends | held

    def end_of(self, name: Name) -> float:
        return self.ends.get(name, -math.inf)
