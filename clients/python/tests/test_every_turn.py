"""A call that is cancelled at any turn of the event loop leaves no socket, task, or held key.

Each test cancels its call at the first turn, then at the second, and so on to the call's end.
"""

import asyncio
import gc
import itertools
import os
import selectors
import socket
import stat
import time
import uuid
from contextlib import suppress

import aiohappyeyeballs
import anyio
import pytest
from aiohttp import TCPConnector
from cluster import Cluster

from gossiper import Gossiper, _clock, _hold, _tasks

# This only ends the wait for a socket or a task that has leaked.
PATIENCE = 20
# Stands for the port of an address that drops all packets. Nothing is sent there.
SILENT = -1


class Turns(selectors.DefaultSelector):
    """Calls `action` before the turn with the number `left`, counted from 0."""

    left, action = -1, None

    def select(self, timeout=None):
        events = super().select(timeout)
        self.left -= 1
        if self.left == -1:
            self.action()
        return events


def sockets():
    found = set()
    for name in os.listdir("/proc/self/fd"):
        with suppress(OSError):
            if stat.S_ISSOCK((status := os.fstat(int(name))).st_mode):
                found.add(status.st_ino)
    return found


async def assert_end(leftovers):
    end = asyncio.get_running_loop().time() + PATIENCE
    while leftovers() and asyncio.get_running_loop().time() < end:
        await asyncio.sleep(0.001)
    assert not leftovers()


async def run_until_turn(turns, number, canceller, work):
    """Returns whether the work was still running at that turn."""
    was_reached = False

    async def handle():
        with anyio.CancelScope() as scope:

            def cancel():
                nonlocal was_reached
                was_reached = True
                if canceller == "anyio":
                    scope.cancel()
                else:
                    task.cancel()
                if canceller == "asyncio twice":
                    task.get_loop().call_soon(task.cancel)

            turns.left, turns.action = number, cancel
            try:
                await work()
            finally:
                turns.left = -1

    await asyncio.wait([task := asyncio.create_task(handle())])
    if not (was_reached and task.cancelled()):
        task.result()
    return was_reached


async def get(gossiper):
    assert await gossiper.topic("t").get("k") == "v"


async def exchange(gossiper):
    """Here, a cancellation reaches aiohttp at once. Other calls pass it on a few turns later."""
    [(url, http)] = (await gossiper._nodes.pools.current()).http.items()
    for _ in range(2):
        await (await http.send("GET", f"{url}/v1/members", {})).read(lambda: None)


async def set_key(gossiper):
    await gossiper.topic("other").set("k", "v")


async def set_large(gossiper):
    await gossiper.topic("other").set("k", "v" * 70_000)


async def history(gossiper):
    async with gossiper.topic("t").history() as messages:
        assert [it.text async for it in messages] == ["v"]


async def reader(gossiper):
    async with gossiper.topic("t").messages(reader=uuid.uuid4().hex, auto_confirm=True) as messages:
        await anext(messages)
        await messages.confirm()


async def latest(gossiper):
    async with gossiper.topic("t").latest() as changes:
        await changes.initial()


async def view(gossiper):
    async with gossiper.topic("t").view() as values:
        assert values["k"] == "v"


async def hold(gossiper):
    async with gossiper.topic("held").hold("k", "v", ttl=600):
        pass


async def close_client(gossiper):
    async with gossiper:
        await gossiper.topic("held").hold("k", "v", ttl=600)
        await gossiper.topic("t").view()


@pytest.fixture(scope="module")
def routes(tmp_path_factory):
    """The arguments of a client, for each way to reach a node."""
    with Cluster(tmp_path_factory.mktemp("nodes")) as cluster:
        cluster.make_certificates()
        ca = cluster.folder / "ca.pem"
        flags = [f"--tls-cert={cluster.folder}/node.pem", f"--tls-key={cluster.folder}/node.key"]
        plain = cluster.node("--in-memory")
        secure = cluster.node("--in-memory", *flags, ca=ca)
        cluster.client(plain).topic("t").set("k", "v")
        cluster.client(secure, ca_file=ca).topic("t").set("k", "v")
        yield {
            "plain": ([plain.url], {}),
            "tls": ([secure.url], {"ca_file": ca}),
            "two urls": ([plain.url, plain.url.replace("127.0.0.1", "localhost")], {}),
            "name": ([plain.url.replace("127.0.0.1", "localhost")], {}),
        }


@pytest.fixture
def no_collector():
    """The garbage collector would close some of the sockets that have leaked.

    With the older objects frozen, the test's own collection is quick.
    """
    gc.freeze()
    gc.disable()
    yield
    gc.enable()
    gc.unfreeze()


@pytest.fixture
def skip_time(monkeypatch):
    """Returns a function that lets all idle connections expire."""
    skipped, now = [], time.monotonic
    monkeypatch.setattr(time, "monotonic", lambda: now() + sum(skipped))
    monkeypatch.setattr(_clock, "now", time.monotonic)
    monkeypatch.setattr("aiohttp.connector.monotonic", time.monotonic)
    return lambda: skipped.append(6)


CALLS = [exchange, get, set_large, history, reader, latest, view, hold, close_client]
ROUTED = [("plain", it) for it in CALLS]
ROUTED += [("tls", exchange), ("two urls", set_key)]
CASES = [(*it, canceller) for it in ROUTED for canceller in ("asyncio", "anyio")]
CASES += [("plain", it, "asyncio twice") for it in (exchange, history, hold)]
CASES += [("tls", view, "asyncio"), ("two urls", view, "anyio")]
CASES += [("name", view, "anyio")]


@pytest.fixture(autouse=True)
def patient_holds(monkeypatch):
    """On a slow machine, a closing client would otherwise leave a key to expire."""
    monkeypatch.setattr(_hold, "UNDO_PATIENCE", 120)


@pytest.mark.parametrize(("route", "call", "canceller"), CASES)
def test_a_cancelled_call_leaves_nothing(routes, no_collector, skip_time, route, call, canceller):
    urls, options = routes[route]
    turns, problems = Turns(), []

    def connect():
        return Gossiper(urls, timeout=120, trust_env=False, **options)

    async def cancel_at(number, observer):
        before, gossiper = sockets(), connect()
        was_reached = await run_until_turn(turns, number, canceller, lambda: call(gossiper))
        await assert_end(lambda: asyncio.all_tasks() - {asyncio.current_task()})
        if call is not close_client:
            # The next request closes the expired connections. A stream keeps none of its own.
            skip_time()
            await history(gossiper)
        await assert_end(lambda: sockets() - before)
        if call in (hold, close_client):
            assert await observer.topic("held").get("k") is None
        await gossiper.aclose()
        return was_reached

    async def main():
        asyncio.get_running_loop().set_exception_handler(lambda _, it: problems.append(it))
        async with connect() as observer:
            await get(observer)
            for number in itertools.count():
                if not await cancel_at(number, observer):
                    return number

    with asyncio.Runner(loop_factory=lambda: asyncio.SelectorEventLoop(turns)) as runner:
        assert runner.run(main()) > 5
    gc.collect()
    assert not problems


@pytest.mark.parametrize(("route", "call"), [("plain", exchange), ("tls", view)])
def test_a_cancelled_race_of_addresses_leaves_nothing(
    routes, no_collector, skip_time, monkeypatch, route, call
):
    """The first address is silent, the second one refuses, and the third one accepts."""
    resolve, race = TCPConnector._resolve_host, aiohappyeyeballs.start_connection
    sock_connect = asyncio.SelectorEventLoop.sock_connect

    async def resolve_to_three(*args, **options):
        (accepting,) = await resolve(*args, **options)
        return [accepting | {"port": SILENT}, accepting | {"port": refusing}, accepting]

    async def connect(loop, candidate, target):
        is_silent = target[1] == SILENT
        await (loop.create_future() if is_silent else sock_connect(loop, candidate, target))

    def race_quickly(**options):
        return race(**options | {"happy_eyeballs_delay": 0.001})

    monkeypatch.setattr(TCPConnector, "_resolve_host", resolve_to_three)
    monkeypatch.setattr(asyncio.SelectorEventLoop, "sock_connect", connect)
    monkeypatch.setattr(aiohappyeyeballs, "start_connection", race_quickly)
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        refusing = closed.getsockname()[1]
        test_a_cancelled_call_leaves_nothing(
            routes, no_collector, skip_time, route, call, "asyncio twice"
        )


@pytest.mark.parametrize("runner", ["asyncio", "uvloop"])
@pytest.mark.parametrize("second_turn", range(6))
def test_an_upload_that_is_cancelled_twice_leaves_no_socket(no_collector, second_turn, runner):
    """The peer doesn't read, so asyncio still has data to send when the connection closes."""

    async def main(listener):
        loop, before = asyncio.get_running_loop(), sockets()
        url = f"http://127.0.0.1:{listener.getsockname()[1]}"
        async with Gossiper(url, timeout=120, trust_env=False) as gossiper:
            http = (await gossiper._nodes.pools.current()).http[url]
            upload = asyncio.create_task(http.send("PUT", url, {}, bytes(20_000_000)))
            peer, _ = await loop.sock_accept(listener)
            with peer:
                while b"\0" not in await loop.sock_recv(peer, 1000):
                    pass
                upload.cancel()
                for _ in range(second_turn):
                    await asyncio.sleep(0)
                await _tasks.cancel(upload)
                assert upload.cancelled()
                await assert_end(lambda: sockets() - before - {os.fstat(peer.fileno()).st_ino})

    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.setblocking(False)
        pytest.importorskip(runner).run(main(listener))
