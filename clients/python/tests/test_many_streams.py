"""Many streams of one client."""

import asyncio
import socket
from collections import Counter

import pytest

from gossiper import Gossiper
from gossiper._nodes import EVENTS, Nodes, Request


@pytest.fixture
def counts(monkeypatch):
    """The requests by path."""
    counts, send = Counter(), Nodes.try_send

    def counting(self, url, request):
        counts[request.path] += 1
        return send(self, url, request)

    monkeypatch.setattr(Nodes, "try_send", counting)
    return counts


def test_views_share_their_probes_and_fail_over(cluster, counts):
    nodes = cluster.nodes(3)

    async def main():
        async with Gossiper([it.url for it in nodes], timeout=60, retry_for=120) as gossiper:
            topic = gossiper.topic("t")
            await topic.set("k", "1", reach=3, reach_timeout=60)
            cancelled, *opening = [asyncio.ensure_future(topic.view()) for _ in range(101)]
            while not counts["/v1/members"]:
                await asyncio.sleep(0)
            cancelled.cancel()
            views = await asyncio.gather(*opening)
            assert counts["/v1/members"] < 150
            nodes[0].kill()
            await topic.set("k", "2")
            while any(view["k"] != "2" for view in views):
                await asyncio.sleep(0.05)

    asyncio.run(asyncio.wait_for(main(), 120))


def test_streams_open_in_turns_and_those_that_hang_give_up_their_turns(counts):
    async def main(url):
        request = Request("GET", "/v1/events", expects=EVENTS)
        async with Gossiper(url, timeout=600) as gossiper:
            opening = [asyncio.create_task(gossiper._nodes.open(url, request)) for _ in range(100)]
            await asyncio.sleep(0)
            assert counts["/v1/events"] == 32
            while counts["/v1/events"] < 100:
                await asyncio.sleep(0.05)
            assert all([task.cancel() for task in opening])
            await asyncio.wait(opening)

    with socket.create_server(("127.0.0.1", 0)) as silent:
        asyncio.run(asyncio.wait_for(main(f"http://127.0.0.1:{silent.getsockname()[1]}"), 120))
