"""Three daemons with their default settings, and without zones."""

import asyncio
import json
import re
import subprocess
from contextlib import closing
from functools import partial

from cluster import BULK, FLAGS, LEADER, Cluster, RefusedError, retry
from network import NODES, Connection, address

HTTP_PORT, PEER_PORT = 8080, 7000


class Gossiperd(Cluster):
    async def begin(self) -> None:
        subprocess.run([self.program, "secret", "secret"], cwd=self.folder, check=True)
        # The oldest node becomes the hub, so the nodes start one after another.
        for node in sorted(NODES, key=lambda node: node != LEADER):
            peer = f"{address(node)}:{PEER_PORT}"
            flags = f"serve --name n{node} --secret-file secret --data n{node}"
            flags += f" --http 127.0.0.1:{HTTP_PORT} --listen {peer} --advertise {peer}"
            self.start(node, f"{flags} --join {address(LEADER)}:{PEER_PORT}")
            await retry(partial(self.call, node, "GET /v1/members"))
        for node in NODES:
            await retry(partial(self.check_ready, node))
            for topic in FLAGS, BULK:
                await self.watch(node, topic)
        oldest = json.loads(await self.call(LEADER, "GET /v1/cluster"))["members"][0]["name"]
        if oldest != f"n{LEADER}":
            raise RuntimeError(f"the hub is {oldest}, but the cases expect n{LEADER}")

    async def put(self, node: int, topic: str, key: str, value: bytes) -> None:
        await self.call(node, f"PUT /v1/topics/{topic}/keys/{key}", value)

    async def request(self, node: int, line: str, body: bytes = b"") -> Connection:
        """Reads the answer's head. With HTTP/1.0, the rest of the connection is the body."""
        reader, writer = await self.network.connect(node, HTTP_PORT)
        head = f"{line} HTTP/1.0\r\nHost: localhost\r\nContent-Length: {len(body)}\r\n\r\n"
        writer.write(head.encode() + body)
        answer = await reader.readuntil(b"\r\n\r\n")
        if not answer.split()[1].startswith(b"2"):
            writer.close()
            raise RefusedError(answer)
        return reader, writer

    async def call(self, node: int, line: str, body: bytes = b"") -> bytes:
        reader, writer = await self.request(node, line, body)
        with closing(writer):
            return await reader.read()

    async def check_ready(self, node: int) -> None:
        await self.call(node, "GET /readyz")
        members = json.loads(await self.call(node, "GET /v1/members"))["members"]
        if sum(member["connected"] for member in members) < len(NODES):
            raise RefusedError("the node isn't connected to all members yet")

    async def watch(self, node: int, topic: str) -> None:
        async def follow(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            with closing(writer):
                async for line in reader:
                    if key := re.search(rb'"key":"(\w+)"', line):
                        self.record(node, key[1].decode())
            if self.processes[node].returncode is None:
                raise ConnectionError(f"n{node} has ended a watch")

        self.spawn(follow(*await self.request(node, f"GET /v1/events?topic={topic}&from=latest")))
