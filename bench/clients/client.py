"""One measurement for run.py. It prints the CPU seconds of the work.

Only the case `script` includes the start of the process.

Usage: client.py SYSTEM URL CASE COUNT SIZE NAME
"""

import asyncio
import os
import sys
import time
from collections.abc import AsyncIterable, Awaitable, Callable, Iterator
from contextlib import contextmanager

SYSTEM, URL, CASE, _, _, NAME = sys.argv[1:]
COUNT, VALUE = int(sys.argv[4]), b"v" * int(sys.argv[5])
KEYS, WARM_UP, TTL = 100, 48, 15
READER = f"reader-{os.getpid()}"

Call = Callable[[str], Awaitable[object]]


@contextmanager
def timed() -> Iterator[None]:
    began = 0 if CASE == "script" else time.process_time()
    yield
    print(time.process_time() - began)


async def request(get: Call, put: Call) -> None:
    call, width = get if CASE == "get" else put, 16 if CASE == "set-16" else 1

    async def work(first: int, end: int) -> None:
        for number in range(first, end, width):
            await call(f"k{number % KEYS}")

    await asyncio.gather(*(work(first, WARM_UP) for first in range(width)))
    with timed():
        count = KEYS if CASE == "fill-keys" else COUNT
        await asyncio.gather(*(work(first, count) for first in range(width)))


async def take(messages: AsyncIterable[object]) -> None:
    left = COUNT
    async for _ in messages:
        if not (left := left - 1):
            return
    raise SystemExit(f"{left} messages are missing")


async def with_gossiper() -> None:
    from gossiper import Gossiper

    async with Gossiper(URL, timeout=60) as client:
        topic = client.topic(NAME)
        if CASE == "script":
            with timed():
                await topic.get("k0")
            return
        await client.members()
        if CASE == "fill-messages":
            step = 1000 if len(VALUE) < 1000 else 1
            with timed():
                for _ in range(COUNT // step):
                    await topic.publish_batch([VALUE] * step)
        elif CASE == "history":
            with timed():
                await take(topic.history())
        elif CASE == "reader":
            with timed():
                async with topic.messages(reader=READER, auto_confirm=True) as messages:
                    await take(messages)
                    await messages.confirm()
        elif CASE == "holds":
            holds = []
            for first in range(0, COUNT, 100):
                keys = range(first, min(first + 100, COUNT))
                holds += await asyncio.gather(
                    *(topic.hold(f"k{it}", VALUE, ttl=TTL) for it in keys)
                )
            # Each hold is renewed three times in one TTL.
            began, end = time.process_time(), time.monotonic() + 2 * TTL
            while time.monotonic() < end:
                await asyncio.sleep(1)
                if not all(hold.is_held for hold in holds):
                    raise SystemExit(f"the process can't renew {COUNT} holds: lower --holds")
            print((time.process_time() - began) / 6)
        else:
            await request(topic.get, lambda key: topic.set(key, VALUE))


def with_blocking_gossiper() -> None:
    from gossiper.sync import Gossiper

    with Gossiper(URL, timeout=60) as client:
        topic = client.topic(NAME)
        for _ in range(WARM_UP):
            client.members()
        with timed():
            if CASE == "history":
                assert sum(1 for _ in topic.history()) == COUNT
            elif CASE == "reader":
                with topic.messages(reader=READER, auto_confirm=True) as messages:
                    for _ in range(COUNT):
                        next(messages)
                    messages.confirm()
            else:
                for number in range(COUNT):
                    topic.get(f"k{number % KEYS}")


async def with_nats() -> None:
    import nats

    async with await nats.connect(URL) as client:
        streams = client.jetstream(timeout=60)
        if CASE == "script":
            with timed():
                await (await streams.key_value(NAME)).get("k0")
        elif CASE == "fill-messages":
            await streams.add_stream(name=NAME, subjects=[NAME])
            step = 1000 if len(VALUE) < 1000 else 1
            with timed():
                for _ in range(COUNT // step):
                    await asyncio.gather(*(streams.publish(NAME, VALUE) for _ in range(step)))
        elif CASE == "history":
            with timed():
                await take((await streams.subscribe(NAME, ordered_consumer=True)).messages)
        elif CASE == "reader":
            with timed():
                reader, left = await streams.pull_subscribe(NAME, READER), COUNT
                while left:
                    for message in await reader.fetch(min(left, 500), timeout=60):
                        await message.ack()
                        left -= 1
                await client.flush()
        else:
            bucket = await streams.create_key_value(bucket=NAME)
            await request(bucket.get, lambda key: bucket.put(key, VALUE))


if SYSTEM == "blocking":
    with_blocking_gossiper()
else:
    asyncio.run(with_nats() if SYSTEM == "nats" else with_gossiper())
