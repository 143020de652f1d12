#!/usr/bin/env python3
"""Packs the data folders of a stopped cluster of three nodes as clusters/VERSION.tar.xz.

Usage: record_cluster.py VERSION FOLDER, where the folder has that release's `gossiperd`.
Each node has writes that the two others lack.
"""

import json
import subprocess
import sys
import tempfile
from pathlib import Path

from programs import SECRET, Programs, fetch, kill, wait_until

HERE = Path(__file__).resolve().parent
# The folders keep these ports. The system assigns only higher ones, so no test's node gets them.
PORTS = {"a": 22901, "b": 22902, "c": 22903}


def start(old: Programs, name: str) -> subprocess.Popen[str]:
    listen, http = f"127.0.0.1:{PORTS[name]}", f"127.0.0.1:{PORTS[name] + 10}"
    flags = [f"--name={name}", f"--data={name}", SECRET, f"--listen={listen}", f"--http={http}"]
    flags += [] if name == "a" else [f"--join=a@127.0.0.1:{PORTS['a']}"]
    node = old.start("gossiperd", "serve", *flags)
    assert node.stdout
    node.stdout.readline()
    old.url = f"http://{http}"
    return node


def stop(node: subprocess.Popen[str]) -> None:
    node.terminate()
    assert node.wait() == 0


def write(old: Programs, text: str, has_keys: bool, reach: int) -> None:
    fetch(f"{old.url}/v1/topics/orders/messages?reach={reach}", "POST", text.encode())
    if has_keys:
        for key in [text.replace(" ", "-"), "last"]:
            fetch(f"{old.url}/v1/topics/flags/keys/{key}?reach={reach}", "PUT", text.encode())


def record_cluster(old: Programs, has_keys: bool) -> None:
    secret = old.folder / "cluster.key"
    secret.touch(mode=0o600)
    secret.write_text(old.run("gossiperd", "secret"))
    nodes = []
    for name in PORTS:
        nodes.append(start(old, name))
        wait_until(
            "the node knows the others",
            lambda: sum(it["connected"] for it in old.get("/v1/members")["members"]) == len(nodes),
        )
    for port in PORTS.values():
        old.url = f"http://127.0.0.1:{port + 10}"
        write(old, f"shared {port - PORTS['a']}", has_keys, reach=3)
    for node in nodes:
        stop(node)

    positions = {}
    for name in PORTS:
        node = start(old, name)
        write(old, f"only {name}", has_keys, reach=1)
        if has_keys and name == "b":
            fetch(f"{old.url}/v1/topics/flags/keys/shared-0", "DELETE")
        page = old.get("/v1/topics/orders/messages")
        assert len(page["messages"]) == 4, page
        positions[name] = page["next"]
        # One folder is left as a crash leaves it.
        (kill if name == "c" else stop)(node)
    (old.folder / "positions.json").write_text(json.dumps(positions))


if __name__ == "__main__":
    _, version, programs = sys.argv
    with (
        tempfile.TemporaryDirectory() as folder,
        Programs(Path(folder), Path(programs).resolve(), HERE) as old,
    ):
        record_cluster(old, has_keys=version != "0.1.0")
        old.pack(HERE / "clusters" / f"{version}.tar.xz")
