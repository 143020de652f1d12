"""Imports at a node that has missed changes, and from other programs' exports."""

import json
import re
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest
from cluster import Cluster, Server, wait_until

from gossiper import ImportPlan, UnavailableError
from gossiper._export import Item, parse


def file_of(**values: str) -> str:
    return "".join(json.dumps({"key": key, "payload": it}) + "\n" for key, it in values.items())


@pytest.fixture
def outage(cluster: Cluster) -> tuple[Server, Server]:
    """A node that is down, and a node that has missed its last changes."""
    down, stale = cluster.nodes(2)
    topic = cluster.client(down).topic("t")
    for key in ["switch", "same"]:
        topic.set(key, "good", reach=2, reach_timeout=60)
    stale.kill()
    topic.set("switch", "bad")
    topic.set("extra", "bad")
    down.kill()
    stale.start()
    return down, stale


def test_a_stale_node_takes_the_differences_but_cannot_vouch_for_the_rest(
    cluster: Cluster, outage: tuple[Server, Server], caplog: pytest.LogCaptureFixture
) -> None:
    topic = cluster.client(outage[1], retry_for=0).topic("t")
    assert topic.import_keys(file_of(switch="good"), dry_run=True).unchanged == ["switch"]
    assert "isn't current" in caplog.text
    with pytest.raises(UnavailableError, match=r"changed 1 of the keys.*isn't current"):
        topic.import_keys(file_of(switch="good", fix="1"))
    assert topic.get("fix") == "1"
    assert topic.import_keys(file_of(fix="2", new="1")) == ImportPlan(["new"], ["fix"], [], [])
    with pytest.raises(UnavailableError, match="changed 4 of the keys"):
        topic.import_keys(file_of(fix="3"), prune=True)
    assert [(it.key, it.value) for it in topic.entries()] == [("fix", "3")]


def test_an_import_ends_its_work_when_its_node_has_caught_up(
    cluster: Cluster, outage: tuple[Server, Server]
) -> None:
    down, stale = outage
    topic, values = cluster.client(stale).topic("t"), dict(fix="1", same="good", switch="good")
    with ThreadPoolExecutor() as pool:
        plan = pool.submit(topic.import_keys, file_of(**values), prune=True)
        wait_until(lambda: topic.get("fix"))
        down.start()
        assert plan.result() == ImportPlan(["fix"], ["switch"], ["extra"], ["same"])
    assert {it.key: it.value for it in topic.entries()} == values


def test_the_advice_for_consul_leaves_out_folders() -> None:
    entries = [("shop/", ""), ("shop/empty", ""), ("motd", "aGk=")]
    export = json.dumps([{"key": key, "flags": 0, "value": it} for key, it in entries], indent=2)
    with pytest.raises(ValueError, match="Consul") as caught:
        parse(export, "")
    (advice,) = re.findall(r"jq .*'", str(caught.value))
    converted = subprocess.check_output(["sh", "-c", advice], input=export.encode())
    assert parse(converted, "") == [Item("shop/empty", b"", None), Item("motd", b"hi", None)]
