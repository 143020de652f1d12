"""Isolated nodes, planned leaves, late token files, and the codes of errors."""

import asyncio
import json
import shutil
import signal
import subprocess
from concurrent.futures import ThreadPoolExecutor
from threading import Event

import pytest
from cluster import GOSSIPERD, http, wait_until

from gossiper import ConflictError, Gossiper, RefusedError, _choice, _nodes, _replica, _search


def status_of(node):
    return http.get(f"{node.url}/v1/members").headers["gossiper-status"]


def isolate(node, peer):
    peer.kill()
    wait_until(lambda: status_of(node) == "isolated")


def stranger(cluster, state, requests, is_back=None):
    """Returns the URL of a server with a status that no real node keeps for long."""

    def answer(it):
        requests.append(it.path)
        if is_back:
            is_back.wait()
        is_missing = it.command == "GET" and "/keys/" in it.path
        it.send_response(404 if is_missing else 200)
        it.send_header("content-type", "application/json")
        it.send_header("gossiper-features", "conditions")
        for name, value in [("status", state), ("members", "3"), ("members-up", "3")]:
            it.send_header(f"gossiper-{name}", value)
        it.end_headers()
        it.wfile.write(json.dumps({"error": "in other words", "code": "no_value"}).encode())

    return cluster.fake(answer)


@pytest.fixture
def sides(cluster, monkeypatch):
    """A node, its only peer, and a healthy node that never hears of the two."""
    monkeypatch.setattr(_search, "PATIENCE", 60)
    monkeypatch.setattr(_search, "PERIOD", 60)
    monkeypatch.setattr(_choice, "HEDGE_AFTER", 60)
    (node, peer), (healthy, _) = cluster.nodes(2), cluster.nodes(2)
    wait_until(lambda: status_of(node) == status_of(healthy) == "caught_up")
    return node, peer, healthy


def test_reads_and_first_writes_leave_an_isolated_node(cluster, sides):
    node, peer, healthy = sides
    here, there = (cluster.client(it).topic("t") for it in [node, healthy])
    here.set("switch", "on")
    there.set("switch", "off")
    there.set("new", "1")
    isolate(node, peer)

    def fresh():
        return cluster.client(node, peer, healthy).topic("t")

    assert (fresh().get("switch"), fresh().get("new")) == ("off", "1")
    assert [it.text for it in fresh().history()] == ["off", "1"]
    assert not all(it.connected for it in cluster.client(node, healthy).members())
    writer = fresh()
    writer.set("first", "1")
    with pytest.raises(ConflictError) as conflict:
        fresh().set("first", "again", if_absent=True)
    assert conflict.value.code == "condition_failed"
    assert (there.get("first"), here.get("first")) == ("1", None)
    peer.start()
    wait_until(lambda: status_of(node) == "caught_up")
    assert writer.get("switch") == "off"


def test_a_subscription_leaves_a_node_that_becomes_isolated(cluster, sides):
    node, peer, healthy = sides
    with cluster.client(node, healthy).messages("t") as messages:
        cluster.client(node).topic("t").publish("before")
        assert messages.receive().text == "before"
        cluster.client(healthy).topic("t").publish("after")
        isolate(node, peer)
        assert messages.receive().text == "after"


def test_a_lone_node_serves_beside_a_hung_one_and_an_empty_one(cluster, monkeypatch):
    (node, peer), empty, end = cluster.nodes(2), cluster.node(), Event()
    hung = cluster.fake(lambda _: end.wait())
    cluster.callback(end.set)
    isolate(node, peer)
    monkeypatch.setattr(_nodes, "STRANDED_FOR", 1e9)
    waits, wait = [], _search.Search.wait
    monkeypatch.setattr(_search.Search, "wait", lambda it: waits.append(it) or wait(it))
    topic = cluster.client(node, hung, empty).topic("t")
    topic.set("k", "v")
    assert [topic.get("k") for _ in range(20)] == ["v"] * 20
    assert [it.text for it in topic.history()] == ["v"]
    assert len(waits) <= 1


def test_a_client_with_a_loop_for_each_call_moves_after_a_slow_search(cluster, monkeypatch):
    is_back, asked = Event(), []
    cluster.callback(is_back.set)
    urls = [stranger(cluster, "isolated", []), stranger(cluster, "caught_up", asked, is_back)]
    topic = Gossiper(urls).topic("t")
    monkeypatch.setattr(_nodes, "STRANDED_FOR", 0)
    asyncio.run(topic.get("k"))
    assert "/v1/topics/t/keys/k" not in asked
    is_back.set()
    monkeypatch.setattr(_search, "PATIENCE", 60)
    monkeypatch.setattr(_search, "PERIOD", 60)
    asyncio.run(topic.get("k"))
    assert "/v1/topics/t/keys/k" in asked


def test_a_write_avoids_a_node_that_is_known_to_be_isolated(cluster, sides):
    node, peer, healthy = sides
    isolate(node, peer)
    client = cluster.client(node, healthy)
    client.members()
    client.topic("t").set("k", "v")
    assert [cluster.client(it).topic("t").get("k") for it in [node, healthy]] == [None, "v"]


def recording(cluster, name, states, requests):
    """Returns the URL of a node whose answers have these states. The last one stays."""

    def answer(it):
        requests.append(f"{it.command} {name}")
        state = states.pop(0) if len(states) > 1 else states[0]
        it.rfile.read(int(it.headers.get("content-length", 0)))
        it.send_response(503 if state == "failing" else 200)
        it.send_header("content-type", "application/json")
        it.send_header("gossiper-features", "status")
        state, count = ("caught_up", "1") if state == "alone" else (state, "3")
        for header, value in [("status", state), ("members", count), ("members-up", count)]:
            it.send_header(f"gossiper-{header}", value)
        it.end_headers()
        it.wfile.write(b'{"id":"1-1-1","members":[]}')

    return cluster.fake(answer)


@pytest.mark.parametrize(
    ("states", "known_for", "expected"),
    [
        # A single URL leaves no choice, and a busy client knows its node.
        (["isolated"], 0, "PUT a, PUT a"),
        (["caught_up", "caught_up"], 1e9, "GET a, PUT a, PUT a"),
        (["caught_up", "caught_up"], 0, "GET a, PUT a, GET a, PUT a"),
        (["isolated", "catching_up", "caught_up"], 1e9, "GET a, GET b, GET c, PUT c, PUT c"),
        (["catching_up", "isolated"], 1e9, "GET a, GET b, PUT a, PUT a"),
        # A node without members may have lost its data.
        (["alone", "caught_up"], 1e9, "GET a, PUT a, PUT a"),
        (["failing", "alone", "caught_up"], 1e9, "GET a, GET b, GET c, PUT c, PUT c"),
        # A write that an isolated node has answered isn't repeated.
        (["caught_up isolated", "caught_up"], 1e9, "GET a, PUT a, GET b, PUT b"),
        # A node that answers questions but fails writes gets no second turn in a row.
        (["caught_up failing caught_up", "catching_up"], 1e9, "GET a, PUT a, GET b, PUT b, PUT b"),
    ],
)
def test_a_write_asks_first(cluster, monkeypatch, states, known_for, expected):
    monkeypatch.setattr(_nodes, "KNOWN_FOR", known_for)
    for module, name in [(_choice, "HEDGE_AFTER"), (_search, "PATIENCE"), (_search, "PERIOD")]:
        monkeypatch.setattr(module, name, 60)
    requests = []
    urls = [recording(cluster, "abc"[at], it.split(), requests) for at, it in enumerate(states)]
    topic = cluster.client(*urls).topic("t")
    topic.set("k", "1")
    topic.set("k", "2")
    assert ", ".join(requests) == expected


def test_a_first_write_never_goes_to_a_frozen_node(cluster):
    frozen, healthy = cluster.node(), cluster.node()
    frozen.pause()
    cluster.client(frozen, healthy).topic("t").set("k", "v", retry=False)
    frozen.process.send_signal(signal.SIGCONT)
    assert [cluster.client(it).topic("t").get("k") for it in [frozen, healthy]] == [None, "v"]


def test_behind_a_load_balancer_a_subscription_leaves_an_isolated_node(cluster, caplog):
    healthy, _ = cluster.nodes(2)
    secret = shutil.copy(cluster.folder / "secret", cluster.folder / "own-secret")
    node = cluster.node(f"--join={healthy.address}", secret=secret)
    here, there = (cluster.client(it).topic("t") for it in [node, healthy])
    wait_until(lambda: status_of(node) == "caught_up")
    targets = [node]
    client = cluster.client(cluster.balancer(targets))
    with client.messages("t") as messages:
        # This leaves an idle connection to the node in the client's pool.
        client.topic("t").publish("before", reach=3, reach_timeout=60)
        assert messages.receive().text == "before"
        # With another secret, a node is as isolated as behind a firewall.
        secret.unlink()
        subprocess.run([GOSSIPERD, "secret", secret], check=True)
        node.process.send_signal(signal.SIGHUP)
        wait_until(lambda: status_of(node) == "isolated")
        there.publish("missed")
        here.publish("alone")
        assert messages.receive().text == "alone"
        receiving = cluster.enter_context(ThreadPoolExecutor()).submit(messages.receive)
        wait_until(lambda: "is isolated, so messages may be late" in caplog.text)
        targets.append(healthy)
        assert receiving.result().text == "missed"
        there.publish("last")
        assert messages.receive().text == "last"
    assert caplog.text.count("has led to an isolated node; reconnecting") == 1


def test_a_hold_leaves_an_isolated_node_that_still_reaches_a_peer(cluster):
    asked = []
    urls = stranger(cluster, "isolated", []), stranger(cluster, "caught_up", asked)
    with cluster.client(*urls).topic("t").hold("k", "", ttl=6):
        wait_until(lambda: any("/keys/k" in path for path in asked))


def test_a_client_stays_with_a_node_that_catches_up_and_decides_by_its_code(cluster):
    first, second = [], []
    urls = stranger(cluster, "catching_up", first), stranger(cluster, "caught_up", second)
    topic = cluster.client(*urls).topic("t")
    assert [topic.get("k") for _ in range(3)] == [None] * 3
    assert (len(first), second) == (3, [])


def test_a_view_needs_no_probation_after_its_node_has_left(cluster, monkeypatch):
    monkeypatch.setattr(_replica, "PROBATION", 1e9)
    stayer, _, leaver = cluster.nodes(3)
    view = cluster.client(leaver, stayer).topic("t").view()
    wait_until(lambda: view.is_current)
    assert http.post(f"{leaver.url}/v1/leave").is_success
    cluster.client(stayer).topic("t").set("k", "v")
    wait_until(lambda: view.get("k") == "v" and view.is_current)


def test_subscriptions_wait_for_a_late_token_file(cluster, caplog):
    theirs, ours = cluster.folder / "tokens", cluster.folder / "token"
    for file in [theirs, ours]:
        file.write_text("old")
    node = cluster.node(f"--token-file={theirs}")
    threads = cluster.enter_context(ThreadPoolExecutor())
    topic = cluster.client(node, token_file=ours).topic("t")
    topic.set("k", "1")
    fixed = cluster.client(node, token="old").messages("t", since="start")
    waiting = [
        topic.messages(since="start"),
        topic.messages(reader="r", auto_confirm=True),
        topic.latest(),
    ]
    assert [it.receive().payload for it in [fixed, *waiting]] == [b"1"] * 4
    theirs.write_text("new")
    node.process.send_signal(signal.SIGHUP)
    for refused in [fixed, topic.messages()]:
        with pytest.raises(RefusedError):
            refused.receive()
    items = [threads.submit(it.receive) for it in waiting]
    wait_until(lambda: caplog.text.count("waiting for a new token") == 3)
    ours.write_text("new")
    topic.set("k", "2")
    assert [it.result().payload for it in items] == [b"2"] * 3


def test_a_closed_hold_names_its_ttl(cluster):
    def forward(it):
        body = it.rfile.read(int(it.headers.get("content-length", 0)))
        if it.command == "DELETE":
            removals.append("lifetime=" in it.path)
        answer = http.request(it.command, node.url + it.path, content=body)
        it.send_response(answer.status_code)
        it.send_header("gossiper-features", answer.headers["gossiper-features"])
        it.send_header("content-type", "application/json")
        it.end_headers()
        it.wfile.write(answer.content)

    node, removals = cluster.node(), []
    with cluster.client(cluster.fake(forward)).topic("t").hold("k", "v", ttl=600):
        assert cluster.client(node).topic("t").get("k") == "v"
    assert cluster.client(node).topic("t").get("k") is None
    assert removals == [True]
