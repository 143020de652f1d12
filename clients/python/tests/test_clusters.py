"""Cache files with other clusters, restored clusters, and other releases, for both clients.

Each view runs in a process of its own, so one test covers Python and JavaScript.
"""

import json
import os
import shutil
import signal
import subprocess
import sys
from contextlib import contextmanager
from dataclasses import replace

import pytest
from cluster import CLIENTS, GOSSIPERD, Cluster, wait_until

from gossiper import UnavailableError
from gossiper._cache import Cache
from gossiper._records import Record

# The last version whose caches name no cluster.
RELEASE = "0.4.1"
# These print the view's state until stdin ends.
PYTHON = """
import json, select, sys
from gossiper.sync import Gossiper
url, cache, ca = sys.argv[1:]
with Gossiper(url, ca_file=ca or None, timeout=60).topic("t").view(cache=cache) as view:
    while True:
        current = view.is_current
        more = {"problem": getattr(view, "problem", None), "lost": getattr(view, "lost_keys", [])}
        print(json.dumps({"values": view.copy(), "current": current, **more}), flush=True)
        if select.select([sys.stdin], [], [], 0.1)[0]:
            break
"""
JAVASCRIPT = """
import { readFileSync } from "node:fs";
const [, source, url, cache, ca] = process.argv;
const { Gossiper } = await import(source);
const gossiper = new Gossiper(url, { ca: ca ? readFileSync(ca) : undefined, timeout: 60000 });
const view = await gossiper.topic("t").view({ cache });
const show = () => console.log(JSON.stringify(
  { values: view, current: view.isCurrent, problem: view.problem ?? null, lost: view.lostKeys }));
show();
const timer = setInterval(show, 100);
process.stdin.resume().on("end", () => { clearInterval(timer); gossiper.close(); });
"""
FORK = """
import os, sys, time
from gossiper.sync import Gossiper
view = Gossiper(sys.argv[1], timeout=60).topic("t").view(cache=sys.argv[2])
while not view.lost_keys:
    time.sleep(0.02)
if os.fork() == 0:
    # The child connects meanwhile.
    for _ in range(50):
        if view.is_current or view.lost_keys != ["k"]:
            os._exit(1)
        time.sleep(0.02)
    os._exit(0)
sys.exit(os.waitstatus_to_exitcode(os.wait()[1]))
"""
# Replaces node.pem with a certificate of the year 2020. Only `openssl ca` takes past dates in every
# version: OpenSSL 3.6 refuses `x509 -days -1`.
EXPIRE = r"""
printf '[ca]\ndefault_ca = own\n[own]\ndatabase = index\nserial = serial\nnew_certs_dir = .
default_md = sha256\ncopy_extensions = copy\npolicy = any\nx509_extensions = leaf
[any]\ncommonName = supplied\n[leaf]\nauthorityKeyIdentifier = keyid\n' >ca.conf
touch index
openssl req -new -config openssl.conf -subj /CN=node -key node.key -out node.csr \
  -addext subjectAltName=IP:127.0.0.1
openssl ca -batch -notext -config ca.conf -create_serial -cert ca.pem -keyfile ca.key \
  -startdate 20200101000000Z -enddate 20200102000000Z -in node.csr -out node.pem
"""


@pytest.fixture(params=["python", "javascript"])
def view(request, tmp_path):
    @contextmanager
    def states(node, clients=CLIENTS, ca=""):
        arguments = [node.url, tmp_path / "flags.json", ca]
        command = [sys.executable, "-c", PYTHON]
        if request.param == "javascript":
            source = clients / "javascript/src/index.js"
            command = ["node", "--input-type=module", "-e", JAVASCRIPT, source]
        env = os.environ | {"PYTHONPATH": str(clients / "python/src")}
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
        with subprocess.Popen([*command, *arguments], env=env, **pipes) as process:
            try:
                yield map(json.loads, process.stdout)
            finally:
                process.communicate()
        assert process.returncode == 0

    return states


def first(states, field):
    return next(it for it in states if it[field])


def write(cluster, node, **values):
    for key, value in values.items():
        cluster.client(node).topic("t").set(key, value)


def fill(view, node, **options):
    with view(node, **options) as states:
        return first(states, "current")["values"]


def assert_kept(view, node, **options):
    """The file isn't foreign, so its value stays, and the view says that the node lacks it."""
    with view(node, **options) as states:
        state = first(states, "lost")
    assert state["values"]["k"] == "newer" and "k" in state["lost"]


@pytest.fixture
def other(cluster):
    (cluster.folder / "other").mkdir()
    with Cluster(cluster.folder / "other") as other:
        yield other


@pytest.fixture
def released_clients(tmp_path):
    table = CLIENTS.parent / ".ci/releases"
    if not table.exists():
        pytest.skip("the clients are outside their repository")
    commit = subprocess.check_output([table, RELEASE], text=True).strip()
    archive = subprocess.run(["git", "archive", commit, "."], cwd=CLIENTS, capture_output=True)
    if archive.returncode:
        pytest.skip(f"the repository lacks the commit of {RELEASE}")
    (tmp_path / "released").mkdir()
    subprocess.run(["tar", "-xC", tmp_path / "released"], input=archive.stdout, check=True)
    return tmp_path / "released"


def test_a_cache_of_another_cluster_is_discarded_and_replaced(cluster, other, view):
    production, development = cluster.node(), other.node()
    write(cluster, production, checkout="off")
    # This cluster only gets its identity while the view runs.
    with view(development) as states:
        first(states, "current")
        write(other, development, checkout="on", beta="on")
        next(it for it in states if "beta" in it["values"])
    with view(production) as states:
        assert first(states, "current")["values"] == {"checkout": "off"}
    production.kill()
    with view(production) as states:
        assert next(states)["values"] == {"checkout": "off"}


def test_a_rotation_and_an_emptied_node_do_not_make_a_cache_foreign(cluster, other, view):
    node = cluster.node()
    write(cluster, node, before="the rotation")
    node.kill()
    shutil.copy(other.folder / "secret", cluster.folder / "secret")
    # It has no data, only knows the new secret, and takes a write before it finds the others.
    emptied = cluster.node()
    write(cluster, emptied, k="older")
    node.start()
    write(cluster, node, k="newer")
    fill(view, node)
    assert_kept(view, emptied)


def test_a_merged_cluster_is_not_foreign_to_the_caches_of_its_parts(cluster, other, view):
    node, part = cluster.node(), other.node()
    write(cluster, node, k="older")
    write(other, part, part="1")
    data = next(other.folder.glob("n*"))
    backup = [GOSSIPERD, "backup", "--data", data, other.folder / "backup"]
    subprocess.run(backup, check=True)
    write(other, part, k="newer")
    fill(view, part)
    flags = [f"--join={node.address}", "--merge-clusters"]
    cluster.node(*flags, data=other.folder / "backup")
    wait_until(lambda: cluster.client(node).topic("t").get("part"))
    assert_kept(view, node)


def test_released_clients_and_this_one_share_a_cache(cluster, other, view, released_clients):
    node, stranger = cluster.node(), other.node()
    write(other, stranger, k="older")
    write(cluster, node, k="newer")
    fill(view, node, clients=released_clients)
    assert '"cluster"' not in (cluster.folder / "flags.json").read_text()
    assert_kept(view, stranger)
    assert '"cluster":["' in (cluster.folder / "flags.json").read_text()
    node.kill()
    with view(node, clients=released_clients) as states:
        assert next(states)["values"] == {"k": "newer"}


def test_a_view_names_what_a_restored_cluster_lacks_until_it_is_republished(cluster, view):
    data, backup = cluster.folder / "data", cluster.folder / "backup"
    node = cluster.node(data=data)
    write(cluster, node, flag="good", gone="good", same="good")
    subprocess.run([GOSSIPERD, "backup", "--data", data, backup], check=True)
    with view(node) as states:
        first(states, "current")
        write(cluster, node, flag="wrong", switch="off")
        cluster.client(node).topic("t").remove("gone")
        next(it for it in states if "gone" not in it["values"])
    node.kill()
    node.erase()
    backup.rename(data)
    node.start()
    with view(node) as states:
        state = next(it for it in states if len(it["lost"]) == 3 and not it["current"])
        assert state["values"] == {"flag": "wrong", "same": "good", "switch": "off"}
        assert state["lost"] == ["flag", "gone", "switch"]
        keeping, discarding = state["problem"].split("`gossiperd republish`")
        assert "flag" in keeping and "To keep" in keeping and "discards" in discarding
        subprocess.run([GOSSIPERD, "republish", "--all", "--url", node.url], check=True)
        state = next(it for it in states if it["lost"] == ["switch"])
        assert (state["values"]["switch"], state["current"]) == ("off", False)
        cluster.client(node).topic("t").remove("switch")
        state = first(states, "current")
        assert (state["values"], state["lost"]) == (dict.fromkeys(state["values"], "good"), [])
        assert len(state["values"]) == 3


def test_a_view_and_its_cache_keep_the_last_copy_of_what_an_emptied_node_lacks(cluster, view):
    node = cluster.node()
    write(cluster, node, checkout="off", unwanted="1")
    with view(node) as states:
        first(states, "current")
        node.kill()
        node.erase()
        node.start()
        state = next(it for it in states if "settles each key" in (it["problem"] or ""))
        assert not state["current"] and "checkout" in state["problem"]
    node.kill()
    with view(node) as states:
        assert next(states)["values"] == {"checkout": "off", "unwanted": "1"}
        node.start()
        assert first(states, "lost")["lost"] == ["checkout", "unwanted"]
        write(cluster, node, checkout="off")
        cluster.client(node).topic("t").remove("unwanted")
        next(it for it in states if it["current"] and it["values"] == {"checkout": "off"})


def test_a_topic_that_was_removed_meanwhile_is_no_lost_change(cluster, view):
    node = cluster.node()
    write(cluster, node, k="1")
    fill(view, node)
    subprocess.run([GOSSIPERD, "remove-topic", "t", "--url", node.url], check=True)
    assert fill(view, node) == {}


def test_a_removal_before_the_position_of_a_cache_is_no_lost_change(cluster, view):
    node, path = cluster.node(), cluster.folder / "flags.json"
    write(cluster, node, old="1", removed="1")
    fill(view, node)
    before = Cache(path, "t", "").load()
    cluster.client(node).topic("t").remove("removed")
    write(cluster, node, later="1")
    fill(view, node)
    # Processes that share the file can leave the values of one with the position of another.
    position = Cache(path, "t", "").load().position
    path.unlink()
    Cache(path, "t", "").save(before._replace(position=position))
    with view(node) as states:
        state = next(it for it in states if "removed" not in it["values"] and it["current"])
    assert state["values"] == {"old": "1", "later": "1"}


def test_a_forked_worker_knows_the_lost_keys_of_its_parent(cluster):
    node, path = cluster.node(), cluster.folder / "flags.json"
    write(cluster, node, k="older")
    cluster.client(node).topic("t").view(cache=path).close()
    memory = Cache(path, "t", "").load()
    (record,) = memory.records.values()
    change = replace(record.change, id="1-1-1", version=record.change.version + 1)
    Cache(path, "t", "").save(memory._replace(records={record.name: Record(change)}))
    subprocess.run([sys.executable, "-c", FORK, node.url, path], check=True, timeout=100)


def test_a_view_starts_from_its_cache_while_the_certificate_is_expired(cluster, view):
    node, ca, certificate = (
        cluster.tls_node(),
        cluster.folder / "ca.pem",
        cluster.folder / "node.pem",
    )
    cluster.client(node, ca_file=ca).topic("t").set("k", "on")
    fill(view, node, ca=ca)
    valid = certificate.read_bytes()
    subprocess.run(["sh", "-ec", EXPIRE], cwd=cluster.folder, check=True)
    node.process.send_signal(signal.SIGHUP)
    with pytest.raises(UnavailableError, match="expired"):
        while True:
            cluster.client(node, ca_file=ca).topic("t").view().close()
    with view(node, ca=ca) as states:
        state = next(states)
        assert (state["values"], state["current"]) == ({"k": "on"}, False)
        next(it for it in states if "expired" in it["problem"])
        certificate.write_bytes(valid)
        node.process.send_signal(signal.SIGHUP)
        first(states, "current")
