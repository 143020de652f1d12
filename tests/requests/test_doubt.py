"""If a write may still take effect, its error says so once, and last: in every writing method."""

import re
import uuid
from concurrent.futures import ThreadPoolExecutor
from itertools import product

import pytest
from cluster import http
from drivers import Job
from scripted import Scripted

from gossiper import Gossiper, Topic

DOUBT = "The request may still take effect"
# The drivers' operations for each method that writes. A subscription's `confirm` writes, too.
WRITES = {
    "publish": ["publish"],
    "publish_batch": ["batch"],
    "set": ["set", "set_if_absent", "set_if_match"],
    "remove": ["remove", "remove_if_match"],
    "remove_prefix": ["prefix"],
    "restore": ["restore"],
    "import_keys": ["import"],
    "hold": ["hold"],
    "remove_reader": ["removal"],
    "messages": ["confirm"],
}
READS = {"get", "get_bytes", "entry", "entries", "revisions", "export_keys", "view", "history"}
READS |= {"latest", "members", "topic", "aclose"}
OPERATIONS = [operation for operations in WRITES.values() for operation in operations]
CONDITIONAL = ["set_if_absent", "set_if_match", "remove_if_match", "restore"]
# What the first write gets at the first URL, what all other writes get, and the operations whose
# error must have the doubt.
FAILURES = [
    ("page 502", "page 502", OPERATIONS),
    ("loses", "page 429", OPERATIONS),
    ("loses", "page 413", OPERATIONS),
    ("loses", "node 400", OPERATIONS),
    ("loses", "node 404", OPERATIONS),
    ("loses", "node 412", OPERATIONS),
    ("node 507", "node 507", []),
    ("page 429", "page 429", []),
    ("node 400", "node 400", []),
]
TIMEOUT = 120


def is_write(line):
    return not line.startswith(("GET", "HEAD"))


def new_topic(node):
    topic = uuid.uuid4().hex
    for value in "older", "old":
        http.put(f"{node.url}/v1/topics/{topic}/keys/p%2Fold", content=value).raise_for_status()
    return topic


def test_every_method_is_listed_as_a_write_or_a_read():
    methods = {name for it in (Gossiper, Topic) for name in vars(it) if not name.startswith("_")}
    assert methods == WRITES.keys() | READS


@pytest.mark.parametrize("name", ["python", "javascript"])
def test_the_doubt_comes_once_and_last(name, clients, cluster):
    node = cluster.node("--in-memory")

    def problem(case):
        operation, (failure, then, doubted) = case
        with (
            Scripted(node, is_write, failure, once=True, then=then) as first,
            Scripted(node, is_write, then) as second,
        ):
            urls = [first.url, second.url]
            ok, text = clients[name](Job(operation, urls, new_topic(node), TIMEOUT))
        # On a busy machine, the second URL can answer a probe first, and refuse the only attempt.
        has_doubt = operation in doubted and (first.sends > 0 or failure == then)
        if ok or (text.count(DOUBT), text.endswith(DOUBT)) != (has_doubt, has_doubt):
            return f"{operation} after {failure} and {then}: {text}"
        return None

    with ThreadPoolExecutor(16) as pool:
        problems = [it for it in pool.map(problem, product(OPERATIONS, FAILURES)) if it]
    assert not problems, "\n".join(problems)


@pytest.mark.parametrize("name", ["python", "javascript"])
def test_an_import_that_fills_the_node_has_the_doubt(name, clients, cluster):
    node = cluster.node("--in-memory", "--retain-total=500000")
    ok, text = clients[name](Job("large_import", [node.url], "t", TIMEOUT))
    assert http.get(f"{node.url}/v1/topics/t/keys/0").is_success
    assert not ok and text.endswith(f"(HTTP 507). {DOUBT}"), text


@pytest.mark.parametrize("name", ["python", "javascript"])
def test_each_conditional_write_has_its_own_idempotency_key(name, clients, cluster):
    """A proxy may repeat the write by itself, and the copy must not find its condition false."""
    node = cluster.node("--in-memory")
    with Scripted(node, is_write) as proxy:
        for operation in CONDITIONAL * 2:
            ok, text = clients[name](Job(operation, [proxy.url], new_topic(node), TIMEOUT))
            assert ok, text
    keys = re.findall(r"(?im)^idempotency-key: (.+)", "".join(proxy.heads))
    assert len(set(keys)) == len(proxy.heads) == 2 * len(CONDITIONAL)
