"""Many streams of one client."""

import asyncio
import socket
from collections import Counter

import pytest

from gossiper import Gossiper, UnavailableError
from gossiper._nodes import EVENTS, Nodes, Request


@pytest.fixture
def counts(monkeypatch):
    """The requests by path. `most` is the most streams that were opening to one node."""
    counts, opening, send = Counter(), Counter(), Nodes.send

    async def counting(self, url, request):
        counts[request.path] += 1
        opening[url, request.path] += 1
        counts["most"] = max(counts["most"], opening[url, "/v1/events"])
        try:
            return await send(self, url, request)
        finally:
            opening[url, request.path] -= 1

    monkeypatch.setattr(Nodes, "send", counting)
    return counts


def test_views_share_their_probes_open_in_turns_and_fail_over(cluster, counts):
    nodes = cluster.nodes(3)

    async def main():
        async with Gossiper([it.url for it in nodes], timeout=60, retry_for=120) as gossiper:
            topic = gossiper.topic("t")
            await topic.set("k", "1", reach=3)
            cancelled, *opening = [asyncio.ensure_future(topic.view()) for _ in range(101)]
            while not counts["/v1/members"]:
                await asyncio.sleep(0)
            cancelled.cancel()
            views = await asyncio.gather(*opening)
            assert counts["/v1/members"] < 150 and counts["most"] <= 32
            nodes[0].kill()
            await topic.set("k", "2")
            while any(view["k"] != "2" for view in views):
                await asyncio.sleep(0.05)

    asyncio.run(asyncio.wait_for(main(), 120))


def test_the_streams_that_wait_for_a_silent_node_fail_together(counts):
    async def main(url):
        request = Request("GET", "/v1/events", expects=EVENTS)
        async with Gossiper(url, timeout=0.1) as gossiper:
            for streams in (32, 64):
                opening = [gossiper._nodes.open(url, request) for _ in range(100)]
                errors = await asyncio.gather(*opening, return_exceptions=True)
                assert {type(error) for error in errors} == {UnavailableError}
                assert counts["/v1/events"] == streams

    with socket.create_server(("127.0.0.1", 0)) as silent:
        asyncio.run(main(f"http://127.0.0.1:{silent.getsockname()[1]}"))
