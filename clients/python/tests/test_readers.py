"""Acknowledging by hand, and the choice of how to acknowledge."""

import asyncio
import signal
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from cluster import http, wait_until

from gossiper import Gossiper, _reader
from gossiper._loop import Call


@pytest.fixture
def topic(cluster):
    topic = cluster.client(cluster.node()).topic("t")
    topic.publish_batch(map(str, range(5)))
    return topic


def resumes_at(topic):
    with topic.messages(reader="r", auto_confirm=True) as messages:
        return next(messages).text


def test_a_reader_resumes_at_its_first_unacknowledged_message(topic):
    with topic.messages(reader="r", auto_confirm=False) as messages:
        batch = [next(messages) for _ in range(4)]
        messages.confirm([batch[3], batch[1]])
        messages.confirm([])
        assert resumes_at(topic) == "0"
        messages.confirm(batch[0] for _ in range(2))
        assert resumes_at(topic) == "2"
    assert resumes_at(topic) == "2"
    # Workers may finish after the subscription has closed.
    messages.confirm(batch[2])
    assert resumes_at(topic) == "4"


def test_confirm_without_arguments_covers_what_was_delivered(topic):
    with topic.messages(reader="r", auto_confirm=False) as messages:
        batch = [next(messages) for _ in range(3)]
        for wrong in (None, batch[0].id):
            with pytest.raises(TypeError, match="takes a message"):
                messages.confirm(wrong)
        messages.confirm()
    assert resumes_at(topic) == "3"
    with pytest.raises(ValueError, match="needs a reader"):
        topic.messages(auto_confirm=False)


def test_concurrent_acknowledgements_share_a_request(cluster, caplog):
    async def main(url):
        async with Gossiper(url) as gossiper:
            await gossiper.topic("t").publish_batch(map(str, range(101)))
            messages = gossiper.messages("t", reader="r", auto_confirm=False)
            batch = [await anext(messages) for _ in range(100)]
            caplog.set_level("DEBUG", "gossiper.http")
            await asyncio.gather(*map(messages.confirm, batch))

    node = cluster.node()
    asyncio.run(main(node.url))
    assert caplog.text.count("/v1/readers/r") == 1
    assert resumes_at(cluster.client(node).topic("t")) == "100"


def test_a_timeout_leaves_no_handled_message_unacknowledged(cluster, monkeypatch):
    async def main(node):
        async with (
            Gossiper(node.url) as gossiper,
            gossiper.messages("t", reader="r", auto_confirm=True) as messages,
        ):
            topic = gossiper.topic("t")
            await topic.publish("0")
            assert (await anext(messages)).text == "0"
            with pytest.raises(TimeoutError):
                await messages.receive(timeout=0)
            await topic.publish("1")
            # Only the second message is left, although no call waits for a message.
            async with asyncio.timeout(60):
                while http.get(f"{node.url}/v1/readers").json()["readers"][0]["behind"] != 1:
                    await asyncio.sleep(0.02)

    # The stream is busy: its next data arrives before it counts as idle.
    monkeypatch.setattr(_reader.Reader, "confirm_if_idle", lambda *_: asyncio.sleep(0))
    monkeypatch.setattr(_reader.Reader, "is_due", False)
    asyncio.run(main(cluster.node()))


def test_a_pool_of_workers_loses_no_message(topic):
    messages, seen = topic.messages(reader="r", auto_confirm=False), threading.Event()

    def fail(message):
        if message.text == "4":
            seen.set()
            messages.close()
        raise RuntimeError("the database is down")

    with ThreadPoolExecutor(1) as pool, pytest.raises(RuntimeError):
        list(pool.map(fail, messages))
    assert seen.is_set()
    assert resumes_at(topic) == "0"


@pytest.mark.parametrize("choice", [{}, {"auto_confirm": None}, {"auto_confirm": "false"}])
def test_a_reader_must_choose_how_it_acknowledges(topic, choice):
    advice = r"Pass True if.*Pass False if.*confirm\(message\)"
    with pytest.raises(TypeError, match=advice):
        topic.messages(reader="r", **choice)
    with pytest.raises(TypeError, match=advice):
        Gossiper("http://127.0.0.1:1").messages("t", reader="r", **choice)


@pytest.mark.parametrize(("auto_confirm", "first"), [(False, "0"), (True, "3")])
def test_a_failing_loop_acknowledges_only_on_request(topic, auto_confirm, first):
    with pytest.raises(ConnectionError):
        for message in topic.messages(reader="r", auto_confirm=auto_confirm):
            if message.text == "3":
                raise ConnectionError("the database is down")
    assert resumes_at(topic) == first


@pytest.mark.parametrize(("auto_confirm", "first"), [(False, "0"), (True, "2")])
def test_concurrent_callers_acknowledge_only_on_request(cluster, auto_confirm, first):
    async def main(url):
        async with Gossiper(url) as gossiper:
            await gossiper.topic("t").publish_batch(["0", "1", "2"])
            messages = gossiper.messages("t", reader="r", auto_confirm=auto_confirm)
            await asyncio.gather(*(anext(messages) for _ in range(3)))

    node = cluster.node()
    asyncio.run(main(node.url))
    assert resumes_at(cluster.client(node).topic("t")) == first


def test_an_interrupted_call_does_not_swallow_its_message(topic, monkeypatch):
    def interrupt(call):
        wait_until(lambda: call._task and call._task.done())
        raise KeyboardInterrupt

    with topic.messages(reader="r", auto_confirm=True) as messages:
        with monkeypatch.context() as patch, pytest.raises(KeyboardInterrupt):
            patch.setattr(Call, "result", interrupt)
            next(messages)
        messages.confirm()
        assert resumes_at(topic) == "0"
        assert next(messages).text == "0"


def test_ctrl_c_ends_a_blocked_call_if_another_thread_receives_it(topic):
    timer = threading.Timer(0.2, signal.raise_signal, [signal.SIGINT])
    # A shell starts a background job with SIGINT ignored.
    handler = signal.signal(signal.SIGINT, signal.default_int_handler)
    try:
        with topic.messages() as messages, pytest.raises(KeyboardInterrupt):
            timer.start()
            next(messages)
    finally:
        signal.signal(signal.SIGINT, handler)


def test_messages_beyond_the_limit_are_not_skipped(topic, monkeypatch, caplog):
    monkeypatch.setattr(_reader, "UNHANDLED_MAX", 2)
    with topic.messages(reader="r", auto_confirm=False) as messages:
        messages.confirm([next(messages) for _ in range(4)])
        assert resumes_at(topic) == "2"
        messages.confirm()
        assert resumes_at(topic) == "4"
    assert caplog.text.count("unacknowledged messages") == 1


@pytest.mark.parametrize("auto_confirm", [False, True])
def test_a_blocking_reader_takes_a_backlog_in_batches_and_acknowledges_only_what_it_took(
    topic, monkeypatch, auto_confirm
):
    topic.publish_batch(map(str, range(5, 1000)))
    monkeypatch.setattr(_reader, "INTERVAL", 3600)
    switches, begin = [], Call.begin
    with topic.messages(reader="r", auto_confirm=auto_confirm) as messages:
        monkeypatch.setattr(Call, "begin", lambda call: (switches.append(call), begin(call)))
        assert [next(messages).text for _ in range(500)] == [*map(str, range(500))]
        assert len(switches) < 100
        if not auto_confirm:
            messages.confirm()
    assert resumes_at(topic) == ("499" if auto_confirm else "500")


def test_confirming_the_current_message_also_covers_the_finished_ones(topic):
    with topic.messages(reader="r", auto_confirm=True) as messages:
        *_, third = (next(messages) for _ in range(3))
        messages.confirm(third)
    assert resumes_at(topic) == "3"
