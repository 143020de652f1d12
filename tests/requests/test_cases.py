"""Crosses each row of `clients/request-cases.txt` with each operation, in all three clients."""

import re
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

import pytest
from cluster import CLIENTS, http
from drivers import Job
from scripted import Scripted

# The column of each operation, and the first line of its request.
OPERATIONS = {
    "get": ("read", r"GET /v1/topics/\w+/keys/"),
    "keys": ("read", r"GET /v1/topics/\w+/keys\?"),
    "history": ("read", r"GET /v1/(topics/\w+/)?(events|messages)"),
    "view": ("read", r"GET /v1/events"),
    "set": ("keyed", r"PUT "),
    "large": ("keyed", r"PUT "),
    "publish": ("keyed", r"POST /v1/topics/\w+/messages"),
    "prefix": ("unkeyed", r"DELETE "),
    "removal": ("unkeyed", r"DELETE "),
}
# These failures only end with the timeout. If a busy machine spoils a case, the case runs again
# with a longer timeout. A client that breaks the contract fails with each.
TIMED, TIMEOUTS = r"silent|stalls|freezes|trickles|slowly|hangs", (2, 6, 18)
NO_TIMEOUT = 120
# No case may wait for more timeouts than this, although a large write has time for 31.
TIMEOUTS_MAX = 12
DOUBT = "may still take effect"


class Case(NamedTuple):
    failure: str
    operation: str
    # Two URLs, one URL, or one URL that fails "once" while the client retries.
    setup: str
    # A word of the table, or "error" if the doubt doesn't matter.
    expected: str


def table():
    for line in (CLIENTS / "request-cases.txt").read_text().splitlines():
        if line and not line.startswith("#"):
            failure, *words = re.split(r"  +", line)
            yield failure, dict(zip(["read", "keyed", "unkeyed", "alone"], words, strict=True))


def cases(client):
    for failure, row in table():
        for operation, (column, _) in OPERATIONS.items():
            expected, is_stream = row[column], operation in ("history", "view")
            # A stream has no half, and the size of a write only matters for its time limit.
            if is_stream and failure in ("breaks", "stalls", "trickles"):
                continue
            if failure == "cuts" and operation not in ("keys", "set", "publish", "prefix"):
                continue
            if expected == "-" or (operation == "large" and not re.search(TIMED, failure)):
                continue
            yield Case(failure, operation, "two", expected)
            # A view keeps trying, which the tests of views cover.
            if expected == "same" or operation == "view":
                continue
            alone = {"doubt": "doubt", "no": "refused", "-": "error"}[row["alone"]]
            yield Case(failure, operation, "one", "refused" if column == "read" else alone)
            is_passing = re.fullmatch(r"drops|loses|breaks|\w+ (408|429|50[0-4])", failure)
            if is_passing and client != "command":
                yield Case(failure, operation, "once", expected)
    for setup in "one", "two":
        yield Case("uploads slowly", "large", setup, "same")
        yield Case("works slowly", "prefix", setup, "same")
    # Behind a load balancer, a healthy node may answer the probes for a frozen one.
    yield Case("hangs", "set", "two", "next")
    if client != "command":
        yield Case("hangs", "large", "once", "next")


def check(client, node, case, timeout):
    topic = uuid.uuid4().hex
    path = f"{node.url}/v1/topics/{topic}"
    http.put(f"{path}/keys/p%2Fold", content="old").raise_for_status()
    column, pattern = OPERATIONS[case.operation]

    def is_target(line):
        return bool(re.match(pattern, line))

    once, began = case.setup == "once", time.monotonic()
    with (
        Scripted(node, is_target, case.failure, timeout, once) as first,
        Scripted(node, is_target) as second,
    ):
        urls = [first.url, second.url] if case.setup == "two" else [first.url]
        ok, text = client(Job(case.operation, urls, topic, timeout, NO_TIMEOUT if once else 0))
    assert time.monotonic() - began < TIMEOUTS_MAX * timeout, "it has waited too long"
    assert ok == (case.expected in ("next", "same")), f"{ok=}: {text}"
    if ok and column == "read":
        assert "old" in text
    if case.expected in ("doubt", "refused"):
        assert text.count(DOUBT) == (case.expected == "doubt"), text
    if column == "read":
        return
    sends = first.sends, second.sends
    if case.expected != "next":
        assert sends in [(0, 0), (1, 0)], f"{sends=}"
    else:
        assert sends in ([(2, 0)] if once else [(0, 1), (1, 1)]), f"{sends=}"
    if column == "keyed":
        writes = len(http.get(f"{path}/messages").json()["messages"]) - 1
        assert writes in {"refused": [0], "next": [1], "same": [1]}.get(case.expected, [0, 1])
    elif case.operation == "prefix" and case.expected not in ("doubt", "error"):
        assert (http.get(f"{path}/keys/p%2Fold").status_code == 404) == ok


@pytest.mark.parametrize("name", ["command", "python", "javascript"])
def test_a_client_follows_the_contract(name, clients, cluster):
    node = cluster.node("--in-memory")

    def problem(case):
        for timeout in TIMEOUTS if re.search(TIMED, case.failure) else [NO_TIMEOUT]:
            try:
                return check(clients[name], node, case, timeout)
            except AssertionError as error:
                found = f"{case}, with a timeout of {timeout} s: {error}"
                print(found)
        return found

    with ThreadPoolExecutor(16) as pool:
        problems = [it for it in pool.map(problem, cases(name)) if it]
    assert not problems, "\n".join(problems)


@pytest.mark.parametrize("name", ["command", "python", "javascript"])
def test_a_page_at_one_url_never_leads_to_a_second_removal(name, clients, cluster):
    node = cluster.node("--in-memory")
    http.put(f"{node.url}/v1/topics/t/keys/p%2Fold", content="old").raise_for_status()

    def is_write(line):
        return not line.startswith(("GET", "HEAD"))

    with Scripted(node, is_write, "page 405") as first, Scripted(node, is_write, "loses") as second:
        ok, text = clients[name](Job("prefix", [first.url, second.url], "t", NO_TIMEOUT))
    assert (ok, DOUBT in text, first.sends, second.sends) == (False, True, 1, 1), text
