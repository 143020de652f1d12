"""An emulated network: a namespace for each node, and a switch between their TUN devices.

The switch delays, drops, and shapes packets in this process, so the kernel needs no `netem`.
"""

import asyncio
import ctypes
import fcntl
import os
import random
import socket
import struct
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager

NODES = range(3)
# The seconds that a packet takes between any two nodes, in each direction.
ONE_WAY = 0.040
# A link with a limited rate drops a packet that would wait longer than this many seconds.
QUEUE = 0.100
# A packet counts as late if the switch delivers it this many seconds after it was due.
TOLERANCE = 0.005

CLONE_NEWNET, TUNSETIFF, TUN_WITHOUT_HEADER = 0x40000000, 0x400454CA, 0x1001
LIBC = ctypes.CDLL(None, use_errno=True)

Connection = tuple[asyncio.StreamReader, asyncio.StreamWriter]


def address(node: int) -> str:
    return f"10.88.0.{node + 1}"


def check(result: int) -> None:
    if result:
        raise OSError(ctypes.get_errno(), "can't change the network namespace")


def open_namespace() -> int:
    return os.open("/proc/self/ns/net", os.O_RDONLY)


def open_device(node: int) -> int:
    """Gives the current namespace its only way out."""
    device = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
    fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", b"wan", TUN_WITHOUT_HEADER))
    commands = (
        "link set lo up",
        "link set wan up mtu 1500 txqueuelen 10000",
        f"address add {address(node)}/32 dev wan",
        # CUBIC is the default of Linux. Naming it keeps the machine's setting out of the figures.
        "route add 10.88.0.0/24 dev wan congctl cubic",
    )
    subprocess.run(["ip", "-batch", "-"], input="\n".join(commands), text=True, check=True)
    return device


class Queue:
    """One direction of a node's link."""

    def __init__(self) -> None:
        self.free_at = 0.0

    def admit(self, arrival: float, duration: float) -> float | None:
        """Returns when the packet has passed, or nothing if the queue is full."""
        if self.free_at - arrival > QUEUE:
            return None
        self.free_at = max(self.free_at, arrival) + duration
        return self.free_at


class Network:
    """Packets flow while the event loop runs. A case may change the settings at any time."""

    def __init__(self) -> None:
        self.loss = 0.0
        """The share of packets that are dropped at random, in each direction."""
        self.rate = float("inf")
        """The bytes per second that each node can send, and can also receive."""
        self.isolated: int | None = None
        """All packets from and to this node are dropped."""
        self.delivered = self.late = 0
        self.loop = asyncio.get_running_loop()
        self.uplinks, self.downlinks = [Queue() for _ in NODES], [Queue() for _ in NODES]
        self.nodes = {socket.inet_aton(address(node)): node for node in NODES}
        self.home = open_namespace()
        self.namespaces: list[int] = []
        self.devices: list[int] = []
        for node in NODES:
            check(LIBC.unshare(CLONE_NEWNET))
            self.namespaces.append(open_namespace())
            self.devices.append(open_device(node))
            self.loop.add_reader(self.devices[node], self.take, node)
        check(LIBC.setns(self.home, CLONE_NEWNET))

    @contextmanager
    def inside(self, node: int) -> Iterator[None]:
        """New sockets and processes belong to this node. The block must not `await`."""
        check(LIBC.setns(self.namespaces[node], CLONE_NEWNET))
        try:
            yield
        finally:
            check(LIBC.setns(self.home, CLONE_NEWNET))

    async def connect(self, node: int, port: int) -> Connection:
        """A client runs on its node's machine, so its connection has no delay."""
        with self.inside(node):
            client = socket.create_connection(("127.0.0.1", port))
        client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return await asyncio.open_connection(sock=client, limit=4 << 20)

    def take(self, source: int) -> None:
        while True:
            try:
                packet = os.read(self.devices[source], 2048)
            except BlockingIOError:
                return
            is_ipv4 = packet[0] >> 4 == 4
            if is_ipv4 and (target := self.nodes.get(packet[16:20])) is not None:
                self.send(source, target, packet)

    def send(self, source: int, target: int, packet: bytes) -> None:
        sent = self.uplinks[source].admit(self.loop.time(), len(packet) / self.rate)
        is_lost = self.isolated in (source, target) or random.random() < self.loss
        if sent is not None and not is_lost:
            self.loop.call_at(sent + ONE_WAY, self.arrive, sent + ONE_WAY, target, packet)

    def arrive(self, due: float, target: int, packet: bytes) -> None:
        if (passed := self.downlinks[target].admit(due, len(packet) / self.rate)) is not None:
            self.loop.call_at(passed, self.deliver, passed, target, packet)

    def deliver(self, due: float, target: int, packet: bytes) -> None:
        self.delivered += 1
        self.late += self.loop.time() - due > TOLERANCE
        os.write(self.devices[target], packet)
