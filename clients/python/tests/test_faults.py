"""Nodes and proxies that die, hang, restart, or lose answers."""

import asyncio
import json
import ssl
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler
from itertools import islice
from urllib.parse import parse_qs

import pytest
import uvloop
from cluster import Cluster, wait_until

from gossiper import Change, GossiperError, Message, RefusedError, UnavailableError
from gossiper._http import LinkError
from gossiper._nodes import Nodes
from gossiper._seen import WINDOW
from gossiper._session import Session
from gossiper.sync import Subscription

STREAM_HEAD = "HTTP/1.0 200 OK\r\nGossiper-Features: x\r\nContent-Type: text/event-stream\r\n\r\n"


def take(messages: Subscription[Message], count: int) -> list[str]:
    return [next(messages).text for _ in range(count)]


@pytest.mark.parametrize("behind_nginx", [False, True])
def test_each_message_arrives_once_while_the_nodes_die(
    cluster: Cluster, behind_nginx: bool
) -> None:
    nodes = cluster.nodes(7)
    # With this many publishers, most events have short ids.
    for node in nodes:
        assert cluster.client(node).topic("t").publish("old", reach=7, reach_timeout=60).reached
    nodes, others = nodes[:4], nodes[4:]
    gossiper = cluster.client(*([cluster.nginx(nodes)] if behind_nginx else nodes))
    topic = gossiper.topic("t")
    with (
        topic.messages() as plain,
        topic.messages(reader="r", auto_confirm=True, since="now") as named,
    ):
        for node in others:
            node.kill()
        pool = ThreadPoolExecutor()
        results = [pool.submit(take, it, 3 * 300 + 1) for it in (plain, named)]
        published = []
        while len(nodes) > 1:
            batch = [f"{len(nodes)} {number}" for number in range(300)]
            assert topic.publish_batch(batch, reach=len(nodes), reach_timeout=60).reached
            published += batch
            nodes.pop(0).kill()
        topic.publish("end")
        assert [it.result() for it in results] == [[*published, "end"]] * 2
        named.confirm()
    topic.publish("next")
    assert take(topic.messages(reader="r", auto_confirm=True), 1) == ["next"]


def test_restarts_before_the_first_message_lose_nothing(cluster: Cluster) -> None:
    node = cluster.node()
    nginx, direct = cluster.nginx([node]), cluster.client(node).topic("t")
    direct.publish("old")
    with cluster.client(nginx, retry_for=0).messages("t") as messages:
        for server in [node, nginx]:
            server.kill()
            with pytest.raises(TimeoutError):
                messages.receive(timeout=0.2)
            server.start()
            direct.publish(server.url)
            assert take(messages, 1) == [server.url]


def test_clients_leave_a_hung_node(cluster: Cluster) -> None:
    nodes = cluster.nodes(2)
    with cluster.client(*nodes, idle_timeout=0.5, timeout=1).messages("t") as messages:
        nodes[0].pause()
        cluster.client(*nodes, timeout=1).topic("t").publish("x")
        assert take(messages, 1) == ["x"]


def test_an_acknowledgement_does_not_keep_a_reader_at_a_hung_node(cluster: Cluster) -> None:
    nodes = cluster.nodes(2)
    direct = cluster.client(nodes[1]).topic("t")
    # With this `timeout`, only `idle_timeout` can end the acknowledgement before the test does.
    client = cluster.client(*nodes, idle_timeout=3, timeout=3600)
    with client.messages("t", reader="r", auto_confirm=True) as messages:
        direct.publish("x")
        assert take(messages, 1) == ["x"]
        nodes[0].pause()
        direct.publish("y")
        assert take(messages, 1) == ["y"]


def test_a_low_idle_timeout_asks_for_heartbeats_to_match(
    cluster: Cluster, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level("DEBUG", "gossiper.http")
    with cluster.client(cluster.node(), idle_timeout=7).messages("t"):
        assert "heartbeat=2s" in caplog.text


def test_a_publish_with_two_ids_arrives_once(cluster: Cluster) -> None:
    a, b = cluster.node(), cluster.node()
    topic = cluster.client(cluster.losing_answers(a), b).topic("t")
    with cluster.client(a, b).messages("t") as messages:
        assert topic.publish("x").id != next(messages).id
        a.kill()
        assert topic.publish("x").id == next(messages).id


def test_a_failed_publish_can_be_repeated(cluster: Cluster) -> None:
    node = cluster.node()
    with pytest.raises(UnavailableError) as failure:
        cluster.client(cluster.losing_answers(node), retry_for=0).topic("t").publish("x")
    topic = cluster.client(node).topic("t")
    topic.publish("x", idempotency_key=failure.value.idempotency_key)
    assert len(list(topic.history())) == 1


def test_a_reader_moves_to_a_node_that_has_not_heard_of_it(cluster: Cluster) -> None:
    a, b = cluster.node(), cluster.node()
    topic = cluster.client(a, b).topic("t")
    with topic.messages(reader="r", auto_confirm=True, since="now") as messages:
        a.kill()
        topic.publish_batch(["1", "2"])
        assert take(messages, 2) == ["1", "2"]
    assert take(topic.messages(reader="r", auto_confirm=True), 1) == ["2"]


def test_latest_reports_only_the_differences_after_a_gap(cluster: Cluster) -> None:
    a, b = cluster.nodes(2)
    topic = cluster.client(a, b).topic("t")
    for key in ["same", "changed", "removed"]:
        topic.set(key, "1", reach=2, reach_timeout=60)
    nginx = cluster.nginx([a, b])
    with cluster.client(nginx).latest("t") as changes:
        assert [it.value for it in islice(changes, 3)] == ["1"] * 3
        nginx.kill()
        a.kill()
        topic.set("changed", "2")
        topic.remove("removed")
        nginx.start()
        assert next(changes) == Change("t", "changed", b"2")
        assert next(changes) == Change("t", "removed", None)


def test_a_retried_set_is_one_change(cluster: Cluster) -> None:
    node = cluster.node()
    lossy = cluster.losing_answers(node)
    with cluster.client(node).latest("t") as changes:
        cluster.client(lossy, node).topic("t").set("k", "1")
        assert next(changes).value == "1"
        with pytest.raises(UnavailableError):
            cluster.client(lossy, node).topic("t").remove("k", retry=False)
        assert next(changes).value is None


def test_history_gives_up(cluster: Cluster) -> None:
    with pytest.raises(UnavailableError):
        next(cluster.client(cluster.fake(lambda _: None), retry_for=0).history("t"))


def test_broken_streams_and_long_replays_repeat_nothing(cluster: Cluster) -> None:
    def events(*numbers: int) -> str:
        common = {"topic": "t", "publisher": "a", "time_ms": 0}
        data = (json.dumps({**common, "id": f"a-1-{n}", "payload": str(n)}) for n in numbers)
        return "".join(f"id: short\ndata: {it}\n\n" for it in data)

    def answer(request: BaseHTTPRequestHandler) -> None:
        positions.extend(parse_qs(request.path)["from"])
        request.wfile.write(answers.pop(0).encode())

    last, ok = 2 * WINDOW, STREAM_HEAD
    positions: list[str] = []
    answers = [
        ok + ": the node is starting\n\n",
        ok + "id: long.1\n\n" + events(*range(last), last + 1) + "id: long.2\ndata: {",
        "HTTP/1.0 404 Not Found\r\n\r\n",
        ok + "id: long.0\nevent: restarted\ndata: {}\n\n" + events(*range(last + 3)),
    ]
    received = take(cluster.client(cluster.fake(answer)).messages("t"), last + 3)
    assert list(map(int, received)) == [*range(last), last + 1, last, last + 2]
    assert positions == ["now", "now", "long.1", "long.1"]


def test_streams_ask_a_proxy_not_to_compress_them(cluster: Cluster) -> None:
    def refuse(request: BaseHTTPRequestHandler) -> None:
        if request.path.startswith("/v1/events"):
            encodings.append(request.headers.get_all("accept-encoding"))
        request.wfile.write(b'HTTP/1.0 400 Bad Request\r\n\r\n{"error":"no"}')

    encodings: list[list[str] | None] = []
    topic = cluster.client(cluster.fake(refuse)).topic("t")
    for follow in topic.view, lambda: next(topic.messages()):
        encodings.clear()
        with pytest.raises(RefusedError):
            follow()
        assert encodings and all(it == ["identity"] for it in encodings)


def test_a_stream_that_ends_says_why(cluster: Cluster, caplog: pytest.LogCaptureFixture) -> None:
    answer = f"{STREAM_HEAD}: the disk is full\n\n".encode()
    sick, healthy = cluster.fake(lambda it: it.wfile.write(answer)), cluster.node()
    cluster.client(healthy).topic("t").publish("x")
    assert take(cluster.client(sick, healthy).messages("t", since="start"), 1) == ["x"]
    assert "the disk is full; reconnecting" in caplog.text


def test_latest_does_not_wait_long_for_a_crashed_node(cluster: Cluster) -> None:
    nodes = cluster.nodes(3)
    topic = cluster.client(*nodes).topic("t")
    topic.set("k", "1", reach=3, reach_timeout=60)
    with topic.latest() as changes:
        assert next(changes).value == "1"
        nodes[0].kill()
        topic.set("k", "2")
        # It takes two seconds. The nodes need ten to notice the crash.
        assert changes.receive(timeout=8).value == "2"


def test_history_tries_every_node(cluster: Cluster) -> None:
    broken = [cluster.fake(lambda _: None) for _ in range(2)]
    assert list(cluster.client(*broken, cluster.node(), retry_for=0).history("t")) == []


def test_a_login_page_is_no_success(cluster: Cluster) -> None:
    page = b"HTTP/1.0 200 OK\r\nContent-Type: text/html\r\n\r\n"
    with pytest.raises(GossiperError, match="like a node"):
        cluster.client(cluster.fake(lambda it: it.wfile.write(page))).remove_reader("r")


def test_limits_are_reported_and_not_retried_at_another_node(cluster):
    full = cluster.node("--in-memory", "--retain-total=500000")
    gossiper = cluster.client(full, cluster.node())
    with pytest.raises(RefusedError, match=r"remove keys.*\(HTTP 507\)"):
        for key in range(10):
            gossiper.topic("t").set(str(key), "x" * 100_000)
    with pytest.raises(RefusedError, match=r"bytes.*\(HTTP 413\)"):
        next(
            gossiper.messages(
                *(f"{it}{'x' * 200}" for it in range(30)), reader="r", auto_confirm=True
            )
        )


def test_a_damaged_key_never_looks_absent(cluster, caplog, monkeypatch):
    def open_anew(nodes, url, request):
        """A view that resumes wouldn't need the damaged value."""
        request.query.pop("resume", None)
        return open_stream(nodes, url, request)

    open_stream = Nodes.open
    monkeypatch.setattr(Nodes, "open", open_anew)
    damaged, healthy = cluster.node(), cluster.node()
    topic = cluster.client(damaged, retry_for=0).topic("t")
    topic.set("k", "precious")
    cluster.client(healthy).topic("t").set("k", "precious")
    with topic.latest() as changes:
        assert next(changes).value == "precious"
        view = topic.view()
        damaged.process.terminate()
        damaged.process.wait()
        for path in cluster.folder.glob(f"n{damaged.address.partition(':')[2]}/log/*"):
            path.write_bytes(path.read_bytes().replace(b"precious", b"Precious"))
        damaged.start()
        for call in [topic.entries, lambda: topic.get("k")]:
            with pytest.raises(UnavailableError, match=r"k.* is damaged"):
                call()
        assert cluster.client(damaged, healthy).topic("t").entries()[0].value == "precious"
        while "'k' of 't' is damaged" not in caplog.text:
            with pytest.raises(TimeoutError):
                changes.receive(timeout=0.05)
        topic.set("other", "1")
        assert next(changes).key == "other"
        wait_until(lambda: "other" in view)
        assert view["k"] == "precious" and not view.is_current
        topic.set("k", "new")
        assert next(changes).value == "new"


@pytest.mark.parametrize("new_loop", [asyncio.new_event_loop, uvloop.new_event_loop])
@pytest.mark.parametrize("scheme", ["http", "https"])
@pytest.mark.parametrize("ending", [b"", b"HTTP/1.1 502 Bad Gateway\r\n\r\n"])
@pytest.mark.parametrize("has_read", [False, True])
def test_a_busy_program_gets_what_has_arrived_before_a_stream_broke(
    cluster: Cluster,
    new_loop: Callable[[], asyncio.AbstractEventLoop],
    scheme: str,
    ending: bytes,
    has_read: bool,
) -> None:
    async def main() -> None:
        peers: asyncio.Queue[tuple[asyncio.StreamReader, asyncio.StreamWriter]] = asyncio.Queue()
        server = await asyncio.start_server(lambda *it: peers.put_nowait(it), "127.0.0.1", ssl=tls)
        url = f"{scheme}://127.0.0.1:{server.sockets[0].getsockname()[1]}"
        session = Session(trust, None)
        sending = asyncio.create_task(session.send("GET", url, {}))
        reader, writer = await peers.get()
        await reader.readuntil(b"\r\n\r\n")
        writer.write(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n")
        response = await sending
        if has_read:
            writer.write(b"5\r\nfirst\r\n")
            assert await response.read_chunk() == b"first"
        writer.write(b"4\r\nlast\r\n")
        await work_elsewhere()
        writer.write(ending)
        await work_elsewhere()
        writer.transport.abort()
        await work_elsewhere()
        assert await response.read_chunk() == b"last"
        with pytest.raises(LinkError):
            await response.read_chunk()
        await session.aclose()
        server.close()

    async def work_elsewhere() -> None:
        for _ in range(20):
            await asyncio.sleep(0)

    tls, trust = None, ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    if scheme == "https":
        cluster.make_certificates()
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(cluster.folder / "node.pem", cluster.folder / "node.key")
        trust.load_verify_locations(cluster.folder / "ca.pem")
    with asyncio.Runner(loop_factory=new_loop) as runner:
        runner.run(main())
