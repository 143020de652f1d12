"""A background task survives an unexpected exception, logs it, and tries again."""

import asyncio
import queue
from urllib.parse import urlsplit

import pytest
from cluster import wait_until

from gossiper import Gossiper, _blocking_view
from gossiper._cache import Cache
from gossiper._replica import Replica
from gossiper._search import Search
from gossiper._session import Session


class SurpriseError(Exception):
    pass


@pytest.fixture
def surprise(monkeypatch, caplog):
    """Makes the next calls of a function raise. At the end, the client must have logged that."""

    def patch(owner, name, count=1, only=lambda *_: True):
        real, errors = getattr(owner, name), [SurpriseError() for _ in range(count)]

        def fail(*args, **kwargs):
            if errors and only(*args):
                raise errors.pop()
            return real(*args, **kwargs)

        monkeypatch.setattr(owner, name, fail)
        return errors

    yield patch
    records = [it for it in caplog.get_records("call") if it.name == "gossiper" and it.exc_info]
    assert {it.exc_info[0] for it in records} == {SurpriseError}


def fail_requests(surprise, method, path, count=1):
    def only(_, actual_method, url, *rest):
        return actual_method == method and urlsplit(url).path.startswith(path)

    return surprise(Session, "send", count, only)


def test_a_hold_renews_its_key_again(cluster, surprise):
    topic = cluster.client(cluster.node()).topic("t")
    hold = topic.hold("k", "v", ttl=0.6)
    errors = fail_requests(surprise, "PUT", "/")
    wait_until(lambda: not errors)
    ids = set()
    wait_until(lambda: ids.add((entry := topic.entry("k")) and entry.id) or len(ids) > 2)
    errors = fail_requests(surprise, "DELETE", "/")
    hold.close()
    assert not errors


def test_a_view_with_several_urls_finds_a_node_again(cluster, surprise):
    node = cluster.node()
    topic = cluster.client(node, node.url.replace("127.0.0.1", "localhost")).topic("t")
    view = topic.view()
    errors = fail_requests(surprise, "GET", "/v1/members", 2)
    node.kill()
    wait_until(lambda: not errors)
    node.start()
    topic.set("k", "v")
    wait_until(lambda: view.get("k"))


def test_a_view_outlasts_a_failure_of_its_recovery(cluster, surprise, monkeypatch):
    monkeypatch.setattr("gossiper._follower.FAILURE_PAUSE", 0.1, raising=False)
    topic = cluster.client(cluster.node()).topic("t")
    view = topic.view()
    errors = surprise(Replica, "handle", 2)
    topic.set("k", "v")
    wait_until(lambda: view.get("k") and not errors)


def test_a_view_writes_its_cache_file_again(cluster, surprise, monkeypatch):
    monkeypatch.setattr("gossiper._follower.SILENCE", 0.1)
    topic, file = cluster.client(cluster.node()).topic("t"), cluster.folder / "cache"
    topic.view(cache=file)
    surprise(Cache, "save")
    topic.set("k", "saved")
    wait_until(lambda: "saved" in file.read_text())


def test_callbacks_run_once_a_thread_can_start(cluster, surprise):
    surprise(_blocking_view, "start_thread")
    topic, changes = cluster.client(cluster.node()).topic("t"), queue.Queue()
    view = topic.view()
    view.on_change(changes.put)
    view._spawn = _blocking_view.start_thread  # Another test may have imported gevent.
    topic.set("k", "v")
    assert changes.get().value == "v"


def test_a_reader_acknowledges_again(cluster, surprise):
    topic = cluster.client(cluster.node()).topic("t")
    topic.publish("0")
    with topic.messages(reader="r", auto_confirm=True) as messages:
        next(messages)
        errors = fail_requests(surprise, "POST", "/v1/readers")
        while errors:
            with pytest.raises(TimeoutError):
                messages.receive(timeout=0.05)
    topic.publish("1")
    assert next(iter(topic.messages(reader="r", auto_confirm=True))).text == "1"


def test_a_long_request_goes_on_probing(cluster, surprise):
    async def main(url):
        async with Gossiper(url) as gossiper:
            nodes = gossiper._nodes
            pool = await nodes.pools.current()
            assert [await nodes._answers(pool, url) for _ in range(2)] == [False, True]

    url = cluster.node().url
    fail_requests(surprise, "GET", "/v1/members")
    asyncio.run(main(url))


def test_a_search_logs_the_exception(surprise):
    async def ask(_):
        raise SurpriseError

    async def main():
        search = Search(["url"], ask, pytest.fail, lambda: None)
        await search._task
        assert not search.has_found

    asyncio.run(main())


def test_callbacks_go_on_after_one_has_awaited_a_cancelled_task(cluster, caplog):
    async def main(url):
        keys = asyncio.Queue()

        async def fail(_):
            task = asyncio.create_task(asyncio.Event().wait())
            task.cancel()
            await task

        async with Gossiper(url) as gossiper:
            view = await gossiper.topic("t").view()
            view.on_change(fail)
            view.on_change(lambda change: keys.put_nowait(change.key))
            await gossiper.topic("t").set("k", "v")
            assert await keys.get() == "k"

    asyncio.run(main(cluster.node().url))
    assert "callback has failed" in caplog.text
