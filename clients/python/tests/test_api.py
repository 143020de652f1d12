"""The API with healthy nodes. The blocking client runs the asynchronous one, so this tests both."""

import asyncio
import re
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta
from http.server import BaseHTTPRequestHandler
from typing import Any

import pytest
from cluster import CLIENTS, Cluster, http, wait_until

from gossiper import Change, Gossiper, GossiperError, ReachError, RefusedError

README = (CLIENTS / "python/README.md").read_text()


def write_examples(folder, readme):
    for number, code in enumerate(re.findall(r"```python\n(.*?)```", readme, re.DOTALL)):
        (folder / f"example{number}.py").write_text(code)
    examples = sorted(folder.glob("example*.py"))
    assert examples
    return examples


def test_the_examples_in_the_readme_run(cluster):
    nodes = cluster.nodes(2)
    readme = re.sub(r"http://127.0.0.1:808(\d)", lambda it: nodes[int(it[1])].url, README)
    for path in write_examples(cluster.folder, readme):
        command = [sys.executable, path]
        output = subprocess.check_output(command, stderr=subprocess.STDOUT, text=True)
        assert output.splitlines() == re.findall(r"print.*  # (.*)", path.read_text())


def test_the_examples_in_the_readme_have_correct_types(tmp_path):
    command = [sys.executable, "-m", "mypy", "--strict", *write_examples(tmp_path, README)]
    subprocess.run(command, check=True)


def test_names_and_payloads_arrive_unchanged(cluster: Cluster) -> None:
    topic = cluster.client(cluster.node()).topic("a/b ü+%20%?.*.\\.>")
    payloads = [b"", b"\xff\0", "\ufeffa\u2028b\r".encode(), b"x" * 2**20]
    ids = [topic.publish(payload).id for payload in payloads] + topic.publish_batch(payloads).ids
    assert [it.payload for it in topic.history()] == payloads * 2
    assert [it.id for it in topic.history(since=next(topic.history()).position)] == ids[1:]
    assert len(topic.publish_batch(it.payload for it in topic.history()).ids) == 8
    assert topic.publish_batch([]).ids == []


def test_keys_are_set_listed_and_removed(cluster: Cluster) -> None:
    topic = cluster.client(cluster.node()).topic("t")
    keys = [f"a/../ü {number}" for number in range(6)]
    for key in keys:
        topic.set(key, b"\xff" * 2**20)  # These need two pages.
    assert [it.key for it in topic.entries()] == keys
    assert topic.get_bytes(keys[0]) == b"\xff" * 2**20
    topic.remove(keys[0])
    assert topic.get(keys[0]) is None
    topic.set(keys[1], "brief", lifetime=0.01)
    wait_until(lambda: topic.get(keys[1]) is None)


def test_patterns_select_topics(cluster: Cluster) -> None:
    gossiper = cluster.client(cluster.node())
    for name in ["a.b.c", "a.b", "d.e.f"]:
        gossiper.topic(name).set("k", "1")
    assert [it.topic for it in gossiper.history("a.*", "d.>")] == ["a.b", "d.e.f"]
    assert next(gossiper.latest("a.*")) == Change("a.b", "k", b"1")


def test_a_write_waits_for_zones(cluster: Cluster) -> None:
    first = cluster.node("--zone=eu")
    gossiper = cluster.client(first)
    topic = gossiper.topic("t")
    with pytest.raises(ReachError, match="zones=2"):
        topic.publish("x", zones=2, reach_timeout=0.01)
    cluster.node("--zone=us", f"--join={first.address}")
    for receipt in [
        topic.publish("x", zones=2, reach_timeout=60),
        topic.publish_batch(["y"], zones=2, reach_timeout=60),
        topic.set("k", "v", zones=2, reach_timeout=60),
        topic.remove("k", zones=2, reach_timeout=60),
        topic.restore("k", zones=2, reach_timeout=60),
    ]:
        assert (receipt.reached, receipt.zones) == (True, ["eu", "us"])
    assert {member.zone for member in gossiper.members()} == {"eu", "us"}


def test_expired_messages_are_reported(cluster: Cluster) -> None:
    topic = cluster.client(cluster.node("--retain-count=2")).topic("t")
    topic.set("k", "first")
    position = next(topic.history()).position
    for number in range(10):
        topic.set("k", str(number))
    wait_until(lambda: next(topic.history(since=position)).after_gap)


def test_a_reader_confirms_only_handled_messages(cluster: Cluster) -> None:
    node = cluster.node()
    gossiper = cluster.client(node)
    topic = gossiper.topic("t")
    topic.publish_batch(["1", "0", "2"])
    with pytest.raises(ZeroDivisionError):
        for message in topic.messages(reader="r", auto_confirm=True):
            print(1 / message.json())
    with topic.messages(reader="r", auto_confirm=True) as messages:
        assert next(messages).text == "0"
        messages.confirm()
    with topic.messages(reader="r", auto_confirm=True) as messages:
        assert next(messages).text == "2"
        with pytest.raises(TimeoutError):
            messages.receive(timeout=0.01)
        wait_until(lambda: http.get(f"{node.url}/v1/readers").json()["readers"][0]["behind"] == 0)
    gossiper.remove_reader("r")
    assert next(topic.messages(reader="r", auto_confirm=True)).text == "1"


def test_refusals_are_not_retried(cluster: Cluster) -> None:
    (cluster.folder / "tokens").write_text("token abc\nwrite t\n")
    node = cluster.node(f"--token-file={cluster.folder}/tokens")
    with pytest.raises(RefusedError, match="401"):
        cluster.client(node).members()
    topic = cluster.client(node, token="abc\n").topic("t")
    topic.publish("x", idempotency_key="€")
    with pytest.raises(RefusedError, match="422"):
        topic.publish("y", idempotency_key="€")
    with pytest.raises(RefusedError, match="403"):
        next(topic.messages())


def test_mistakes_get_clear_errors(cluster: Cluster) -> None:
    url = cluster.nginx([cluster.node()]).url
    for path, reason in [("/login", "like a node"), ("/moved", "redirects"), ("/v1", "404")]:
        topic = cluster.client(url + path).topic("t")
        with pytest.raises(GossiperError, match=reason):
            topic.get("k")
        with pytest.raises(GossiperError, match=reason):
            next(topic.messages())
    with pytest.raises(ValueError, match="name"):
        topic.remove("..")
    with pytest.raises(ValueError, match="line feed"):
        topic.publish_batch(["a\nb"])
    with pytest.raises(ValueError, match="URL"):
        Gossiper("node")


def test_closing_ends_a_loop_in_another_thread(cluster: Cluster) -> None:
    gossiper = cluster.client(cluster.node())
    with ThreadPoolExecutor() as pool, gossiper.messages("t") as messages:
        loop = pool.submit(lambda: list(messages))
        gossiper.members()
        gossiper.close()
        assert loop.result() == []
    with pytest.raises(GossiperError, match="closed"):
        gossiper.members()


def test_cancelling_and_breaking_lose_no_message(cluster: Cluster) -> None:
    async def main(url: str) -> None:
        async with Gossiper(url) as gossiper:
            messages = gossiper.messages("t", reader="r", auto_confirm=True)
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(anext(messages), 0.05)
            await gossiper.topic("t").publish_batch(["a", "b", "c"])
            assert (await anext(messages)).text == "a"
            async for _ in messages:
                break
        async with Gossiper(url) as gossiper:
            assert (await anext(gossiper.messages("t", reader="r", auto_confirm=True))).text == "b"

    asyncio.run(main(cluster.node().url))


@pytest.mark.parametrize(
    "url", ["http://", "http://a:1,http://b:2", "http://a:80800", "http://a/#/topics", "http://a?b"]
)
def test_a_malformed_url_fails_at_once(url: str) -> None:
    with pytest.raises(ValueError, match="URL"):
        Gossiper(["http://127.0.0.1:8080", url])


def test_wrong_types_get_clear_errors(cluster: Cluster) -> None:
    gossiper: Any = cluster.client(cluster.node())
    for subscribe in [gossiper.messages, gossiper.history, gossiper.latest]:
        with pytest.raises(TypeError, match="separate"):
            subscribe(["a", "b"])
    with pytest.raises(TypeError, match="must be str"):
        gossiper.topic("t").get(4711)
    with pytest.raises(TypeError, match="must be str"):
        gossiper.topic("t").publish("x", idempotency_key=4711)


def test_a_password_in_a_url_stays_secret(
    cluster: Cluster, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level("INFO")
    sent = []

    def answer(request: BaseHTTPRequestHandler) -> None:
        sent.append(request.headers["authorization"])
        request.send_error(502)

    url = cluster.fake(answer).replace("//", "//me:hunter2@")
    with pytest.raises(GossiperError) as failure:
        cluster.client(url, retry_for=0).members()
    assert "hunter2" not in f"{failure.value} {caplog.text}"
    assert sent == ["Basic bWU6aHVudGVyMg=="]
    with pytest.raises(ValueError, match="not both"):
        Gossiper(url, token="abc")


def test_ttl_is_another_name_for_lifetime(cluster):
    node = cluster.node()
    topic = cluster.client(node).topic("t")
    topic.set("a", "v", ttl=60)
    topic.set("b", "v", lifetime=70)
    messages = http.get(f"{node.url}/v1/topics/t/messages").json()["messages"]
    assert [it["lifetime_ms"] for it in messages] == [60_000, 70_000]


def test_wrong_options_fail_before_anything_is_stored(cluster):
    gossiper = cluster.client(cluster.node())
    topic = gossiper.topic("t")
    for options in [{"ttl": "30s"}, {"ttl": timedelta(1)}, {"ttl": 1, "lifetime": 1}, {"ex": 1}]:
        with pytest.raises(TypeError, match=next(iter(options))):
            topic.set("k", "v", **options)
    for ttl in [-1, float("inf")]:
        with pytest.raises(ValueError, match="ttl must be"):
            topic.set("k", "v", ttl=ttl)
    with pytest.raises(TypeError, match="position"):
        topic.messages(since=0)
    with pytest.raises(ValueError, match="don't fit"):
        next(gossiper.messages(*["ü" * 100] * 200))
    for options in [{"timeout": None}, {"retry_for": "5"}, {"token": b"abc"}]:
        with pytest.raises(TypeError, match=next(iter(options))):
            Gossiper("http://127.0.0.1:1", **options)
    assert list(topic.history()) == []


@pytest.mark.parametrize("body", [b"{}", b"[]", b"null", b"{"])
def test_another_service_s_json_is_no_success(cluster, body):
    def answer(request):
        request.rfile.read(int(request.headers.get("content-length", 0)))
        request.wfile.write(b"HTTP/1.0 200 OK\r\nContent-Type: application/json\r\n\r\n" + body)

    gossiper = cluster.client(cluster.fake(answer))
    topic = gossiper.topic("t")
    for call in [gossiper.members, topic.entries, lambda: topic.publish("x")]:
        with pytest.raises(GossiperError, match="like a node"):
            call()


def test_the_initial_values_may_arrive_in_many_chunks(cluster: Cluster) -> None:
    topic = cluster.client(cluster.node()).topic("t")
    for key in "abcd":
        topic.set(key, "v" * 1_000_000)
    with topic.latest() as changes:
        assert sorted(change.key for change in changes.initial()) == [*"abcd"]
        topic.set("e", "later")
        assert next(changes).key == "e"
