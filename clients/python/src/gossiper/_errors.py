"""The errors of the client, and its logger."""

import logging
from collections.abc import Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from ._models import BatchReceipt, Receipt

log = logging.getLogger("gossiper")


class GossiperError(Exception):
    """The base class. It is also raised if the client is closed, or a server isn't a node."""

    # Some attempt of the caller's write may have been applied.
    _is_in_doubt = False

    def __str__(self) -> str:
        doubt = ". The request may still take effect" if self._is_in_doubt else ""
        return self._describe() + doubt

    def _describe(self) -> str:
        """Returns the text without the doubt, which must come once, and last."""
        return super().__str__()


class RefusedError(GossiperError):
    """A request was refused with the HTTP status `status`. Repeating it won't help."""

    code: str | None = None
    """Tells refusals with the same status apart, such as "no_space" and "no_memory"."""

    def __init__(self, reason: str, status: int) -> None:
        super().__init__(reason, status)
        self.reason = reason
        self.status = status

    def _describe(self) -> str:
        return f"{self.reason} (HTTP {self.status})"


class ConflictError(RefusedError):
    """The condition of a write doesn't hold: the key has changed since it was read."""

    current_id: str | None = None
    """The id of the key's value at that node, or `None` if it has no value."""


class UnavailableError(GossiperError):
    """No node answered in time. A write may still take effect."""

    idempotency_key: str | None = None
    """If a write has failed, this key makes it safe to try again."""


class ReachError(GossiperError):
    """A write is stored, but fewer nodes or zones than wanted have confirmed it in time."""

    def __init__(self, text: str, receipt: "Receipt | BatchReceipt", idempotency_key: str) -> None:
        super().__init__(text, receipt, idempotency_key)
        self.receipt = receipt
        """Names the write, the nodes that have confirmed it, and the nodes that haven't."""
        self.idempotency_key = idempotency_key
        """With this key, the same call waits again, instead of making a second write."""

    def _describe(self) -> str:
        return str(self.args[0])


def warn_of(error: Exception, text: str, *arguments: object) -> None:
    """Logs a failure that the client outlasts. An unexpected exception also gets its traceback."""
    if isinstance(error, GossiperError):
        log.warning(text, *arguments)
    else:
        log.error(text, *arguments, exc_info=error)


@contextmanager
def keeping_doubt(earlier: GossiperError) -> Iterator[None]:
    """Wraps another way to make a write that has failed. Its error gets the `earlier` doubt."""
    try:
        yield
    except GossiperError as error:
        error._is_in_doubt |= earlier._is_in_doubt
        raise
