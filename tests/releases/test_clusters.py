"""A stopped cluster of an old release starts with the present daemon, and its nodes converge.

record_cluster.py has made each archive in `clusters`. An archive never changes.
"""

import json
import os
import subprocess
from pathlib import Path
from typing import Any

import pytest
from programs import Programs, fetch, wait_until

HERE = Path(__file__).resolve().parent
PROGRAMS = Path(os.environ.get("PROGRAMS", HERE.parents[1] / "target/debug")).resolve()
ORDERS = ["only a", "only b", "only c", "shared 0", "shared 1", "shared 2"]
# The node b has removed the key shared-0, and the node c was the last to set the key `last`.
FLAGS = {it.replace(" ", "-"): it for it in ORDERS if it != "shared 0"} | {"last": "only c"}


def get(url: str, path: str) -> Any:
    return json.loads(fetch(f"{url}/v1/{path}"))


def orders(url: str, query: str = "") -> list[str]:
    page = get(url, f"topics/orders/messages{query}")
    assert not page["truncated"]
    return sorted(it["payload"] for it in page["messages"])


def flags(url: str) -> dict[str, str]:
    return {it["key"]: it["payload"] for it in get(url, "topics/flags/keys")["keys"]}


def connections(url: str) -> int:
    answer = get(url, "members")
    return sum(it["direct"] for it in answer["members"] if it["name"] != answer["me"])


@pytest.mark.parametrize("names", ["abc", "cba"])
@pytest.mark.parametrize(("version", "values"), [("0.1.0", {}), ("0.7.0", FLAGS)])
def test_the_nodes_exchange_the_writes_that_only_one_of_them_has(
    tmp_path: Path, version: str, values: dict[str, str], names: str
) -> None:
    archive = HERE / "clusters" / f"{version}.tar.xz"
    subprocess.run(["tar", "-xf", archive, "-C", tmp_path], check=True)
    positions = json.loads((tmp_path / "positions.json").read_text())
    with Programs(tmp_path, PROGRAMS, HERE) as new:
        urls: dict[str, str] = {}
        for name in names:
            # The nodes have other ports than in the recording, so each needs a seed.
            new.node(name, *([f"--join={new.address}"] if urls else []))
            urls[name] = new.url
        wait_until(
            "all nodes have all writes",
            lambda: all((orders(url), flags(url)) == (ORDERS, values) for url in urls.values()),
        )
        for name, url in urls.items():
            missed = [f"only {other}" for other in "abc" if other != name]
            assert orders(url, f"?after={positions[name]}") == missed
            assert sorted(it["name"] for it in get(url, "members")["members"]) == ["a", "b", "c"]
        # The first and the last node try each other's recorded ports before they connect.
        wait_until(
            "all nodes are connected", lambda: all(connections(it) == 2 for it in urls.values())
        )
        new.command("set", "flags", "last", "upgraded", "--reach=3")
        assert [flags(url)["last"] for url in urls.values()] == ["upgraded"] * 3
