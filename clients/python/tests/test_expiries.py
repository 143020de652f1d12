"""The time that a view spends on asking a second node about expired keys."""

import asyncio
import random
from types import SimpleNamespace

import pytest

from gossiper import RefusedError, UnavailableError, _expiries
from gossiper._cursors import Event


class Others:
    """The other nodes, in virtual time. Each has a delay, and only the key "held" has a value."""

    def __init__(self, monkeypatch, delays):
        self.urls, self.delays, self.now = ["present", *delays], delays, 0
        monkeypatch.setattr(_expiries, "_clock", SimpleNamespace(now=lambda: self.now))
        self.check = _expiries.ExpiryCheck(self)

    async def send(self, url, request):
        self.now += min(self.delays[url], request.timeout)
        if self.delays[url] > request.timeout:
            self.urls.append(self.urls.pop(self.urls.index(url)))
            raise UnavailableError("no answer")
        if not request.path.endswith("/held"):
            raise RefusedError("the key has no value", 404)
        return SimpleNamespace(headers={"gossiper-id": "renewal"})

    def expire(self, *keys):
        fields = {"topic": "t", "id": "old", "reason": "expired"}
        events = [Event("", "removed", {"key": key, **fields}) for key in keys]
        return asyncio.run(self.check.find_renewal("present", events))


@pytest.mark.parametrize("seed", range(20))
def test_hung_and_slow_nodes_get_a_small_part_of_the_time(monkeypatch, seed):
    dice = random.Random(seed)
    delays = {f"n{it}": dice.choice([0.1, 0.45, 60]) for it in range(dice.randint(1, 9))}
    others = Others(monkeypatch, delays)
    # A quiet day doesn't save up time for later questions.
    others.now = start = 86_400
    waited = 0
    for _ in range(40):
        before = others.now
        others.expire("a", "b", "c", "d")
        waited += others.now - before
        assert 0 < waited <= 1.5 + (others.now - start) / 4
        others.now += dice.choice([0, 0.01, 0.3])
    others.now += 6
    delays.update(dict.fromkeys(delays, 0))
    assert others.expire("held") in delays


def test_a_healthy_node_is_asked_despite_a_hung_node_and_many_expiries(monkeypatch):
    others = Others(monkeypatch, {"hung": 60, "healthy": 0.002})
    for _ in range(40):
        assert others.expire("a", "b", "c") is None
    assert others.expire("..", "a", "held") == "healthy"
