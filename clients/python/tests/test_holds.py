"""Many holds in one client."""

import asyncio
import time

import pytest
from cluster import wait_until

from gossiper import Gossiper, UnavailableError
from gossiper._nodes import Nodes


@pytest.fixture
def attempts(monkeypatch):
    """Each attempt's request, and how many attempts were under way with it."""
    seen, running, send = [], 0, Nodes.try_send

    async def counting(self, url, request):
        nonlocal running
        running += 1
        seen.append((request, running))
        try:
            return await send(self, url, request)
        finally:
            running -= 1

    monkeypatch.setattr(Nodes, "try_send", counting)
    return seen


async def hold_many(gossiper):
    async def hold(key):
        return await gossiper.topic("t").hold(key, "1", ttl=600)

    return await asyncio.gather(*(hold(str(n)) for n in range(40)))


def test_a_backlog_adds_no_attempts_and_no_connections(cluster, attempts):
    async def main(url):
        async with Gossiper(url, max_requests=4, timeout=60) as gossiper:
            holds = await hold_many(gossiper)
            await asyncio.gather(*(hold._renew() for hold in holds))

    asyncio.run(main(cluster.node().url))
    assert [request.method for request, _ in attempts] == ["PUT"] * 80 + ["DELETE"] * 40
    assert max(running for _, running in attempts) == 4


def test_a_backlog_does_not_wait_for_a_missing_second_node(cluster, attempts):
    async def main(urls):
        async with Gossiper(urls, max_requests=4, timeout=60) as gossiper:
            holds = await hold_many(gossiper)
            assert all(hold.is_held for hold in holds)
            searches = sum("reach" in request.query for request, _ in attempts)
            # A search takes two attempts. How many holds pass during one depends on the machine.
            assert searches < 2 * len(holds)
            assert all("lifetime" in request.query for request, _ in attempts)

    asyncio.run(main([cluster.node().url, cluster.fake(lambda _: None)]))


def test_a_backlog_fails_together_if_no_node_answers(cluster, attempts):
    async def main(node):
        async with Gossiper(node.url, max_requests=4, timeout=60) as gossiper:
            holds = await hold_many(gossiper)
            node.kill()
            attempts.clear()
            errors = await asyncio.gather(*(it._renew() for it in holds), return_exceptions=True)
            assert all(isinstance(error, UnavailableError) for error in errors)
            assert len(attempts) == 4

    asyncio.run(main(cluster.node()))


def test_each_outage_is_logged_once(cluster, caplog):
    node = cluster.node()
    topic = cluster.client(node).topic("t")
    holds = [topic.hold(str(n), "1", ttl=3) for n in range(3)]
    failing = holds[0]._inner._pool.renewals.failing
    node.kill()
    wait_until(lambda: len(failing) == 3)
    # A slow machine can cause earlier outages, in which the node doesn't answer in time.
    warnings = [it for it in caplog.messages if "can't renew" in it]
    assert warnings and len([it for it in warnings if "no answer" not in it]) <= 1
    node.start()
    wait_until(lambda: not failing)


def test_a_hold_outlasts_a_test_that_freezes_the_clock(cluster, monkeypatch):
    node = cluster.node()
    topic = cluster.client(node).topic("t")
    hold = topic.hold("k", "1", ttl=1)

    def wait_for_renewals():
        ids = set()
        wait_until(lambda: ids.add((entry := topic.entry("k")) and entry.id) or len(ids) > 3)

    with monkeypatch.context() as freezer:
        # This is what freezegun does, in all threads.
        freezer.setattr(time, "monotonic", lambda: 1.7e9)
        wait_for_renewals()
    wait_for_renewals()
    node.kill()
    wait_until(lambda: not hold.is_held)
