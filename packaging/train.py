"""Gives three daemons ordinary work, so that an instrumented build records which code is hot.

The compiler favors what runs often here. The work covers publishing, subscribing, keys, the Redis
protocol, a restart, catching up, and the start of views, all without TLS.
"""

import argparse
import asyncio
import os
import re
import secrets
import socket
import tempfile
from asyncio.subprocess import Process
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack, asynccontextmanager, closing
from pathlib import Path

HOST = "127.0.0.1"
TOKEN = secrets.token_hex(16)
# Every payload has this word once, so a subscriber can count messages without parsing them.
MARK = b"espresso"
TIMEOUT_S = 600
NODES = 3


def payload(number: int, size: int = 100) -> bytes:
    return b'{"order":%d,"item":"%s","note":"%s"}' % (number, MARK, b"n" * (size - number % 60))


def command(*words: bytes) -> bytes:
    return b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%s\r\n" % (len(it), it) for it in words)


class Connection:
    """Speaks just enough HTTP and Redis protocol, so that a build needs no client library."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.reader, self.writer = reader, writer

    async def request(self, method: str, path: str, body: bytes = b"", headers: str = "") -> None:
        """Reads the whole response, except for the body of an event stream."""
        head = (
            f"{method} {path} HTTP/1.1\r\nhost: {HOST}\r\nauthorization: Bearer {TOKEN}\r\n"
            f"{headers}content-length: {len(body)}\r\n\r\n"
        )
        self.writer.write(head.encode() + body)
        response = await self.reader.readuntil(b"\r\n\r\n")
        if length := re.search(rb"content-length: (\d+)", response):
            response += await self.reader.readexactly(int(length[1]))
        status = int(response.split(maxsplit=2)[1])
        if status == 503:
            raise ConnectionError(f"the node is unavailable for {method} {path}: {response!r}")
        if status not in (200, 201, 204):
            raise RuntimeError(f"{method} {path} has failed: {response!r}")

    async def pipeline(self, *commands: bytes) -> None:
        """Reads the first line of each reply."""
        self.writer.write(b"".join(commands))
        for _ in commands:
            if (reply := await self.reader.readuntil()).startswith(b"-"):
                raise RuntimeError(f"a Redis command has failed: {reply!r}")

    async def receive(self, messages: int) -> None:
        for _ in range(messages):
            await self.reader.readuntil(MARK)


class Node:
    def __init__(self, program: Path, folder: Path, name: str, ports: list[int]) -> None:
        self.program, self.folder, self.name = program, folder, name
        self.port, self.http_port, self.redis_port = ports
        self.process: Process | None = None

    async def start(self, seed: "Node") -> None:
        flags = (
            f"serve --name {self.name} --data {self.name} --secret-file secret --token-file token "
            f"--listen {HOST}:{self.port} --join {HOST}:{seed.port} --http {HOST}:{self.http_port} "
            f"--redis {HOST}:{self.redis_port} --redis-max-age 20s --retain-topic large:bytes=30MB"
        )
        # The user's own GOSSIPERD_ variables are meant for another cluster.
        env = {name: value for name, value in os.environ.items() if "GOSSIPERD_" not in name}
        self.process = await asyncio.create_subprocess_exec(
            self.program, *flags.split(), cwd=self.folder, env=env | {"RUST_LOG": "error"}
        )
        while self.process.returncode is None:
            try:
                async with connect(self.http_port) as client:
                    return await client.request("GET", "/v1/members")
            except ConnectionError:
                await asyncio.sleep(0.05)
        raise RuntimeError(f"the node {self.name} hasn't started; its error is above")

    async def stop(self) -> None:
        """A daemon writes its profile only when it exits by itself."""
        if self.process:
            if self.process.returncode is None:
                self.process.terminate()
            if code := await self.process.wait():
                raise RuntimeError(f"the node {self.name} has exited with {code}")


@asynccontextmanager
async def connect(port: int) -> AsyncIterator[Connection]:
    reader, writer = await asyncio.open_connection(HOST, port)
    with closing(writer):
        yield Connection(reader, writer)


async def repeat(
    node: Node, count: int, clients: int, job: Callable[[Connection, int], Awaitable[None]]
) -> None:
    """Shares the numbers below `count` among several HTTP clients."""

    async def work(first: int) -> None:
        async with connect(node.http_port) as client:
            for number in range(first, count, clients):
                await job(client, number)

    await asyncio.gather(*map(work, range(clients)))


@asynccontextmanager
async def streams(nodes: list[Node], query: str, messages: int) -> AsyncIterator[None]:
    """Opens an event stream at each node. The block ends when all streams have the messages."""
    async with AsyncExitStack() as stack, asyncio.TaskGroup() as tasks:
        for node in nodes:
            client = await stack.enter_async_context(connect(node.http_port))
            await client.request("GET", f"/v1/events?{query}")
            tasks.create_task(client.receive(messages))
        yield


async def publish_messages(nodes: list[Node], scale: int) -> None:
    async def small(client: Connection, number: int) -> None:
        key = "" if number % 8 else f"idempotency-key: {secrets.token_hex(16)}\r\n"
        path = f"/v1/topics/orders.{number // 10 % 50}/messages"
        await client.request("POST", path, payload(number), key)

    async def large(client: Connection, number: int) -> None:
        await client.request("POST", "/v1/topics/large/messages", payload(number, 10_000))

    async def batch(client: Connection, _: int) -> None:
        await client.request("POST", "/v1/topics/log/batch", b"\n".join(map(payload, range(500))))

    for node in nodes:
        async with streams(nodes, "topic=orders.*", 300 * scale):
            await repeat(node, 300 * scale, 1, small)
    async with streams(nodes * 20, "topic=orders.*", 50 * scale):
        await repeat(nodes[0], 50 * scale, 4, small)
    await repeat(nodes[0], 2_000 * scale, 100, small)
    await repeat(nodes[1], 300 * scale, 16, large)
    await repeat(nodes[2], 3 * scale, 1, batch)


async def change_keys(nodes: list[Node], scale: int) -> None:
    async def change(client: Connection, number: int) -> None:
        path = f"/v1/topics/flags/keys/key-{number % (200 * scale)}"
        query = ["", "?lifetime=1h", "?reach=2&timeout=30s"][number % 3]
        await client.request("PUT", path + query, payload(number))
        await client.request("GET", path)
        if number % 10 == 0:
            await client.request("DELETE", path)
        if number % 100 == 0:
            for page in "topics/flags/keys", "topics/log/messages", "topics":
                await client.request("GET", f"/v1/{page}")

    async def add(client: Connection, number: int) -> None:
        await client.request("PUT", f"/v1/topics/flags/keys/new-{number}", payload(number))

    async with streams(nodes, "topic=flags&from=latest", 200 * scale):
        await repeat(nodes[0], 500 * scale, 8, change)
        # A slow watcher may see only the final values, so new keys make up for the removed ones.
        await repeat(nodes[0], 20 * scale, 8, add)


async def use_backplane(subscribers: list[Node], node: Node, count: int, depth: int) -> None:
    channel = b"socket.io#/#%d#" % depth
    async with AsyncExitStack() as stack, asyncio.TaskGroup() as tasks:

        async def log_in(node: Node) -> Connection:
            client = await stack.enter_async_context(connect(node.redis_port))
            await client.pipeline(command(b"AUTH", TOKEN.encode()))
            return client

        for number, subscriber in enumerate(subscribers):
            client = await log_in(subscriber)
            words = (b"PSUBSCRIBE", channel + b"*") if number % 2 else (b"SUBSCRIBE", channel)
            await client.pipeline(command(*words))
            tasks.create_task(client.receive(count * depth))
        client = await log_in(node)
        for _ in range(count):
            await client.pipeline(*(command(b"PUBLISH", channel, payload(n)) for n in range(depth)))


async def recover(nodes: list[Node], scale: int) -> None:
    """One node loads its folder again, and a new node replaces another and fetches the history."""
    seed, restarted, replaced = nodes
    await restarted.stop()
    await replaced.stop()
    replaced.name = "new"
    for node in restarted, replaced:
        await node.start(seed)
        async with streams([node], "topic=log&from=start", 1_500 * scale):
            pass


async def start_views(nodes: list[Node], scale: int) -> None:
    """Each view begins with all values. A restarted node reads those from its disk."""
    for options in "", "&prefix=key-&renewals=false":
        async with streams(nodes * 4, f"topic=flags&from=latest{options}", 180 * scale):
            pass


def free_ports(stack: AsyncExitStack) -> list[int]:
    kinds = socket.SOCK_DGRAM, socket.SOCK_STREAM, socket.SOCK_STREAM
    sockets = [stack.enter_context(socket.socket(type=kind)) for kind in kinds]
    for it in sockets:
        it.bind((HOST, 0))
    return [it.getsockname()[1] for it in sockets]


async def train(program: Path, folder: Path, scale: int) -> None:
    (folder / "secret").write_text(secrets.token_hex(32))
    (folder / "token").write_text(TOKEN)
    async with AsyncExitStack() as held:
        nodes = [Node(program, folder, f"n{number}", free_ports(held)) for number in range(NODES)]
    async with AsyncExitStack() as running, asyncio.timeout(TIMEOUT_S):
        for node in nodes:
            running.push_async_callback(node.stop)
            await node.start(nodes[0])
        async with connect(nodes[0].http_port) as client:
            await client.request("POST", f"/v1/topics/hello/messages?reach={NODES}&timeout=30s")
        # The messages of the backplane come first, so that they expire during the other work.
        await use_backplane(nodes, nodes[0], count=400 * scale, depth=1)
        await use_backplane(nodes * 20, nodes[1], count=10 * scale, depth=10)
        await use_backplane([], nodes[2], count=30 * scale, depth=200)
        await publish_messages(nodes, scale)
        await change_keys(nodes, scale)
        await recover(nodes, scale)
        await start_views(nodes, scale)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("gossiperd", type=Path)
    parser.add_argument("--scale", type=int, default=20, help="the amount of work (default: 20)")
    args = parser.parse_args()
    with tempfile.TemporaryDirectory() as temporary:
        asyncio.run(train(args.gossiperd.resolve(), Path(temporary), args.scale))
