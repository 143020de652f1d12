"""Decides what follows a failed attempt of a request. It does no I/O, and reads no clock.

`clients/README.md` has the contract in words, and `clients/request-cases.txt` has its cases.
"""

import math
from collections.abc import Sequence
from dataclasses import dataclass
from enum import Enum, auto

from ._errors import GossiperError

# A large write's first attempt gets this many further timeouts, and each retry twice as many.
# Behind a load balancer, a healthy node may answer the probes for a frozen one.
FIRST_PARTS_MAX = 3


class Cause(Enum):
    UNAVAILABLE = auto()
    """The URL gave no answer, or one such as 503 that may pass."""
    UNTRUSTED = auto()
    """The client has rejected the URL's certificate."""
    PAGE = auto()
    """The answer wasn't a node's, but for example a proxy's login page."""
    FINAL = auto()
    """No other attempt would help: a node has refused the request, or the client is closed."""


@dataclass(frozen=True)
class Miss:
    """A failed attempt."""

    url: str
    cause: Cause
    error: GossiperError
    may_have_applied: bool = False
    """The request was a write, and a node may have carried it out."""
    needs_more_time: bool = False
    """The attempt has ended although its large body may only need more time."""


@dataclass(frozen=True)
class Policy:
    """What stays the same for all attempts of one request."""

    url_count: int
    may_retry: bool
    """The caller allows more than one attempt."""
    may_repeat: bool
    """The request may be sent again although a node may have carried it out."""


@dataclass(frozen=True)
class Retry:
    """Make the next attempt at once."""


@dataclass(frozen=True)
class Pause:
    """Make the next attempt after a pause."""


@dataclass(frozen=True)
class Fail:
    error: GossiperError


def next_step(policy: Policy, misses: Sequence[Miss], is_late: bool) -> Retry | Pause | Fail:
    """`misses` has the request's attempts so far, and `is_late` says that `retry_for` is over."""
    last, has_tried_all = misses[-1], len(misses) >= policy.url_count

    def is_everywhere(cause: Cause) -> bool:
        return len({miss.url for miss in misses if miss.cause is cause}) == policy.url_count

    if last.cause is Cause.FINAL:
        return Fail(last.error)
    if not policy.may_retry or (last.may_have_applied and not policy.may_repeat):
        return Fail(last.error)
    if last.needs_more_time:
        return Retry()
    # A page usually shows a wrong URL or a missing login, which waiting doesn't cure.
    pages = [miss for miss in misses if miss.cause is Cause.PAGE]
    if has_tried_all and pages:
        return Fail(pages[-1].error)
    if (has_tried_all and is_late) or is_everywhere(Cause.UNTRUSTED):
        return Fail(last.error)
    return Pause()


def parts_max(policy: Policy, misses: Sequence[Miss]) -> float:
    """For how many parts of a large body the next attempt gets another timeout."""
    doublings = sum(miss.needs_more_time for miss in misses)
    return FIRST_PARTS_MAX << doublings if policy.may_retry else math.inf


def leaves_doubt(misses: Sequence[Miss]) -> bool:
    """No later attempt can disprove that an earlier attempt was applied."""
    return any(miss.may_have_applied for miss in misses)
