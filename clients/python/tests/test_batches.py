"""Imports of many keys: their requests, their order, and what stops them."""

import itertools
import json
import random
import signal
import subprocess
import sys
from functools import partial

import pytest
from cluster import http, wait_until

from gossiper import RefusedError, UnavailableError, _batches
from gossiper._models import payload_fields

ODD_KEYS = ["a\nb", "a\tb", "a\r", "a/../b", "%2E", "ü ?#"]
LIMIT = 2000
# The proxy gives these refusals in the form of a node, and others as its own page.
NODE_STATUSES = (405, 507)
# It doesn't close its client, so nothing else waits for the client's thread.
PROGRAM = """
import signal, sys
from gossiper import _batches, sync

signal.signal(signal.SIGINT, signal.default_int_handler)
_batches.LINES_MAX = 2
sync.Gossiper(sys.argv[1], timeout=60, retry_for=120).topic("t").import_keys(sys.argv[2])
"""


def file_of(values):
    lines = ({"key": key, **payload_fields(value)} for key, value in values.items())
    return "".join(json.dumps(line) + "\n" for line in lines)


def values_of(topic):
    return {it.key: it.payload for it in topic.entries()}


def proxy(cluster, node, decide=lambda method, body: None):
    """Returns a URL, and the list of the writes that have come there.

    `decide` gets each write. It returns a status to refuse the write with, "hang up" to do that
    before the node gets the write, or "lose" to do so afterwards.
    """
    writes = []

    def forward(it):
        body, verdict = it.rfile.read(int(it.headers.get("content-length", 0))), None
        if it.command != "GET":
            writes.append((it.command, body.count(b"\n")))
            verdict = decide(it.command, body)
        if verdict in NODE_STATUSES:
            it.send_response(verdict)
            it.send_header("content-type", "application/json")
            it.end_headers()
            it.wfile.write(b'{"error":"refused"}')
        elif isinstance(verdict, int):
            it.send_error(verdict)
        elif verdict != "hang up":
            url, headers = node.url + it.path, it.headers.items()
            answer = http.request(it.command, url, content=body, headers=headers)
            if verdict != "lose":
                it.send_response(answer.status_code)
                for name, value in answer.headers.items():
                    it.send_header(name, value)
                it.send_header("connection", "close")
                it.end_headers()
                it.wfile.write(answer.content)

    return cluster.fake(forward), writes


def test_what_fits_one_batch_stays_one_batch(cluster, caplog):
    url, writes = proxy(cluster, cluster.node())
    topic = cluster.client(url).topic("t")
    topic.import_keys(file_of({f"k{it}": b"" for it in range(10_000)}))
    assert writes == [("POST", 10_000)] and not caplog.text
    topic.import_keys(file_of({"a": b"", "b": b""}), prune=True)
    assert writes[1:] == [("POST", 10_000), ("POST", 2)]
    assert caplog.text.count("agents can apply a part") == 1
    assert list(values_of(topic)) == ["a", "b"]
    # In base64, eleven of these values fit 16 MiB.
    large = {f"large{it}": bytes([it]) * 2**20 for it in [*range(8), *range(14, 19)]}
    topic.import_keys(file_of(large))
    assert writes[3:] == [("POST", 11), ("POST", 2)]
    assert topic.get_bytes("large18") == large["large18"]


OBSTACLES = {
    "none": lambda method, body: None,
    "a size limit": lambda method, body: 413 if len(body) > LIMIT else None,
    "a silent size limit": lambda method, body: "hang up" if len(body) > LIMIT else None,
    "a slow link": lambda method, body: 408 if len(body) > LIMIT else None,
    "late answers": lambda method, body: "lose" if len(body) > LIMIT else None,
}


@pytest.mark.parametrize("obstacle", OBSTACLES)
def test_each_change_is_written_once_and_values_precede_removals(cluster, caplog, obstacle):
    node, dice = cluster.node(), random.Random(obstacle)
    direct = cluster.client(node).topic("t")
    keys = [*ODD_KEYS, ".", "..", *map(str, range(40))]
    dice.shuffle(keys)
    stale = [f"stale{it}" for it in range(5)]
    direct.import_keys(file_of(dict.fromkeys(stale, b"")))
    # The largest value passes the limit only as the body of its own request.
    choices = [b"", b"same", b"\xff\0", "\ufeffü\r\n\u2028".encode(), b"x" * 90, b"\xff" * LIMIT]
    values = {key: dice.choice(choices[:-1] if key in (".", "..") else choices) for key in keys}
    file = file_of(values) + '{"key":"held","payload":"","lifetime_ms":600000}'
    url, writes = proxy(cluster, node, OBSTACLES[obstacle])
    cluster.client(url, retry_for=0).topic("t").import_keys(file, prune=True)
    assert values_of(direct) == {**values, "held": b""} and direct.entry("held").ttl == 600
    history = [(it.key, it.removed) for it in direct.history()][len(stale) :]
    assert history == [(it, it in stale) for it in [*keys, "held", *stale]]
    assert caplog.text.count("agents can apply a part") == (obstacle != "none") == (len(writes) > 1)


def test_an_import_passes_the_default_size_limit_of_nginx(cluster):
    node = cluster.node()
    values = {f"k{it}": b"x" * 50_000 for it in range(50)} | {"largest": b"\xff" * 2**20}
    cluster.client(cluster.nginx([node])).topic("t").import_keys(file_of(values))
    assert values_of(cluster.client(node).topic("t")) == values


def test_an_import_copies_and_prunes_keys_that_no_url_can_name(cluster):
    node = cluster.node()
    source, target = map(cluster.client(node).topic, ["source", "target"])
    source.import_keys(file_of({"..": b"1"}))
    target.import_keys(file_of({".": b"2"}))
    target.import_keys(source.export_keys(), prune=True)
    assert values_of(target) == {"..": b"1"}


@pytest.mark.parametrize(("verdict", "kind"), [(507, RefusedError), ("hang up", UnavailableError)])
def test_an_error_says_how_far_the_import_has_come(cluster, monkeypatch, verdict, kind):
    monkeypatch.setattr(_batches, "LINES_MAX", 2)
    node = cluster.node()
    direct, values = cluster.client(node).topic("t"), dict.fromkeys("abcde", b"")
    direct.set("stale", "")
    url, writes = proxy(cluster, node, lambda *_: verdict if len(writes) > 1 else None)
    with pytest.raises(kind, match="at least 2 of 6 changes; it is safe to run") as failure:
        cluster.client(url, retry_for=0).topic("t").import_keys(file_of(values), prune=True)
    assert kind is UnavailableError or failure.value.status == 507
    assert list(values_of(direct)) == ["a", "b", "stale"] and len(writes) <= 3
    assert direct.import_keys(file_of(values), prune=True).unchanged == ["a", "b"]
    assert values_of(direct) == values


def test_after_ctrl_c_an_import_says_how_far_it_has_come(cluster):
    node = cluster.node()
    url, writes = proxy(cluster, node, lambda *_: 503 if len(writes) > 1 else None)
    command = [sys.executable, "-c", PROGRAM, url, file_of(dict.fromkeys("abcde", b""))]
    program = subprocess.Popen(command, stderr=subprocess.PIPE, text=True)
    cluster.callback(program.kill)
    wait_until(lambda: len(writes) > 1)
    program.send_signal(signal.SIGINT)
    errors = program.communicate()[1]
    assert "stopped after at least 2 of 5 changes; it is safe to run" in errors
    assert "KeyboardInterrupt" in errors


def test_an_import_loses_nothing_if_one_of_three_nodes_is_killed(cluster, monkeypatch):
    monkeypatch.setattr(_batches, "LINES_MAX", 50)
    nodes, turns, killed = cluster.nodes(3), itertools.count(1), []

    def decide(node, *_):
        if next(turns) == 3:
            node.kill()
            killed.append(node)

    urls = [proxy(cluster, node, partial(decide, node))[0] for node in nodes]
    values = {f"k{it}": b"%d" % it for it in range(300)}
    cluster.client(*urls).topic("t").import_keys(file_of(values))
    killed[0].start()
    for topic in [cluster.client(node).topic("t") for node in nodes]:
        wait_until(lambda topic=topic: values_of(topic) == values)
