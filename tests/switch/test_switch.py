"""Reads a kill switch through views of both clients, while nodes fail. Run `.ci/clients switch`.

The switch is a counter. No view may ever lack it, or show a lower number than before, and no held
key may vanish. Those rules have no tolerance.

The times have none either, but a busy machine can delay any process. It can't make one faster. So a
fault that misses its time is repeated, and the test fails if it misses it in every round.
"""

import itertools
import json
import os
import signal
import socket
import subprocess
import sys
import threading
import time
from contextlib import contextmanager
from pathlib import Path

import pytest
from cluster import Cluster, http, partitioned, wait_until

HERE = Path(__file__).parent
PROGRAMS = {
    "blocking": [sys.executable, HERE / "reader.py"],
    "async": [sys.executable, HERE / "reader.py", "async"],
    "javascript": ["node", HERE / "reader.js"],
}
ROUNDS = 4
# The readers hold their keys for this many seconds.
TTL = 10
# A view that takes this many seconds is stuck, on any machine.
STUCK = 90


def run(command):
    subprocess.run(command.split(), check=True)


class Readers:
    """The three programs, and the checks of all that their views show."""

    def __init__(self, cluster):
        self.faults, self.names = [], []
        self.pinned = []
        """The views that know only one node."""
        self.checks_holds = True
        self._shown = {}
        self._news = threading.Condition()
        self._processes = {}
        for program, command in PROGRAMS.items():
            pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
            process = self._processes[program] = subprocess.Popen(command, text=True, **pipes)
            cluster.callback(process.wait)
            cluster.callback(process.kill)
            threading.Thread(target=self._listen, args=[process], daemon=True).start()

    def open(self, *nodes):
        """Returns the names of three new views. They prefer the first node."""
        names = [f"{program}-{len(self.names)}" for program in PROGRAMS]
        for name, process in zip(names, self._processes.values(), strict=True):
            print(name, *(node.url for node in nodes), file=process.stdin, flush=True)
        self.names += names
        self.pinned += names if len(nodes) == 1 else []
        return names

    def shown(self, name, source, key):
        return self._shown.get((name, source, key))

    def wait(self, names, key, value, source="read"):
        def late():
            return {it for it in names if self.shown(it, source, key) != value}

        with self._news:
            self._news.wait_for(lambda: self.faults or not late(), STUCK)
            assert not self.faults
            assert not late(), f"{key} isn't {value}"

    def _listen(self, process):
        for line in process.stdout:
            name, source, key, value = json.loads(line)
            with self._news:
                before = self.shown(name, source, key) or self.shown(name, "first", key) or 0
                # A view of a single node can't get renewals while that node is cut off.
                is_checked = self.checks_holds and name not in self.pinned
                if value is None and (key in ("switch", "newer") or is_checked):
                    self.faults.append(f"{name} has lost the key {key}")
                elif key == "switch" and int(value) < int(before):
                    self.faults.append(f"{name} has gone back from {before} to {value}")
                self._shown[name, source, key] = value
                self._news.notify_all()
        with self._news:
            self.faults.append(f"{process.args} has ended")
            self._news.notify_all()


class Scene:
    """Three nodes. The faults hit the victim, and the switch changes at another node."""

    def __init__(self, cluster):
        self.cluster, self.volume = cluster, cluster.folder / "volume"
        self.volume.mkdir()
        run(f"mount -t tmpfs -o size=400m tmpfs {self.volume}")
        cluster.callback(run, f"umount --lazy {self.volume}")
        self.others = cluster.nodes(2)
        joins = [f"--join={node.address}" for node in self.others]
        self.victim = cluster.node(*joins, data=self.volume / "data")
        self.writer = cluster.client(self.others[0])
        self.value = 0
        self.began = 0
        """When the present fault began."""
        self.flip(reach=3)
        self.readers = Readers(cluster)
        self.readers.open(self.victim)

    def flip(self, reach=2):
        self.value += 1
        flags = self.writer.topic("flags")
        assert flags.set("switch", str(self.value), reach=reach, reach_timeout=STUCK).reached

    def settle(self):
        """Waits until all views have a new value, including those of the victim alone."""
        self.flip(reach=3)
        self.readers.wait(self.readers.names, "switch", str(self.value))
        self.readers.wait(self.readers.names, "is_current", True)

    def meet(self, names, node):
        """Waits until the views have reported all that they make of the values of this node."""
        flags = self.cluster.client(node).topic("flags")
        # The first mark can come with those values, in any order. The second one follows them.
        for mark in [f"first at {node.url}", f"second at {node.url}"]:
            flags.set("mark", mark)
            self.readers.wait(names, "mark", mark, source="callback")

    def round(self, fault):
        """Returns the time from the fault until all views with a choice of nodes have a change."""
        self.settle()
        self.readers.open(self.victim, *self.others)
        self.settle()
        free = [name for name in self.readers.names if name not in self.readers.pinned]
        self.began = time.monotonic()
        with fault(self):
            self.flip()
            self.readers.wait(free, "switch", str(self.value))
            seconds = time.monotonic() - self.began
            self.readers.wait(self.readers.pinned, "is_current", False)
            self.readers.wait(free, "is_current", True)
            if fault in (frozen, isolated):
                # By then, a held key has expired unless it was renewed at another node.
                time.sleep(max(0, self.began + TTL + 1 - time.monotonic()))
        self.settle()
        return seconds


@contextmanager
def killed(scene):
    scene.victim.kill()
    yield
    scene.victim.start()


@contextmanager
def frozen(scene):
    scene.victim.process.send_signal(signal.SIGSTOP)
    yield
    scene.victim.process.send_signal(signal.SIGCONT)


def isolated(scene):
    return partitioned(scene.victim)


@contextmanager
def emptied(scene):
    """The victim comes back without its data, and is filled with old values and other messages."""
    scene.victim.kill()
    scene.victim.erase()
    yield
    for _ in range(4):
        scene.writer.topic("history").publish_batch([os.urandom(50_000).hex()] * 100)
        scene.flip()
    scene.victim.start()
    newcomers = scene.readers.open(scene.victim)
    scene.readers.wait(newcomers, "switch", str(scene.value))
    assert {scene.readers.shown(it, "first", "switch") for it in newcomers} == {str(scene.value)}


@contextmanager
def filled(scene):
    """The victim's volume is full, so it can't store the change.

    The victim has some space in reserve, and can't evict values to make more. Using that space up
    can take any time, so the fault begins after the last value that the victim has stored.
    """
    run(f"mount -o remount,size={used_bytes(scene.volume)} {scene.volume}")
    for key in itertools.count():
        if not stores_ballast(scene, str(key)):
            break
        scene.began = time.monotonic()
    yield
    run(f"mount -o remount,size=400m {scene.volume}")


def stores_ballast(scene, key):
    """Writes a large value at another node, and waits until the victim has it or is full."""
    url = scene.victim.url
    receipt = scene.writer.topic("ballast").set(key, os.urandom(2**20))

    def is_stored():
        headers = http.head(f"{url}/v1/topics/ballast/keys/{key}").headers
        return headers.get("gossiper-id") == receipt.id

    def is_full():
        return "the volume is full" in http.get(f"{url}/readyz").text

    wait_until(lambda: is_stored() or is_full())
    return not is_full()


def used_bytes(volume):
    stats = os.statvfs(volume)
    return (stats.f_blocks - stats.f_bfree) * stats.f_frsize


@pytest.fixture
def scene(tmp_path, monkeypatch):
    interfaces = [name for _, name in socket.if_nameindex()]
    assert interfaces == ["lo"], "this test needs its own network: run .ci/clients switch"
    monkeypatch.setenv("no_proxy", "127.0.0.1")
    with Cluster(tmp_path) as cluster:
        yield Scene(cluster)


def test_a_switch_is_never_missing_never_goes_back_and_arrives_in_time(scene):
    # The full volume comes before the history, which the node could evict to make space.
    limits = {filled: 10, killed: 5, frozen: 5, isolated: 10, emptied: 5}
    for fault, limit in limits.items():
        times = []
        while len(times) < ROUNDS and min(times, default=STUCK) > limit:
            times.append(scene.round(fault))
        print(f"{fault.__name__}: {', '.join(f'{it:.2f} s' for it in times)}")
        assert min(times) <= limit, fault.__name__


def test_a_switch_stays_if_the_only_node_left_is_behind_or_empty(scene):
    readers, seed = scene.readers, scene.others[0]
    # No node gets all renewals here.
    readers.checks_holds = False
    names = readers.open(*scene.others, scene.victim)
    scene.settle()
    with isolated(scene):
        scene.writer.topic("flags").set("newer", "1")
        scene.flip()
        readers.wait(names, "switch", str(scene.value))
        readers.wait(readers.pinned, "is_current", False)
        for node in scene.others:
            node.kill()
        scene.meet(names, scene.victim)
        readers.wait(names, "is_current", False)
        scene.victim.kill()
    # Without its data and without `--join`, this node takes itself for a whole cluster.
    seed.erase()
    seed.start()
    scene.meet(names, seed)
    readers.wait(names, "switch", str(scene.value))


def test_both_clients_read_the_cache_file_of_the_other(scene, tmp_path):
    node, cache = scene.others[0], tmp_path / "flags.json"
    flags = scene.writer.topic("flags")
    flags.set("ü", b"\xff", ttl=600)
    flags.view(cache=cache).close()
    program = f"""
        import {{ Gossiper }} from "../../clients/javascript/src/index.js";
        const gossiper = new Gossiper(process.argv[1], {{ retryFor: 0 }});
        const view = await gossiper.topic("flags").view({{ cache: {str(cache)!r} }});
        console.log(view.get("switch"), view.entry("ü").payload[0]);
        await gossiper.close();
    """
    command = ["node", "--input-type=module", "--eval", program]
    scene.victim.kill()
    assert subprocess.check_output([*command, scene.victim.url], cwd=HERE) == b"1 255\n"
    cache.unlink()
    subprocess.run([*command, node.url], cwd=HERE, check=True)
    node.kill()
    with flags.view(cache=cache) as view:
        assert view["switch"] == "1" and view.entry("ü").payload == b"\xff"
