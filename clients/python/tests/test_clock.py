"""An application's tests may freeze `time.monotonic`, as freezegun does in all threads."""

import asyncio
import time
from pathlib import Path

from cluster import wait_until
from freezegun import freeze_time

import gossiper


def test_a_view_keeps_no_time_of_a_frozen_clock(cluster, monkeypatch):
    node = cluster.node()
    topic = cluster.client(node).topic("t")
    topic.set("k", "1", ttl=3)
    with monkeypatch.context() as freezer:
        freezer.setattr(time, "monotonic", lambda: 1.7e9)
        view = topic.view()
    # Only the view's own clock can end the value now.
    node.kill()
    wait_until(lambda: view.get("k") is None)


def test_all_modules_read_the_same_clock():
    modules = Path(gossiper.__file__).parent.glob("*.py")
    assert [it.name for it in modules if "monotonic" in it.read_text()] == ["_clock.py"]


def test_both_clients_work_during_and_after_a_freeze(cluster):
    async def get():
        async with gossiper.Gossiper(node.url, timeout=60) as client:
            return await client.topic("t").get("k")

    node = cluster.node()
    topic = cluster.client(node).topic("t")
    topic.set("k", "before")
    with freeze_time("2020-01-01", real_asyncio=True):
        view = topic.view()
        topic.set("k", "frozen")
        assert asyncio.run(get()) == "frozen"
    topic.set("k", "after")
    wait_until(lambda: view["k"] == "after")
