"""The application learns of each gap."""

import json

from cluster import wait_until


def test_history_shows_a_gap_that_no_message_follows(cluster):
    topic = cluster.client(cluster.node("--retain-age=1s")).topic("t")
    topic.set("k", "kept")
    position = next(iter(topic.history())).position
    topic.publish("missed")

    def read():
        history = topic.history(since=position)
        return [it.after_gap for it in history], history.has_trailing_gap

    wait_until(lambda: not read()[0])
    assert read() == ([], True)
    topic.set("later", "kept")
    assert read() == ([True], False)


def test_a_reader_acknowledges_a_notice_only_with_the_next_message(cluster):
    acknowledged = []

    def message(number):
        data = {"id": f"a-{number}", "topic": "t", "payload": "", "publisher": "a", "time_ms": 0}
        return f"data: {json.dumps(data)}"

    # The third event repeats a message, so the client drops it.
    events = [message(1), "event: truncated\ndata: {}", message(1), message(5)]

    def answer(it):
        if it.command == "POST":
            body = it.rfile.read(int(it.headers["content-length"]))
            acknowledged.append(json.loads(body)["position"])
        it.send_response(204 if it.command == "POST" else 200)
        it.send_header("content-type", "text/event-stream")
        it.send_header("gossiper-features", "status")
        it.end_headers()
        if it.command == "GET":
            it.wfile.write("".join(f"id: p.{n}\n{e}\n\n" for n, e in enumerate(events)).encode())

    topic = cluster.client(cluster.fake(answer)).topic("t")
    with topic.messages(reader="r", auto_confirm=True) as messages:
        assert [next(messages).after_gap for _ in range(2)] == [False, True]
    assert acknowledged == ["p.0"]
    messages.confirm()
    assert acknowledged == ["p.0", "p.3"]
