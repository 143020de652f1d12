"""Server-sent events, in chunks of any size."""

import tracemalloc

from gossiper._cursors import Event
from gossiper._stream import Parser

STREAM = (
    'id: 1\n\n:\n\nevent: status\ndata: {"a":1}\n\nevent: unknown\ndata: 1\n\n'
    'id: 2\ndata: {"payload":"ü: \\n"}\n\nid: 3\nevent: live\ndata: {}\n\n: the node stops\n\n'
).encode()
EVENTS = [
    Event("1", "position", None),
    Event("", "status", {"a": 1}),
    Event("2", "message", {"payload": "ü: \n"}),
    Event("3", "live", {}),
]


def test_the_size_of_the_chunks_changes_no_event() -> None:
    for size in range(1, len(STREAM) + 1):
        parser = Parser()
        chunks = [STREAM[start : start + size] for start in range(0, len(STREAM), size)]
        assert [event for chunk in chunks for event in parser.feed(chunk)] == EVENTS
        assert parser.comment == "the node stops" and parser.is_between_blocks


def test_a_chunk_of_a_large_message_copies_none_of_the_earlier_ones() -> None:
    parser = Parser()
    parser.feed(b'id: 1\ndata: "' + b"x" * 1_000_000)
    tracemalloc.start()
    try:
        assert parser.feed(b"y") == []
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak < 500_000
    assert parser.feed(b'"\n\n') == [Event("1", "message", "x" * 1_000_000 + "y")]
