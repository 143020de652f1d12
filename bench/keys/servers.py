"""The servers as processes on the loopback interface, and what they cost."""

import itertools
import os
import re
import shutil
import socket
import subprocess
import tempfile
import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, closing, suppress
from pathlib import Path
from typing import ClassVar, TypeVar

from links import MARK, PATIENCE, Grpc, Http, HttpTopics, Link, Nats, RefusedError

T = TypeVar("T")
L = TypeVar("L", bound=Link)

# The system doesn't hand out these ports, so they stay free while a server restarts.
PORTS = itertools.cycle(range(27_000, 28_000))


def free_port() -> int:
    for port in itertools.islice(PORTS, 1000):
        tcp, udp = socket.socket(), socket.socket(type=socket.SOCK_DGRAM)
        with suppress(OSError), tcp, udp:
            tcp.bind(("127.0.0.1", port))
            udp.bind(("127.0.0.1", port))
            return port
    raise OSError("no port from 27000 to 27999 is free")


def batches(items: Iterable[T], size: int) -> Iterator[list[T]]:
    rest = iter(items)
    while batch := list(itertools.islice(rest, size)):
        yield batch


def drive(
    links: list[L], request: Callable[[L, T], None], items: Iterable[T], depth: int = 1
) -> None:
    """Makes a request for each item, with `depth` of them in flight on each link."""
    for batch in batches(items, len(links) * depth):
        turns = list(zip(itertools.cycle(links), batch))
        for link, item in turns:
            request(link, item)
        for link in links:
            link.flush()
        for link, _ in turns:
            link.reply()


class Cluster(ExitStack, ABC):
    """Servers of one kind. It ends them, and removes their data, at the end of its `with`."""

    name: ClassVar[str]
    link_type: ClassVar[type[Link]]

    def __init__(self, program: str, size: int = 1) -> None:
        super().__init__()
        self.program, self.size = program, size
        self.ports: list[tuple[int, int]] = []
        """For clients and for peers."""
        self.processes: dict[int, subprocess.Popen[bytes]] = {}

    def begin(self) -> None:
        self.folder = Path(self.enter_context(tempfile.TemporaryDirectory(prefix="bench-")))
        self.ports = [(free_port(), free_port()) for _ in range(self.size)]
        for node in range(self.size):
            self.start(node)
        self.retry(self.prepare)
        for node in range(self.size):
            self.wait_for(b"first", node)

    @abstractmethod
    def flags(self, node: int) -> str: ...

    def prepare(self, link: Link) -> bool:
        link.put(b"first")
        return bool(link.answer())

    def start(self, node: int) -> None:
        # Before Go 1.16, memory that a program has freed still counts as resident without this.
        environment = os.environ | {"GODEBUG": "madvdontneed=1"}
        command = [self.program, *self.flags(node).split()]
        with open(self.folder / f"{node}.log", "ab") as log:
            process = subprocess.Popen(
                command, cwd=self.folder, env=environment, stdout=log, stderr=log
            )
        self.processes[node] = process
        self.callback(process.wait)
        self.callback(process.kill)

    def restart(self) -> None:
        self.processes[0].terminate()
        self.processes[0].wait()
        self.start(0)

    def link(self, node: int = 0) -> Link:
        return self.link_type(self.ports[node][0])

    def links(self, stack: ExitStack, count: int) -> list[Link]:
        """The stack closes them."""
        links = [self.link() for _ in range(count)]
        for link in links:
            stack.enter_context(link.socket)
        return links

    def retry(self, attempt: Callable[[Link], bool], node: int = 0) -> None:
        end = time.monotonic() + PATIENCE
        while time.monotonic() < end and self.processes[node].poll() is None:
            with suppress(OSError, RefusedError), closing((link := self.link(node)).socket):
                if attempt(link):
                    return
            time.sleep(0.1)
        log = (self.folder / f"{node}.log").read_text(errors="replace")[-2000:]
        raise TimeoutError(f"{self.program} doesn't answer. It has logged:\n{log}")

    def wait_for(self, key: bytes, node: int = 0) -> None:
        def has_value(link: Link) -> bool:
            link.get(key)
            return MARK in link.answer()

        self.retry(has_value, node)

    def load(self, keys: Iterable[bytes]) -> None:
        """Sets many keys in the fastest way."""
        with ExitStack() as stack:
            drive(self.links(stack, 4), self.link_type.put, keys, depth=250)

    def warm(self) -> None:
        """Reads the servers' files. The kernel may have dropped them while other servers loaded."""
        for path in self.folder.rglob("*"):
            with suppress(OSError), path.open("rb") as file:
                while file.read(1 << 20):
                    pass

    def cpu(self) -> float:
        """The CPU seconds of all servers since their starts."""
        # This is the clock that `clock_getcpuclockid` returns on Linux.
        return sum(time.clock_gettime(~it.pid << 3 | 2) for it in self.processes.values())

    def memory(self, kind: str = "RssAnon", node: int = 0) -> int:
        """In bytes. `RssAnon` leaves out the program and mapped files."""
        status = Path(f"/proc/{self.processes[node].pid}/status").read_text()
        return int(re.findall(rf"{kind}:\s+(\d+)", status)[0]) * 1024


class Gossiperd(Cluster):
    name = "gossiperd"
    link_type: ClassVar[type[Link]] = Http

    def flags(self, node: int) -> str:
        if not (self.folder / "secret").exists():
            subprocess.run([self.program, "secret", self.folder / "secret"], check=True)
        client, peer = (f"127.0.0.1:{port}" for port in self.ports[node])
        flags = f"serve --name n{node} --secret-file secret --data n{node} --http {client}"
        flags += f" --listen {peer} --advertise {peer} --http-memory 1000000000"
        return flags + (f" --join n0@127.0.0.1:{self.ports[0][1]}" if node else "")

    def load(self, keys: Iterable[bytes]) -> None:
        # The requests of one connection run one after another, so they share no sync.
        with ExitStack() as stack:
            drive(self.links(stack, 250), self.link_type.put, keys, depth=8)

    def join(self, key: bytes) -> int:
        """Starts a new node, and returns its number once it has caught up."""

        def has_caught_up(link: Link) -> bool:
            assert isinstance(link, Http)
            link.request(b"GET /v1/caught-up")
            return bool(link.answer())

        node = len(self.ports)
        self.ports.append((free_port(), free_port()))
        self.start(node)
        self.wait_for(key, node)
        self.retry(has_caught_up, node)
        return node


class GossiperdWithTopics(Gossiperd):
    link_type = HttpTopics

    def prepare(self, link: Link) -> bool:
        assert isinstance(link, Http)
        Http.put(link, b"first")
        return bool(link.answer())


class Etcd(Cluster):
    name = "etcd"
    link_type = Grpc

    def flags(self, node: int) -> str:
        client, peer = (f"http://127.0.0.1:{port}" for port in self.ports[node])
        members = ",".join(f"n{at}=http://127.0.0.1:{it[1]}" for at, it in enumerate(self.ports))
        return (
            f"--name n{node} --data-dir n{node} --initial-cluster {members}"
            f" --listen-client-urls {client} --advertise-client-urls {client}"
            f" --listen-peer-urls {peer} --initial-advertise-peer-urls {peer}"
            # This is the default from version 3.6 on. Earlier ones keep ten times as much log.
            " --snapshot-count 10000"
        )

    def load(self, keys: Iterable[bytes]) -> None:
        link = Grpc(self.ports[0][0])
        with link.socket:
            drive([link], Grpc.put_all, batches(keys, 10), depth=64)


class NatsServer(Cluster):
    """Always one server. Its watchers resume at that server."""

    name = "NATS"
    link_type = Nats
    # A watcher that waits for its turn must not count as a slow consumer.
    settings = 'max_pending: 1GB\nwrite_deadline: "300s"\nping_max: 100'

    def __init__(self, program: str, size: int = 1) -> None:
        super().__init__(program)

    def flags(self, node: int) -> str:
        (self.folder / "conf").write_text(self.settings)
        return f"-c conf -a 127.0.0.1 -p {self.ports[node][0]} -js -sd n{node}"

    def prepare(self, link: Link) -> bool:
        assert isinstance(link, Nats)
        link.create_bucket()
        return super().prepare(link)


class SyncingNatsServer(NatsServer):
    """Syncs each put separately. This needs NATS 2.10 or later."""

    name = "syncing NATS"
    settings = NatsServer.settings + "\njetstream { sync_interval: always }"


def find(program: str) -> str:
    """The servers run in their own folders, so they need absolute paths."""
    path = shutil.which(program)
    if not path:
        raise SystemExit(f"can't find {program}: install it, or name its path (see --help)")
    return os.path.abspath(path)
