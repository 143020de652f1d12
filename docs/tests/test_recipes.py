"""Runs each recipe through the failures that its page describes."""

import signal
import subprocess
import sys

import pytest
from cluster import http, wait_until
from pages import ROOT, Recipe, blocks, next_line, skip_to


@pytest.fixture
def prices(cluster):
    recipe = Recipe(cluster, "recipes/cache-invalidation.md")
    recipe.change("ttl=300", "ttl=None")
    recipe.change("sleep(1)", "sleep(0.05)")
    (cluster.folder / "tea.price").write_text("3")
    return recipe


@pytest.fixture
def presence(cluster):
    recipe = Recipe(cluster, "recipes/presence.md")
    recipe.change("INTERVAL = 5", "INTERVAL = 0.1")
    return recipe


def test_the_recipes_have_correct_types(tmp_path):
    for number, page in enumerate((ROOT / "docs/daemon/recipes").glob("*.md")):
        (tmp_path / f"recipe{number}.py").write_text("".join(blocks(page, "python")))
    subprocess.run([sys.executable, "-m", "mypy", "--strict", "."], cwd=tmp_path, check=True)


def test_a_cache_gets_the_invalidation_that_it_missed_while_its_node_crashed(prices):
    caches = [prices.start(first_node=0), prices.start(first_node=2)]
    assert [next_line(cache) for cache in caches] == ["tea costs 3"] * 2
    prices.run("4")
    for cache in caches:
        skip_to(cache, "tea costs 4")

    caches[0].send_signal(signal.SIGSTOP)
    prices.nodes[0].kill()
    prices.run("5")
    caches[0].send_signal(signal.SIGCONT)
    for cache in caches:
        skip_to(cache, "tea costs 5")


def test_a_cache_is_cleared_if_invalidations_have_expired_unread(cluster, prices):
    node = cluster.node("--retain-topic=invalidations:count=1")
    prices.nodes = [node] * 3
    cache = prices.start()
    assert next_line(cache) == "tea costs 3"

    cache.send_signal(signal.SIGSTOP)
    node.kill()
    node.start()
    (cluster.folder / "tea.price").write_text("4")
    topic = cluster.client(node).topic("invalidations")
    # The client's idempotency keys would keep the first message beyond its retention.
    batch = f"{node.url}/v1/topics/invalidations/batch"
    http.post(batch, content="tea\ncoffee").raise_for_status()
    wait_until(lambda: [it.text for it in topic.history()] == ["coffee"])
    cache.send_signal(signal.SIGCONT)
    skip_to(cache, "tea costs 4")


@pytest.mark.parametrize("fault", [signal.SIGKILL, signal.SIGSTOP], ids=["crashes", "hangs"])
def test_a_worker_stays_online_when_its_node_fails(cluster, presence, fault):
    presence.change("TTL = 15", "TTL = 3600")
    presence.start("w1", "10.0.0.7")
    observer = presence.start(first_node=1)
    assert next_line(observer) == "w1 is online at 10.0.0.7"

    presence.nodes[0].process.send_signal(fault)
    failed = "n" + presence.nodes[0].address.partition(":")[2]
    with cluster.client(presence.nodes[1]).topic("workers").messages() as heartbeats:
        next(it for it in heartbeats if it.publisher != failed)
    presence.start("w2", "10.0.0.8", first_node=1)
    assert next_line(observer) == "w2 is online at 10.0.0.8"


def test_a_worker_that_is_interrupted_removes_its_key(presence):
    presence.change("TTL = 15", "TTL = 3600")
    presence.change("INTERVAL = 0.1", "INTERVAL = 600")
    # A background job ignores Ctrl-C, and its children would inherit that.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    worker = presence.start("w1", "10.0.0.7")
    observer = presence.start(first_node=1)
    assert next_line(observer) == "w1 is online at 10.0.0.7"
    worker.send_signal(signal.SIGINT)
    assert worker.wait() == 0
    assert next_line(observer) == "w1 is offline"


def test_an_observer_sees_a_killed_worker_expire_after_its_own_node_has_crashed(presence):
    presence.change("TTL = 15", "TTL = 2")
    worker = presence.start("w1", "10.0.0.7", first_node=1)
    observer = presence.start()
    assert next_line(observer) == "w1 is online at 10.0.0.7"
    presence.nodes[0].kill()
    worker.kill()
    assert next_line(observer) == "w1 is offline"
