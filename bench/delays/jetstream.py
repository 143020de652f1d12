"""Three servers of NATS, with key-value buckets of three replicas.

The servers have their default timeouts, and use TLS among themselves, as gossiperd encrypts its
traffic. Where NATS leaves a placement or a retry to chance or to its client, it gets a good one:

- Each watcher's consumer runs on the watcher's own server. NATS would choose any replica, which
  can cost another hop, and a failure of that replica would stall the watch.
- The bulk data has a bucket of its own, whose leader is the node that writes it. So each value
  crosses the network twice instead of three times. Both buckets belong to one account.
- A writer repeats a flag after half a second without an answer, and doesn't back off.
"""

import asyncio
import itertools
import json
import subprocess
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any

from cluster import BULK, BULK_WRITER, FLAGS, LEADER, PATIENCE, Cluster, RefusedError, retry
from network import NODES, Connection, address

CLIENT_PORT, ROUTE_PORT = 4222, 6222
LEADERS = {FLAGS: LEADER, BULK: BULK_WRITER}
# The seconds that a writer waits for an answer. Repeating bulk data would only fill the link.
WRITE_TIMEOUTS = {FLAGS: 0.5, BULK: PATIENCE}
API_TIMEOUT = 2


class Client:
    """Just enough of the client protocol for requests and subscriptions."""

    def __init__(self, connection: Connection, inbox: str) -> None:
        self.reader, self.writer = connection
        self.inbox, self.numbers = inbox, itertools.count()
        self.handlers: list[Callable[[str, bytes], None]] = []
        """A subscription's id is its index here."""
        self.answers: dict[str, asyncio.Future[bytes]] = {}
        self.writer.write(b'CONNECT {"verbose":false,"headers":true,"no_responders":true}\r\n')
        self.subscribe(f"{inbox}.*", self.take_answer)

    def subscribe(self, subject: str, handler: Callable[[str, bytes], None]) -> None:
        self.writer.write(f"SUB {subject} {len(self.handlers)}\r\n".encode())
        self.handlers.append(handler)

    def take_answer(self, subject: str, body: bytes) -> None:
        if (answer := self.answers.pop(subject, None)) and not answer.done():
            answer.set_result(body)

    async def read(self) -> None:
        """Returns when the server has closed the connection."""
        with suppress(ConnectionResetError):
            async for line in self.reader:
                kind, *words = line.decode().split()
                if kind == "PING":
                    self.writer.write(b"PONG\r\n")
                elif kind in ("MSG", "HMSG"):
                    body = await self.reader.readexactly(int(words[-1]) + 2)
                    self.handlers[int(words[1])](words[0], body)

    async def request(self, subject: str, body: bytes, timeout: float) -> Any:
        inbox = f"{self.inbox}.{next(self.numbers)}"
        self.answers[inbox] = asyncio.get_running_loop().create_future()
        self.writer.write(f"PUB {subject} {inbox} {len(body)}\r\n".encode() + body + b"\r\n")
        # In Python 3.11, `wait_for` drops a cancellation that comes together with the answer, so a
        # loop of retries could outlive its trial.
        async with asyncio.timeout(timeout):
            answer = await self.answers[inbox]
        # An answer with a status line says that nobody serves the subject.
        if answer.startswith(b"NATS/") or "error" in (fields := json.loads(answer)):
            raise RefusedError(answer)
        return fields

    async def api(self, subject: str, **fields: object) -> Any:
        body = json.dumps(fields).encode() if fields else b""
        return await self.request(f"$JS.API.{subject}", body, API_TIMEOUT)


class JetStream(Cluster):
    async def begin(self) -> None:
        self.clients: dict[int, Client] = {}
        self.create_certificate()
        for node in NODES:
            (self.folder / f"n{node}.conf").write_text(self.settings(node))
            self.start(node, f"-c n{node}.conf")
        for node in NODES:
            await retry(partial(self.connect, node))
        await asyncio.gather(*map(self.prepare, LEADERS))

    async def put(self, node: int, topic: str, key: str, value: bytes) -> None:
        await self.clients[node].request(f"$KV.{topic}.{key}", value, WRITE_TIMEOUTS[topic])

    def create_certificate(self) -> None:
        names = ",".join(f"IP:{address(node)}" for node in NODES)
        command = "openssl req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256"
        command += f" -subj /CN=bench -addext subjectAltName={names} -keyout key.pem -out cert.pem"
        subprocess.run(command.split(), cwd=self.folder, check=True, capture_output=True)

    def settings(self, node: int) -> str:
        cluster = {
            "name": "bench",
            "listen": f"{address(node)}:{ROUTE_PORT}",
            "routes": [f"nats://{address(peer)}:{ROUTE_PORT}" for peer in NODES if peer != node],
            "tls": {"cert_file": "cert.pem", "key_file": "key.pem", "ca_file": "cert.pem"},
        }
        server = {"server_name": f"n{node}", "listen": f"127.0.0.1:{CLIENT_PORT}"}
        storage = {"store_dir": f"n{node}"}
        return json.dumps({**server, "jetstream": storage, "cluster": cluster}, indent=2)

    async def connect(self, node: int) -> None:
        async def read() -> None:
            await self.clients[node].read()
            if self.processes[node].returncode is None:
                raise ConnectionError(f"n{node} has closed its client's connection")

        self.clients[node] = Client(await self.network.connect(node, CLIENT_PORT), f"inbox{node}")
        self.spawn(read())

    async def prepare(self, topic: str) -> None:
        await retry(partial(self.create_bucket, topic))
        await retry(partial(self.move_leader, topic))
        await asyncio.gather(*(retry(partial(self.watch, node, topic)) for node in NODES))

    async def create_bucket(self, topic: str) -> None:
        await self.clients[LEADER].api(
            f"STREAM.CREATE.KV_{topic}",
            name=f"KV_{topic}",
            subjects=[f"$KV.{topic}.>"],
            num_replicas=len(NODES),
            storage="file",
            max_msgs_per_subject=1,
            discard="new",
            allow_direct=True,
        )

    async def move_leader(self, topic: str) -> None:
        client, wanted = self.clients[LEADER], f"n{LEADERS[topic]}"
        while (await client.api(f"STREAM.INFO.KV_{topic}"))["cluster"].get("leader") != wanted:
            await client.api(f"STREAM.LEADER.STEPDOWN.KV_{topic}", placement={"preferred": wanted})
            await asyncio.sleep(1)

    async def watch(self, node: int, topic: str) -> None:
        """Opens a consumer as the client libraries do for a watch, and keeps it if it is local."""

        def take_change(subject: str, _: bytes) -> None:
            self.record(node, subject.removeprefix(f"$KV.{topic}."))

        client, name = self.clients[node], f"watch{next(self.numbers)}"
        config = {
            "name": name,
            "deliver_subject": name,
            "deliver_policy": "last_per_subject",
            "filter_subject": f"$KV.{topic}.>",
            "ack_policy": "none",
            "num_replicas": 1,
            "mem_storage": True,
            "inactive_threshold": 300 * 10**9,
        }
        consumer = f"KV_{topic}.{name}"
        info = await client.api(
            f"CONSUMER.CREATE.{consumer}", stream_name=f"KV_{topic}", config=config
        )
        if info["cluster"].get("leader") != f"n{node}":
            await client.api(f"CONSUMER.DELETE.{consumer}")
            raise RefusedError("the consumer is on another server")
        client.subscribe(name, take_change)
