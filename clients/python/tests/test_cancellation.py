"""Everything that closes finishes closing, although anyio cancels each further `await`."""

import asyncio
import os
import signal
import socket
from contextlib import suppress

import anyio
import pytest
from cluster import Server, free_address

from gossiper import Gossiper, GossiperError


def connections(node):
    """Counts the connections of this process to the node, also those that wait in a pool."""
    links = set()
    for name in os.listdir("/proc/self/fd"):
        with suppress(OSError):
            links.add(os.readlink(f"/proc/self/fd/{name}"))
    with open("/proc/self/net/tcp") as table:
        rows = [line.split() for line in table]
    port = f":{int(node.address.partition(':')[2]):04X}"
    return sum(row[2].endswith(port) and f"socket:[{row[9]}]" in links for row in rows)


OPENERS = {
    "view": lambda topic: topic.view(),
    "latest": lambda topic: topic.latest(),
    "messages": lambda topic: topic.messages(),
    "history": lambda topic: topic.history(),
    "reader": lambda topic: topic.messages(reader="r", auto_confirm=True),
    "hold": lambda topic: topic.hold("held", "1", ttl=600),
}


@pytest.mark.parametrize("name", OPENERS)
def test_a_cancelled_block_ends_only_when_its_object_has_closed(cluster, name):
    node = cluster.node()

    async def main():
        async with Gossiper(node.url, timeout=120) as gossiper:
            topic = gossiper.topic("t")
            with anyio.CancelScope() as visitor:
                async with OPENERS[name](topic):
                    visitor.cancel()
                    await asyncio.Event().wait()
            assert asyncio.all_tasks() == {asyncio.current_task()}
            # A hold's connection returns to the pool.
            assert connections(node) == before + (name == "hold")
            assert await topic.get("held") is None

    before = connections(node)
    asyncio.run(main())


def test_a_cancelled_client_closes_all_that_it_has_opened(cluster):
    node = cluster.node()

    async def main():
        with anyio.CancelScope() as visitor:
            async with Gossiper(node.url, timeout=120) as gossiper:
                for opener in OPENERS.values():
                    await opener(gossiper.topic("t")).__aenter__()
                visitor.cancel()
                await asyncio.Event().wait()
        assert connections(node) == before

    before = connections(node)
    asyncio.run(main())
    assert cluster.client(node).topic("t").get("held") is None


def test_a_view_that_is_cancelled_while_it_opens_leaves_no_connection(cluster):
    # This node waits for its seed, so it opens the stream, but never sends the values.
    node = cluster.node(f"--join={free_address()}")

    async def main():
        async with Gossiper(node.url, timeout=120) as gossiper:
            async with anyio.create_task_group() as visitor:
                opening = gossiper.topic("t").view()
                visitor.start_soon(opening.__aenter__)
                while not opening._open.__self__._follower._watch.has_begun:
                    await asyncio.sleep(0.01)
                visitor.cancel_scope.cancel()
            assert connections(node) == before

    before = connections(node)
    asyncio.run(main())


def test_a_closing_that_hangs_delays_a_cancellation_only_for_the_timeout(cluster, monkeypatch):
    async def main(url):
        is_released = asyncio.Event()
        async with Gossiper(url, timeout=1, retry_for=120) as gossiper:
            view = await gossiper.topic("t").view()
            close = view._follower.close

            async def close_late():
                await is_released.wait()
                await close()

            monkeypatch.setattr(view._follower, "close", close_late)
            with anyio.CancelScope() as visitor:
                visitor.cancel()
                await view.aclose()
            is_released.set()
            await view.aclose()
            assert not view._pool.residents

    asyncio.run(main(cluster.node().url))


@pytest.mark.parametrize("urls", [1, 2])
@pytest.mark.parametrize("call", ["get", "set"])
def test_a_cancelled_request_leaves_no_connection(cluster, call, urls):
    """With several URLs, a write is cancelled while it probes the nodes."""

    async def main():
        visitor, servers, writers = anyio.CancelScope(), [], []

        async def stay_silent(reader, writer):
            writers.append(writer)
            await reader.readuntil(b"\r\n\r\n")
            visitor.cancel()

        nodes = [Server(free_address(), []) for _ in range(urls)]
        for node in nodes:
            servers.append(await asyncio.start_server(stay_silent, *node.address.split(":")))
        async with Gossiper([node.url for node in nodes], timeout=120) as gossiper:
            topic = gossiper.topic("t")
            with visitor:
                await (topic.get("k") if call == "get" else topic.set("k", "v"))
            left = sum(map(connections, nodes))
        for each in writers + servers:
            each.close()
        assert left == 0

    asyncio.run(main())


def test_a_hold_at_a_hung_node_keeps_its_deadline_and_spares_the_next_hold(cluster, monkeypatch):
    monkeypatch.setattr("gossiper._hold.UNDO_PATIENCE", 0.01)
    node = cluster.node()

    async def main():
        async with Gossiper(node.url, timeout=120) as gossiper:
            topic = gossiper.topic("t")
            node.pause()
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(topic.hold("k", "first", ttl=6000), 0.1)
            second = asyncio.ensure_future(topic.hold("k", "second", ttl=6000))
            node.process.send_signal(signal.SIGCONT)
            await second
            assert await topic.get("k") == "second"
            assert not (await gossiper._nodes.pools.current()).renewals.removals

    asyncio.run(main())


def test_a_cancelled_hold_that_has_stored_nothing_removes_nothing(cluster):
    node = cluster.node()
    cluster.client(node).topic("t").set("k", "another program's")

    async def main():
        async with Gossiper(node.url, max_requests=1, timeout=120) as gossiper:
            topic = gossiper.topic("t")
            lane = (await gossiper._nodes.pools.current()).renewals.lane(100)
            async with lane.turns:
                opening = asyncio.create_task(topic.hold("k", "v", ttl=600).__aenter__())
                for _ in range(5):
                    await asyncio.sleep(0)
                opening.cancel()
                await asyncio.sleep(0)
                await asyncio.sleep(0)
            await asyncio.wait([opening])
            assert await topic.get("k") == "another program's"

    asyncio.run(main())


@pytest.mark.parametrize("is_cancelled", [False, True])
def test_closing_gives_up_a_hold_that_opens_at_a_hung_node(is_cancelled, caplog):
    async def main(url):
        gossiper = Gossiper(url, timeout=6000, trust_env=False)
        opening = asyncio.ensure_future(gossiper.topic("t").hold("k", "v", ttl=60_000))
        peer, _ = await asyncio.get_running_loop().sock_accept(listener)
        with peer:
            await asyncio.get_running_loop().sock_recv(peer, 1)
            if is_cancelled:
                opening.cancel()
            await asyncio.wait_for(gossiper.aclose(), 60)
            with pytest.raises(asyncio.CancelledError if is_cancelled else GossiperError):
                await opening
            assert asyncio.all_tasks() == {asyncio.current_task()}

    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.setblocking(False)
        asyncio.run(main(f"http://127.0.0.1:{listener.getsockname()[1]}"))
    assert caplog.text.count("so it will expire") == 1


@pytest.mark.parametrize("closes", [False, True])
def test_a_cancelled_confirm_is_still_stored(cluster, closes):
    node = cluster.node()

    async def main():
        async with Gossiper(node.url, timeout=120) as gossiper:
            await gossiper.topic("t").publish_batch(["0", "1"])
            async with gossiper.messages("t", reader="r", auto_confirm=True) as messages:
                await anext(messages)
                # The acknowledgement waits for this lock, so no request has left at the deadline.
                await messages._reader._sending.acquire()
                with pytest.raises(TimeoutError):
                    await asyncio.wait_for(messages.confirm(), 0.01)
                if closes:
                    await messages.aclose()
                else:
                    messages._reader._sending.release()
                    await asyncio.gather(*asyncio.all_tasks() - {asyncio.current_task()})
                assert asyncio.all_tasks() == {asyncio.current_task()}
                async with gossiper.messages("t", reader="r", auto_confirm=True) as second:
                    assert (await anext(second)).text == "1"

    asyncio.run(main())


def test_closing_does_not_wait_for_an_upload_that_a_hung_node_never_reads():
    async def main(url):
        loop = asyncio.get_running_loop()
        gossiper = Gossiper(url, timeout=6000, trust_env=False)
        upload = asyncio.create_task(gossiper.topic("t").publish(bytes(20_000_000)))
        peer, _ = await loop.sock_accept(listener)
        with peer:
            # The upload sends a part in each turn, until the buffers are full.
            for _ in range(1000):
                await asyncio.sleep(0)
            await asyncio.wait_for(gossiper.aclose(), 60)
            with pytest.raises(GossiperError, match="may still take effect"):
                await asyncio.wait_for(upload, 60)

    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.setblocking(False)
        asyncio.run(main(f"http://127.0.0.1:{listener.getsockname()[1]}"))
