"""Other people's HTTP clients against a real node, used as their documentation shows."""

import gzip
import importlib
import io
import json
import subprocess
from itertools import islice
from pathlib import Path

import httpx
import pytest
import requests
from cluster import Cluster
from httpx_sse import connect_sse

# Python's `splitlines` breaks lines at the last three.
TEXTS = ["Grüße ✅", "a\u2028b", "a\u2029b", "a\x85b"]
AUTHORIZATION = {"Authorization": "Bearer abc"}


@pytest.fixture
def cluster(tmp_path, monkeypatch):
    monkeypatch.setenv("no_proxy", "127.0.0.1")
    with Cluster(tmp_path) as cluster:
        yield cluster


@pytest.fixture
def url(cluster):
    (cluster.folder / "token").write_text("abc")
    return cluster.node(f"--token-file={cluster.folder}/token").url


def test_requests_writes_and_reads(url):
    topic = f"{url}/v1/topics/t"
    with requests.Session() as session:
        session.headers.update(AUTHORIZATION)
        lines = "\n".join(TEXTS).encode()
        for body in [{"data": lines}, {"data": iter([lines[:3], lines[3:]])}]:
            assert session.post(f"{topic}/batch", **body).status_code == 201
        compressed = {"data": gzip.compress(lines), "headers": {"Content-Encoding": "gzip"}}
        assert session.post(f"{topic}/batch", **compressed).status_code == 201
        page = session.get(f"{topic}/messages").json()
        assert [it["payload"] for it in page["messages"]] == TEXTS * 3

        session.put(f"{topic}/keys/ü", json={"on": True}, params={"lifetime": "1h"})
        assert session.get(f"{topic}/keys/ü").json() == {"on": True}
        session.delete(f"{topic}/keys/ü")
        missing = session.get(f"{topic}/keys/ü").json()
        assert missing == {"error": "the key has no value", "code": "no_value"}

        with session.get(f"{topic}/events", params={"from": "start"}, stream=True) as stream:
            data = (it[6:] for it in stream.iter_lines(decode_unicode=True) if it[:6] == "data: ")
            assert [json.loads(it)["payload"] for it in islice(data, len(TEXTS))] == TEXTS


def test_requests_trusts_a_private_ca(cluster):
    answer = requests.get(f"{cluster.tls_node().url}/v1/members", verify=cluster.folder / "ca.pem")
    assert len(answer.json()["members"]) == 1


@pytest.mark.parametrize("path", ["/v1/topics/t/events", "/v1/events?topic=t"])
def test_httpx_sse_sees_only_real_messages_and_resumes(url, path):
    with httpx.Client(base_url=url, headers=AUTHORIZATION, timeout=None) as client:
        position = {}
        for text in TEXTS:
            with connect_sse(client, "GET", path, headers=position) as source:
                client.post("/v1/topics/t/messages", content=text)
                event = next(it for it in source.iter_sse() if it.event == "message")
                assert event.json()["payload"] == text
                position = {"Last-Event-ID": event.id}


def test_httpx_sse_does_not_take_a_heartbeat_for_a_message(url):
    with (
        httpx.Client(base_url=url, headers=AUTHORIZATION, timeout=None) as client,
        connect_sse(client, "GET", "/v1/topics/t/events") as source,
    ):
        assert [it.event for it in islice(source.iter_sse(), 2)] == ["position", "heartbeat"]


# On the second route, a position has no data, and version 4 of `eventsource` ignores such an id.
@pytest.mark.parametrize("path", ["/v1/events?topic=t", "/v1/topics/t/events?from=start"])
@pytest.mark.parametrize("library", ["eventsource", "eventsource-4"])
def test_eventsource_misses_nothing_between_connections(cluster, library, path):
    url = cluster.node().url
    program = Path(__file__).with_name("eventsource.js")
    command = ["node", program, library, url + path, f"{url}/v1/topics/t/messages", *TEXTS]
    assert json.loads(subprocess.check_output(command, timeout=100)) == TEXTS


def test_a_client_generated_from_the_openapi_file_works(cluster, url, monkeypatch):
    description = requests.get(f"{url}/v1/openapi.json", headers=AUTHORIZATION)
    (cluster.folder / "openapi.json").write_bytes(description.content)
    (cluster.folder / "config.yaml").write_text("post_hooks: []")
    generate = "openapi-python-client generate --path openapi.json --config config.yaml"
    flags = "--meta none --output-path generated --fail-on-warning"
    subprocess.run([*generate.split(), *flags.split()], cwd=cluster.folder, check=True)

    monkeypatch.syspath_prepend(cluster.folder)
    operations = {
        path.stem: importlib.import_module(f"generated.api.{path.parent.name}.{path.stem}")
        for path in cluster.folder.glob("generated/api/*/[!_]*.py")
    }
    assert len(operations) == description.text.count('"operationId"')
    from generated import AuthenticatedClient, models, types

    def call(operation, *names, body=None, **options):
        if body is not None:
            is_file = isinstance(body, bytes)
            options["body"] = types.File(io.BytesIO(body)) if is_file else body
        return operations[operation].sync_detailed(*names, client=client, **options)

    with AuthenticatedClient(url, "abc", raise_on_unexpected_status=True) as client:
        id = call("publish", "a/b", body=b"one", idempotency_key="k").parsed.id
        assert len(call("publish_batch", "a/b", body=b"two\nthree").parsed.ids) == 2
        page = call("history", "a/b", reader="r").parsed
        assert [it.payload for it in page.messages] == ["one", "two", "three"]
        confirmation = models.ConfirmBody(position=page.next_)
        assert call("confirm", "r", body=confirmation).status_code == 204
        assert call("history", "a/b", reader="r").parsed.messages == []

        call("set_key", "a/b", "k", body=b"\xff\0", lifetime="1h")
        assert call("get_key", "a/b", "k").parsed.payload.read() == b"\xff\0"
        assert [it.key for it in call("list_keys", "a/b").parsed.keys] == ["k"]
        call("remove_key", "a/b", "k")
        assert call("get_key", "a/b", "k").parsed.error == "the key has no value"

        for operation in ["list_topics", "list_readers", "list_members", "cluster", "caught_up"]:
            assert call(operation).status_code == 200
        for operation, name in [("reach", id), ("way", id), ("newest", "a/b")]:
            assert call(operation, name).status_code == 200
        assert call("remove_reader", "r").status_code == 204
        assert call("remove_topic", "a/b").status_code < 300
