"""Over a delayed link, nothing needs a round trip for each message. The tests count requests."""

import asyncio
import socket
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from queue import SimpleQueue
from socketserver import ThreadingTCPServer

import pytest
from cluster import http, wait_until

from gossiper import Gossiper, _reader

DELAY = 0.05
NUMBERS = [str(number) for number in range(100)]


def in_background(work, *arguments):
    threading.Thread(target=work, args=arguments, daemon=True).start()


class Link(ThreadingTCPServer):
    """Delays all bytes to and from a node. The topic `far` uses the link, and `near` doesn't."""

    daemon_threads = True
    request_queue_size = 32

    def __init__(self, cluster):
        super().__init__(("127.0.0.1", 0), None)
        self.node, self.url = (
            cluster.node("--in-memory"),
            f"http://127.0.0.1:{self.server_address[1]}",
        )
        self.requests, self.holds_answers = [], False
        in_background(self.serve_forever, 0.02)
        cluster.enter_context(self)
        cluster.callback(self.shutdown)
        self.near, self.far = (cluster.client(it).topic("t") for it in (self.node, self.url))

    def finish_request(self, client, _):
        with socket.create_connection(tuple(self.node.address.split(":"))) as node:
            in_background(self._carry, client, node, lambda: True)
            self._carry(node, client, lambda: not self.holds_answers)

    def _carry(self, source, sink, is_open):
        under_way = SimpleQueue()

        def receive():
            with suppress(OSError):
                while data := source.recv(1 << 16):
                    if b" HTTP/1.1\r\n" in data:
                        self.requests.append(data.partition(b" HTTP")[0])
                    under_way.put((time.monotonic() + DELAY, data))
            under_way.put(None)

        in_background(receive)
        with suppress(OSError):
            for due, data in iter(under_way.get, None):
                time.sleep(max(due - time.monotonic(), 0))
                wait_until(is_open)
                sink.sendall(data)
            sink.shutdown(socket.SHUT_RDWR)

    @contextmanager
    def few_requests(self):
        """A slow machine gets more, because acknowledgements and reconnects follow the clock."""
        self.requests.clear()
        began = time.monotonic()
        yield
        assert len(self.requests) <= 5 + 2 * (time.monotonic() - began)

    def publish_singly(self, texts):
        """The pauses keep the node from sending several messages in one chunk."""
        for text in texts:
            self.near.publish(text)
            time.sleep(0.01)

    def unacknowledged(self):
        page = http.get(f"{self.node.url}/v1/topics/t/messages?reader=r").json()
        return [it["payload"] for it in page["messages"]]


@pytest.fixture
def link(cluster):
    return Link(cluster)


@pytest.mark.parametrize("size", [1, 30_000])
def test_a_reader_keeps_up_with_live_messages(link, size):
    texts = [it.ljust(size) for it in NUMBERS]
    with link.far.messages(reader="r", auto_confirm=True) as messages:
        link.publish_singly(texts)
        with link.few_requests():
            assert [next(messages).text for _ in texts] == texts
    assert link.unacknowledged() == texts[-1:]


def test_a_reader_keeps_up_in_a_busy_event_loop(link):
    def block():
        time.sleep(0.004)
        asyncio.get_running_loop().call_soon(block)

    async def main():
        async with (
            Gossiper(link.url) as gossiper,
            gossiper.messages("t", reader="r", auto_confirm=True) as messages,
        ):
            await asyncio.to_thread(link.publish_singly, NUMBERS[:40])
            block()
            with link.few_requests():
                assert [(await anext(messages)).text for _ in range(40)] == NUMBERS[:40]

    asyncio.run(main())


def test_a_waiting_reader_acknowledges_only_the_finished_messages(link, monkeypatch):
    monkeypatch.setattr(_reader, "INTERVAL", 3600)
    with link.far.messages(reader="r", auto_confirm=True) as messages:
        link.near.publish("finished")
        next(messages)
        link.holds_answers = True
        while link.unacknowledged():
            with pytest.raises(TimeoutError):
                messages.receive(0.05)
        # These arrive while the acknowledgement is under way.
        link.publish_singly(["unfinished", "unread"])
        link.holds_answers = False
        assert next(messages).text == "unfinished"
    assert link.unacknowledged() == ["unfinished", "unread"]


def test_a_reader_acknowledges_during_a_backlog(link, monkeypatch):
    monkeypatch.setattr(_reader, "INTERVAL", 0.2)
    link.near.publish_batch(NUMBERS[:5])
    with link.far.messages(reader="r", auto_confirm=True) as messages:
        for number in range(3):
            next(messages)
            time.sleep(_reader.INTERVAL)
            assert link.unacknowledged() == NUMBERS[number:5]


def test_a_view_keeps_up_with_live_changes(link):
    view = link.far.view()
    with link.few_requests():
        for key in NUMBERS:
            link.near.set(key, "on")
        wait_until(lambda: len(view) == len(NUMBERS))


def test_a_batch_is_one_request_and_concurrent_writes_do_not_wait_for_each_other(link):
    link.far.publish_batch(NUMBERS)
    assert len(link.requests) == 1
    link.holds_answers = True
    with ThreadPoolExecutor(10) as pool:
        receipts = pool.map(lambda key: link.far.set(key, "on"), NUMBERS[:10])
        wait_until(lambda: len(link.near.entries()) == 10)
        link.holds_answers = False
        assert len({it.id for it in receipts}) == 10
    assert len(link.requests) == 11
