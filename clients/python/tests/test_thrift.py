"""Tests that views save work when they fail over or idle, and follow new credentials."""

import signal
import threading
from contextlib import suppress

import pytest
from cluster import wait_until

from gossiper import GossiperError, RefusedError
from gossiper._cache import Cache
from gossiper._replica import Replica
from gossiper._watch import Watch


@pytest.fixture
def heard(monkeypatch):
    """The keys that any replica gets from a node."""
    keys, hear = [], Replica._hear
    monkeypatch.setattr(Replica, "_hear", lambda *it: (keys.append(it[1].data["key"]), hear(*it)))
    return keys


def test_a_view_fails_over_with_only_what_it_has_missed(cluster, heard):
    first, second = cluster.nodes(2)
    topic = cluster.client(second).topic("t")
    for key in "abc":
        topic.set(key, "1")
    topic.remove("c", reach=2, reach_timeout=60)
    view = cluster.client(first, second).topic("t").view()
    heard.clear()
    first.kill()
    topic.set("b", "2")
    wait_until(lambda: view.get("b") == "2")
    assert (view.copy(), set(heard)) == ({"a": "1", "b": "2"}, {"b"})


def test_a_view_without_renewals_gets_only_changes_and_keeps_its_file_fresh(cluster, heard):
    topic = cluster.client(cluster.node()).topic("t")
    topic.set("k", "same", ttl=600)
    view = topic.view(renewals=False, cache=cluster.folder / "cache")
    cache = Cache(cluster.folder / "cache", "t", "")
    before = cache.load().records["t", "k"].ends
    topic.set("k", "same", ttl=600)
    topic.set("brief", "v", ttl=1)
    wait_until(lambda: "brief" in heard and "brief" not in view)
    wait_until(lambda: view._follower._replica.memory.records["t", "k"].ends > before + 0.5)
    view.close()
    assert heard.count("k") == 1 and cache.load().records["t", "k"].ends > before + 0.4


def test_a_view_without_renewals_works_with_any_node(cluster):
    topic = cluster.client(cluster.node()).topic("t")
    topic.set("k", "v", ttl=600)
    assert topic.view(renewals=False).copy() == {"k": "v"}


def test_idle_views_share_a_thread_and_still_notice_a_silent_node(cluster, monkeypatch):
    absorbed, absorb = set(), Watch._absorb

    def spy(watch, now):
        if is_absorbed := absorb(watch, now):
            absorbed.add((watch, threading.get_ident()))
        return is_absorbed

    monkeypatch.setattr(Watch, "_absorb", spy)
    node = cluster.node()
    client = cluster.client(node)
    views = [client.topic(name).view() for name in "abc"]
    wait_until(lambda: len(absorbed) == 3)
    assert len({thread for _, thread in absorbed}) == 1
    views.pop().close()
    node.pause()
    wait_until(lambda: all("no answer" in (view.problem or "") for view in views))
    node.process.send_signal(signal.SIGCONT)
    wait_until(lambda: all(view.is_current for view in views))


def test_a_view_follows_a_rotation_of_its_token_and_its_ca(cluster):
    folder = cluster.folder
    token, ca = folder / "token", folder / "ca.pem"
    token.write_text("old\n")
    cluster.make_certificates()
    flags = [f"--tls-cert={folder}/node.pem", f"--tls-key={folder}/node.key"]
    node = cluster.node(*flags, f"--token-file={token}", ca=ca)
    view = cluster.client(node, token_file=token, ca_file=ca).topic("t").view()
    token.write_text("new\n")
    cluster.make_certificates()
    node.process.send_signal(signal.SIGHUP)

    def write():
        with suppress(GossiperError):
            return cluster.client(node, token="new", ca_file=ca).topic("t").set("k", "v")

    wait_until(write)
    wait_until(lambda: view.get("k") == "v")
    with pytest.raises(RefusedError):
        cluster.client(node, token="old", ca_file=ca).members()
    with pytest.raises(ValueError, match="token_file"):
        cluster.client(node, token_file=folder / "missing")


def test_a_subscriber_drops_a_retry_that_only_the_next_node_has(cluster):
    first, second = cluster.nodes(2)
    second.kill()
    topic = cluster.client(first, second).topic("t")
    with topic.messages(since="start") as messages:
        topic.publish("order", idempotency_key="k")
        assert messages.receive().text == "order"
        first.kill()
        second.start()
        topic.publish("order", idempotency_key="k")
        topic.publish("next")
        assert messages.receive().text == "next"
