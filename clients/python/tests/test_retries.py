"""Runs `clients/retry-cases.txt`."""

import re

import pytest
from cluster import CLIENTS

from gossiper import GossiperError
from gossiper._retries import Cause, Fail, Miss, Policy, next_step

LINES = (CLIENTS / "retry-cases.txt").read_text().splitlines()
ROWS = [re.split(r"  +", line) for line in LINES if line and not line.startswith("#")]


@pytest.mark.parametrize(("kind", "time", "attempts", "expected"), ROWS)
def test_the_next_step_follows_from_the_misses(kind, time, attempts, expected):
    misses = []
    for number, attempt in enumerate(attempts.split(), 1):
        url, cause, *marks = re.split("[:+]", attempt)
        error = GossiperError(number)
        misses.append(Miss(url, Cause[cause.upper()], error, "applied" in marks, "slow" in marks))
    policy = Policy(url_count=2, may_retry=kind != "one", may_repeat=kind != "unsafe")
    step = next_step(policy, misses, is_late=time == "late")
    detail = f" {getattr(step.error, 'status', step.error)}" if isinstance(step, Fail) else ""
    assert type(step).__name__.lower() + detail == expected
