"""Views, their cache files, and holds. tests/switch tests them under more faults."""

import asyncio
import os
import queue
import signal
from types import SimpleNamespace

import pytest
from cluster import http, wait_until

from gossiper import Change, Gossiper, GossiperError, RefusedError, UnavailableError, _clock
from gossiper._cache import Cache


def changes_of(view):
    changes = queue.Queue()
    view.on_change(changes.put)
    return changes


def test_a_view_is_complete_and_follows_changes(cluster):
    topic = cluster.client(cluster.node()).topic("t")
    ids = {key: topic.set(key, "1").id for key in ["a/1", "a/2", "b"]}
    with topic.view(prefix="a/") as view:
        assert view == {"a/1": "1", "a/2": "1"} and view.is_current
        entry = view.entry("a/1")
        assert entry.id == ids["a/1"] and entry.time and entry.publisher
        changes = changes_of(view)
        topic.set("b", "2")
        same = topic.set("a/1", "1")
        topic.set("a/2", b"\xff")
        assert changes.get() == Change("t", "a/2", b"\xff")
        assert view["a/2"] == "\ufffd" and view.entry("a/1").id == same.id
        topic.remove("a/2")
        assert changes.get() == Change("t", "a/2", None)
    assert view == {"a/1": "1"} and not view.is_current


def test_a_callback_can_fail_and_use_the_client(cluster, caplog):
    gossiper = cluster.client(cluster.node())
    view, copies = gossiper.topic("t").view(), gossiper.topic("copies").view()
    view.on_change(lambda _: 1 / 0)
    view.on_change(lambda it: gossiper.topic("copies").set(it.key, it.value))
    for key in "ab":
        gossiper.topic("t").set(key, "1")
    wait_until(lambda: len(copies) == 2)
    assert "ZeroDivisionError" in caplog.text
    gossiper.close()
    assert not view.is_current
    with pytest.raises(GossiperError, match="closed"):
        gossiper.topic("t").view()


def test_a_callback_whose_task_group_fails_stalls_no_other_callback(cluster, caplog):
    async def fail():
        await asyncio.sleep(0)
        raise ValueError

    async def fail_in_group(_):
        async with asyncio.TaskGroup() as group:
            group.create_task(fail())

    async def main(url):
        changes = asyncio.Queue()
        async with Gossiper(url) as gossiper, gossiper.topic("t").view() as view:
            view.on_change(fail_in_group)
            view.on_change(changes.put)
            for key in "ab":
                await gossiper.topic("t").set(key, "1")
                assert (await asyncio.wait_for(changes.get(), 60)).key == key

    asyncio.run(main(cluster.node().url))
    assert caplog.text.count("a view's callback has failed") == 2


def test_async_views_and_holds_end_with_their_block_client_or_loop(cluster):
    async def main(url):
        changes = asyncio.Queue()
        topic = Gossiper(url).topic("t")
        async with topic.view() as view:
            view.on_change(changes.put)
            async with topic.hold("block", "1", ttl=600) as hold:
                assert hold.is_held and (await changes.get()).value == "1"
            assert not hold.is_held and (await changes.get()).value is None
        async with Gossiper(url) as gossiper:
            view = await gossiper.topic("t").view()
            await gossiper.topic("t").hold("client", "1", ttl=600)
        assert not view.is_current
        await topic.hold("loop", "1", ttl=600)
        return await topic.view()

    node = cluster.node()
    view = asyncio.run(main(node.url))
    assert view == {"loop": "1"} and not view.is_current
    assert cluster.client(node).topic("t").entries() == []


def test_without_a_node_a_view_keeps_its_values_until_their_ttl_ends(cluster):
    node = cluster.node()
    topic = cluster.client(node).topic("t")
    topic.set("k", "1")
    view = topic.view()
    changes = changes_of(view)
    topic.set("brief", "1", ttl=3)
    assert changes.get().value == "1"
    node.kill()
    assert changes.get().key == "brief"
    wait_until(lambda: not view.is_current)
    assert view == {"k": "1"}
    with pytest.raises(UnavailableError):
        cluster.client(node, retry_for=0).topic("t").view()
    node.start()
    wait_until(lambda: view.is_current)


def test_a_key_with_a_ttl_vanishes_if_a_caught_up_node_lacks_it(cluster):
    node = cluster.node()
    topic = cluster.client(node).topic("t")
    topic.set("k", "1", ttl=4000)
    changes = changes_of(topic.view())
    node.kill()
    node.erase()
    node.start()
    assert changes.get() == Change("t", "k", None)


def test_a_key_stays_if_only_its_renewal_has_missed_the_node(cluster):
    nodes = [cluster.node() for _ in range(2)]
    first, second = (cluster.client(node).topic("t") for node in nodes)
    # A node that has started empty would let the view wait for members of an earlier run.
    second.set("k", "0", ttl=0.001)
    nodes[1].kill()
    nodes[1].start()
    changes = changes_of(cluster.client(*nodes).topic("t").view())
    first.set("k", "1", ttl=4)
    second.set("k", "2", ttl=4000)
    assert [changes.get().value for _ in range(2)] == ["1", "2"]
    second.set("k", "3", ttl=0.5)
    while (change := changes.get()).value:
        pass
    assert change.expired


def test_a_view_outlasts_the_revocation_of_its_token(cluster, caplog):
    tokens = cluster.folder / "tokens"
    tokens.write_text("abc")
    node = cluster.node(f"--token-file={tokens}")
    with pytest.raises(RefusedError, match="401"):
        cluster.client(node, token="wrong").topic("t").view()
    view = cluster.client(node, token="abc").topic("t").view()
    for token in ["other", "abc"]:
        tokens.write_text(token)
        node.process.send_signal(signal.SIGHUP)
        wait_until(lambda token=token: view.is_current == (token == "abc"))
        wait_until(lambda: "HTTP 401" in caplog.text)
    assert caplog.text.count("HTTP 401") == 1


def test_a_view_starts_from_its_cache_without_a_node(cluster):
    node, cache = cluster.node(), cluster.folder / "new folder/flags.json"
    topic = cluster.client(node).topic("t")
    topic.set("gone", "1")
    with topic.view(cache=cache) as view:
        assert cache.stat().st_mode & 0o077 == 0
        topic.set("k", b"\xff", ttl=600)
        wait_until(lambda: "k" in view)
    topic.remove("gone")
    node.pause()
    with topic.view(cache=cache) as cached:
        assert cached.entries() == view.entries() and not cached.is_current
        assert cached.entry("k").id == view.entry("k").id
        node.process.send_signal(signal.SIGCONT)
        wait_until(lambda: cached.is_current and list(cached) == ["k"])
    node.kill()
    assert list(topic.view(cache=cache)) == ["k"]


def test_a_wait_for_the_disk_does_not_postpone_the_next_write_of_the_cache(cluster, monkeypatch):
    clock, save = SimpleNamespace(now=_clock.now), Cache.save

    def save_slowly(self, memory):
        # By the clock, the first write takes an hour.
        clock.now = lambda: _clock.now() + 3600
        return save(self, memory)

    monkeypatch.setattr("gossiper._follower._clock", clock)
    monkeypatch.setattr(Cache, "save", save_slowly)
    node, cache = cluster.node(), cluster.folder / "flags.json"
    topic = cluster.client(node).topic("t")
    topic.set("k", "withdrawn")
    with topic.view(cache=cache) as view:
        assert "withdrawn" in cache.read_text()
        topic.remove("k")
        wait_until(lambda: "k" not in view)
        node.kill()
        wait_until(lambda: "withdrawn" not in cache.read_text())


def test_a_damaged_or_foreign_cache_is_never_believed(cluster, caplog):
    node, cache = cluster.node(), cluster.folder / "flags.json"
    topic = cluster.client(node).topic("t")
    topic.set("k", "on")
    cluster.client(node).topic("other").view(cache=cache).close()
    foreign = cache.read_bytes()
    topic.view(cache=cache).close()
    good = cache.read_bytes()
    offline = cluster.client(cluster.fake(lambda _: None), retry_for=0).topic("t")
    for content in [b"", good[:-9], good.replace(b'"on"', b'"no"'), b"\xff\0", b"[]", foreign]:
        cache.write_bytes(content)
        caplog.clear()
        with pytest.raises(UnavailableError):
            offline.view(cache=cache)
        assert "ignoring the cache file" in caplog.text
        topic.view(cache=cache).close()
        with offline.view(cache=cache) as view:
            assert view == {"k": "on"}


def test_a_view_works_if_its_cache_cannot_be_written(cluster, caplog):
    topic, pipe = cluster.client(cluster.node()).topic("t"), cluster.folder / "pipe"
    os.mkfifo(pipe)
    assert topic.view(cache=pipe).is_current
    assert pipe.is_fifo() and "can't write the cache file" in caplog.text


def test_a_worker_that_lags_does_not_take_a_shared_cache_back(cluster):
    topic, path = cluster.client(cluster.node()).topic("t"), cluster.folder / "flags.json"
    cache = Cache(path, "t", "")
    topic.set("k", "1")
    topic.view(cache=path).close()
    lagging = cache.load()._replace(current_at=-1)
    topic.set("k", "2")
    topic.set("new", "2")
    topic.view(cache=path).close()
    assert cache.save(lagging)
    assert [it.change.value for it in cache.load().records.values()] == ["2", "2"]


def test_a_cache_is_never_ahead_of_its_own_writer(cluster):
    topic, path = cluster.client(cluster.node()).topic("t"), cluster.folder / "flags.json"
    topic.set("k", "1")
    topic.view(cache=path).close()
    cache = Cache(path, "t", "")
    memory = cache.load()
    memory = memory._replace(current_at=memory.current_at + 0.0018)
    assert cache.save(memory) and Cache(path, "t", "").save(memory._replace(records={}))
    assert cache.load().records == {}


def test_latest_says_when_the_first_values_are_complete(cluster):
    topic = cluster.client(cluster.node()).topic("t")
    with topic.latest() as changes:
        assert changes.initial() == []
    for key in ["a1", "a2", "b"]:
        topic.set(key, "1")
    with topic.latest(prefix="a") as changes:
        assert sorted(it.key for it in changes.initial()) == ["a1", "a2"] and changes.is_current
        topic.remove("a2")
        assert next(changes) == Change("t", "a2", None)


def test_latest_is_not_current_while_changes_may_be_waiting(cluster):
    node = cluster.node()
    topic = cluster.client(node).topic("t")
    for key in ["k1", "k2"]:
        topic.set(key, "1")
    with topic.latest() as changes:
        changes.initial()
        # Both keys end at once, so their removals arrive together.
        http.delete(f"{node.url}/v1/topics/t").raise_for_status()
        assert next(changes).value is None and not changes.is_current
        assert next(changes).value is None
        node.kill()
        wait_until(lambda: not changes.is_current)


def test_a_hold_renews_its_key_without_waking_views(cluster):
    node = cluster.node()
    topic = cluster.client(node).topic("t")
    view = topic.view()
    changes = changes_of(view)
    with topic.hold("w", "1", ttl=600) as hold:
        assert changes.get().value == "1"
        first = view.entry("w").id
        # This keeps the test independent of the machine's speed.
        hold._loop.run(hold._inner._renew)
        wait_until(lambda: view.entry("w").id != first)
    assert changes.get() == Change("t", "w", None)
    with topic.hold("w", "1", ttl=0.3):
        history = f"{node.url}/v1/topics/t/messages"
        wait_until(lambda: len(http.get(history).json()["messages"]) > 6)
    with pytest.raises(ValueError, match="positive"):
        topic.hold("w", "1", ttl=0)


def test_a_hold_leaves_a_node_that_reaches_no_other(cluster):
    lonely, nodes = cluster.node(), cluster.nodes(2)
    with cluster.client(lonely, nodes[0]).topic("t").hold("w", "1", ttl=600):
        wait_until(lambda: cluster.client(nodes[1]).topic("t").get("w") == "1")
