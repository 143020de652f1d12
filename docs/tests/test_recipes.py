"""Runs each recipe through the failures that its page describes."""

import os
import re
import shlex
import signal
import subprocess
import sys
from pathlib import Path

import pytest
from cluster import GOSSIPERD, http, wait_until
from pages import ROOT, Recipe, blocks, next_line, read, skip_to
from webserver import WebServer


@pytest.fixture
def prices(cluster):
    recipe = Recipe(cluster, "recipes/cache-invalidation.md")
    recipe.change("ttl=300", "ttl=None")
    recipe.change("sleep(1)", "sleep(0.05)")
    (cluster.folder / "tea.price").write_text("3")
    return recipe


@pytest.fixture
def presence(cluster):
    return Recipe(cluster, "recipes/presence.md")


def test_the_recipes_have_correct_types(tmp_path):
    for number, page in enumerate((ROOT / "docs/daemon/recipes").glob("*.md")):
        if "```python" in page.read_text():
            # A page's blocks become one file, so its tests needn't import the application.
            code = re.sub(r"from app import .*", "", "".join(blocks(page, "python")))
            (tmp_path / f"recipe{number}.py").write_text(code)
    # The flagd provider has annotations, but lacks the marker file that says so.
    mypy = [sys.executable, "-m", "mypy", "--strict", "--follow-untyped-imports", "."]
    subprocess.run(mypy, cwd=tmp_path, check=True)


def test_the_examples_for_clients_print_what_their_comments_say(cluster):
    recipe = Recipe(cluster, "clients.md")
    recipe.code = "".join(blocks("clients.md", "python"))
    recipe.change("reach=2", "reach=2, reach_timeout=100")
    assert recipe.start().stdout.read().splitlines() == re.findall("  # (.*)", recipe.code)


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


def test_a_cache_leaves_a_node_that_hangs(prices):
    cache = prices.start()
    assert next_line(cache) == "tea costs 3"
    prices.nodes[0].process.send_signal(signal.SIGSTOP)
    prices.run("4", first_node=1)
    skip_to(cache, "tea costs 4")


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


def test_a_flag_changes_while_a_node_hangs_and_outlasts_all_nodes(cluster):
    page = "recipes/feature-flags.md"
    recipe = Recipe(cluster, page)
    assert len([line for line in recipe.code.splitlines() if line]) <= 12
    (app,) = re.findall("`gunicorn .* '(.*)'`", read(page))
    (cluster.folder / "app.py").write_text(recipe.code_for())

    def gossiperd(start):
        words = shlex.split(re.search(f"gossiperd ({start}[^`\n]*)", read(page))[1])
        subprocess.run([GOSSIPERD, *words, "--url", recipe.nodes[1].url], check=True)

    cluster.client(recipe.nodes[1]).topic("flags").set("checkout", "on", reach=3, reach_timeout=60)
    server = WebServer(cluster, "gunicorn --preload", app)
    assert server.get() == "open\n"
    recipe.nodes[0].process.send_signal(signal.SIGSTOP)
    for command, answer in [("set", "closed\n"), ("restore", "open\n"), ("set", "closed\n")]:
        gossiperd(command)
        wait_until(lambda answer=answer: server.get() == answer)
    gossiperd("history")
    wait_until(lambda: '"off"' in (cluster.folder / "flags.cache").read_text())
    server.stop()
    for node in recipe.nodes:
        node.kill()
    assert WebServer(cluster, "gunicorn", app).get() == "closed\n"


def test_the_tests_of_the_flags_application_pass_without_a_cluster(tmp_path):
    app, tests, *_ = blocks("recipes/feature-flags.md", "python")
    (tmp_path / "app.py").write_text(app)
    (tmp_path / "test_app.py").write_text(tests)
    (tmp_path / "gossiperd").symlink_to(Path(GOSSIPERD).resolve())
    env = os.environ | {"PATH": f"{tmp_path}:{os.environ['PATH']}"}
    command = [sys.executable, "-m", "pytest", "--quiet"]
    done = subprocess.run(command, cwd=tmp_path, env=env, capture_output=True, text=True)
    assert "2 passed" in done.stdout, done.stdout
    assert not (tmp_path / "flags.cache").exists()


def test_flags_are_edited_with_a_condition_and_exported(cluster):
    node = cluster.node()
    seen = cluster.client(node).topic("flags").set("checkout", "off")
    editor = 'vi() { sed -i s/on/edited/ "$1"; }\n'
    script = editor + "".join(blocks("recipes/feature-flags.md", "sh")[1:4])
    path = f"{Path(GOSSIPERD).parent}{os.pathsep}{os.environ['PATH']}"
    subprocess.run(
        ["bash", "-ec", script.replace("ID", seen.id)],
        cwd=cluster.folder,
        env=os.environ | {"PATH": path, "GOSSIPERD_URL": node.url},
        check=True,
    )
    assert (cluster.folder / "base.jsonl").read_text() == '{"key":"checkout","payload":"on"}\n'
    assert cluster.client(node).topic("flags").get("checkout") == "edited"


def start_workers(presence):
    """Returns a worker at the first node, and another one that has seen it."""
    observer = presence.start("w1", "10.0.0.7")
    assert [next_line(observer), next_line(observer)] == ["online: []", "w1 10.0.0.7"]
    worker = presence.start("w2", "10.0.0.8")
    assert next_line(worker) == "online: ['w1']"
    assert next_line(observer) == "w2 10.0.0.8"
    return worker, observer


def test_workers_stay_online_when_their_node_hangs_and_leave_when_interrupted(cluster, presence):
    worker, observer = start_workers(presence)
    presence.nodes[0].process.send_signal(signal.SIGSTOP)
    failed = "n" + presence.nodes[0].address.partition(":")[2]
    workers = cluster.client(presence.nodes[1]).topic("workers")
    with workers.messages() as renewals:
        for key in ["w1", "w2"]:
            next(it for it in renewals if it.publisher != failed and it.key == key)
    workers.set("w3", "10.0.0.9")
    assert next_line(observer) == "w3 10.0.0.9"
    worker.terminate()
    assert worker.wait() == 0
    assert next_line(observer) == "w2 is offline"
    wait_until(lambda: any(it.removed for it in workers.history()))


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux lists threads in /proc")
def test_a_worker_leaves_if_another_thread_receives_sigterm(presence):
    worker, observer = start_workers(presence)
    with presence.cluster.client(presence.nodes[0]).topic("workers").messages() as renewals:
        next(it for it in renewals if it.key == "w2")
    # The second thread runs the view. Linux prefers the thread whose id a signal is sent to.
    os.kill(int(os.listdir(f"/proc/{worker.pid}/task")[1]), signal.SIGTERM)
    assert worker.wait() == 0
    assert next_line(observer) == "w2 is offline"


def test_an_observer_sees_a_killed_worker_expire_after_its_own_node_has_crashed(presence):
    presence.change("ttl=15", 'ttl=3 if sys.argv[1] == "w2" else 600')
    worker, observer = start_workers(presence)
    presence.nodes[0].kill()
    worker.kill()
    assert next_line(observer) == "w2 is offline"


def test_presence_needs_no_history_after_an_outage(cluster):
    first = cluster.node("--retain-topic=workers:count=0")
    second = cluster.node("--retain-topic=workers:count=0", f"--join={first.address}")
    workers = cluster.client(first).topic("workers")
    staying = workers.hold("w1", "10.0.0.7", ttl=600)
    leaving = workers.hold("w2", "10.0.0.8", ttl=600)
    online = cluster.client(second).topic("workers").view(renewals=False)
    wait_until(lambda: sorted(online) == ["w1", "w2"])

    second.kill()
    workers.set("w2", "10.0.0.8", ttl=600)
    leaving.close()
    workers.set("w3", "10.0.0.9", ttl=600)
    wait_until(lambda: all(it.removed for it in workers.history() if it.key == "w2"))
    second.start()
    wait_until(lambda: online.is_current and "w3" in online)
    assert sorted(online) == ["w1", "w3"]
    assert [it.key for it in workers.entries()] == ["w1", "w3"]
    staying.close()


def test_a_write_for_two_zones_outlasts_the_loss_of_its_site(cluster):
    serve, write = blocks("recipes/several-sites.md", "sh")
    nodes = []
    for flag in re.findall(r"--zone \S+", serve):
        nodes.append(cluster.node(*flag.split(), *(f"--join={it.address}" for it in nodes[:1])))
    europe, america = nodes[:2], nodes[2:]
    members = cluster.client(europe[1]).members
    wait_until(lambda: sum(it.connected for it in members()) == len(nodes))

    def run_at(node):
        path = f"{Path(GOSSIPERD).parent}{os.pathsep}{os.environ['PATH']}"
        env = os.environ | {"PATH": path, "GOSSIPERD_URL": node.url, "no_proxy": "127.0.0.1"}
        script = write.replace("http://127.0.0.1:8080", node.url)
        return subprocess.run(
            ["bash", "-ec", script], env=env, capture_output=True, text=True, check=False
        )

    accepted = run_at(europe[1])
    assert accepted.returncode == 0
    assert accepted.stdout.count(" zone us ") == len(america)
    for node in europe:
        node.kill()
    for node in america:
        gossiper = cluster.client(node)
        wait_until(lambda it=gossiper: it.topic("config").get("limit") == "100")
        wait_until(lambda it=gossiper: len(list(it.topic("orders").history())) == 1)

    write = write.replace("limit 100", "limit 200")
    refused = run_at(america[0])
    assert refused.returncode == 1
    assert "stored, but not in 2 zones yet, only in us" in refused.stderr
    # Without the command, the script must fail at the status that curl gets.
    write = write.partition("\n")[2].replace("zones=2", "zones=2&timeout=10ms")
    assert run_at(america[0]).returncode == 1
    assert len(list(cluster.client(america[0]).topic("orders").history())) == 2
    europe[0].start()
    config = cluster.client(europe[0]).topic("config")
    wait_until(lambda: config.get("limit") == "200")
