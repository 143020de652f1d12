"""Just enough of each server's own protocol, so that the client's CPU time stays small."""

import itertools
import json
import random
import re
import socket
import struct
from abc import ABC, abstractmethod

# Every value begins with this mark, so a watcher counts values without parsing them.
MARK = b"VALUE!"
VALUE = MARK + random.Random(1).randbytes(47).hex().encode()
# Every key that a benchmark watches begins with this.
ALL = b"tenant-"
# A server that is silent for this many seconds has failed.
PATIENCE = 300


class RefusedError(Exception):
    """A server has answered with an error."""


class Link(ABC):
    """A connection. Requests are queued, `flush` sends them, and `reply` reads one answer."""

    def __init__(self, port: int) -> None:
        self.socket = socket.create_connection(("127.0.0.1", port), PATIENCE)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.out: list[bytes] = []
        self.buffer = bytearray()
        self.tail = b""
        self.received = 0
        """How many bytes the server has sent."""
        self.values = 0
        """How many values its watch has got."""
        self.is_watching = False
        self.heartbeat: int | None = None
        """The seconds between a watch's heartbeats, instead of the client library's choice."""

    @abstractmethod
    def put(self, key: bytes) -> None: ...

    @abstractmethod
    def get(self, key: bytes) -> None: ...

    @abstractmethod
    def reply(self) -> bytes: ...

    @abstractmethod
    def watch(self, prefix: bytes, position: bytes | None = None) -> None:
        """Asks for the values and their changes, or only for the changes after a position."""

    @abstractmethod
    def position(self, writer: "Link") -> bytes:
        """Where this watch can resume. It has got all changes of the writer."""

    def hold(self, key: bytes, number: int) -> None:
        """Sets a key that needs renewals. Unlike the other requests, this one waits."""
        self.renew(key, number)
        self.answer()

    def renew(self, key: bytes, number: int) -> None:
        self.put(key)

    def answer(self) -> bytes:
        self.flush()
        return self.reply()

    def flush(self) -> None:
        if self.out:
            self.socket.sendall(b"".join(self.out))
            self.out = []

    def fill(self) -> None:
        data = self.socket.recv(1 << 17)
        if not data:
            raise ConnectionError("the server has closed the connection")
        self.received += len(data)
        self.buffer += data

    def take(self, count: int) -> bytes:
        while len(self.buffer) < count:
            self.fill()
        data = bytes(self.buffer[:count])
        del self.buffer[:count]
        return data

    def take_upto(self, end: bytes) -> bytes:
        while (at := self.buffer.find(end)) < 0:
            self.fill()
        return self.take(at + len(end))

    @abstractmethod
    def pump(self) -> None:
        """Reads what the watch has got. The socket must be readable."""

    def scan(self, sign: bytes) -> None:
        """Pumps a text protocol, in which `sign` says that the watch is open."""
        self.fill()
        data = self.take(len(self.buffer))
        self.is_watching = self.is_watching or sign in self.tail[-len(sign) :] + data
        self.values += (self.tail[1 - len(MARK) :] + data).count(MARK)
        self.tail = (self.tail + data[-2000:])[-2000:]


class Http(Link):
    """gossiperd. A watch has the parameters of the clients' `view(renewals=False)`."""

    def request(self, line: bytes, body: bytes = b"", headers: bytes = b"") -> None:
        head = b"%s HTTP/1.1\r\nHost: localhost\r\n%s" % (line, headers)
        self.out.append(b"%sContent-Length: %d\r\n\r\n%s" % (head, len(body), body))

    def reply(self) -> bytes:
        head = self.take_upto(b"\r\n\r\n")
        length = re.search(rb"content-length: (\d+)", head)
        body = self.take(int(length[1]) if length else 0)
        if head[9:10] != b"2":
            raise RefusedError(head[:12] + body)
        return body

    def put(self, key: bytes) -> None:
        self.request(b"PUT /v1/topics/t/keys/" + key, VALUE)

    def get(self, key: bytes) -> None:
        self.request(b"GET /v1/topics/t/keys/" + key)

    def renew(self, key: bytes, number: int) -> None:
        self.put(key + b"?lifetime=600s")

    def select(self, prefix: bytes) -> bytes:
        return b"topic=t&prefix=" + prefix

    def watch(self, prefix: bytes, position: bytes | None = None) -> None:
        line = b"GET /v1/events?from=latest&status=true&renewals=false"
        line += b"&heartbeat=%ds&%s" % (self.heartbeat or 1, self.select(prefix))
        if position:
            self.request(line + b"&resume=3s", headers=b"Last-Event-ID: %s\r\n" % position)
        else:
            self.request(line)

    def position(self, writer: Link) -> bytes:
        return bytes(re.findall(rb"id: (\S+)\n", self.tail)[-1])

    def pump(self) -> None:
        self.scan(b"event: live")


class HttpTopics(Http):
    """gossiperd with a topic for each prefix. A watch also follows a topic that all share."""

    def put(self, key: bytes) -> None:
        self.request(b"PUT /v1/topics/%s/keys/%s" % tuple(key.split(b".", 1)), VALUE)

    def select(self, prefix: bytes) -> bytes:
        return b"topic=shared&topic=" + prefix.rstrip(b".")


def varint(number: int) -> bytes:
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def field(tag: int, value: int | bytes) -> bytes:
    """A field of a protocol buffer."""
    if isinstance(value, int):
        return bytes([tag << 3]) + varint(value)
    return bytes([tag << 3 | 2]) + varint(len(value)) + value


class Grpc(Link):
    """etcd. Reads are serializable, so they stay local as gossiperd's do."""

    DATA, HEADERS, SETTINGS, PING, WINDOW_UPDATE = 0, 1, 4, 6, 8

    def __init__(self, port: int) -> None:
        super().__init__(port)
        self.streams = itertools.count(1, 2)
        self.parts: dict[int, bytearray] = {}
        self.answered: set[int] = set()
        self.renewals = self.watching = 0
        self.out.append(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
        # The windows are so large that they never need an update.
        self.frame(self.SETTINGS, 0, 0, struct.pack(">HI", 4, 2**31 - 1))
        self.frame(self.WINDOW_UPDATE, 0, 0, struct.pack(">I", 2**31 - 65536))

    def frame(self, kind: int, flags: int, stream: int, data: bytes) -> None:
        self.out.append(struct.pack(">IBI", len(data) << 8 | kind, flags, stream) + data)

    def open(self, method: bytes) -> int:
        stream, path = next(self.streams), b"/etcdserverpb." + method
        # In HPACK: POST, http, the path, an authority, and the content type.
        headers = b"\x83\x86\x04%c%s\x01\x01x\x0f\x10\x10application/grpc" % (len(path), path)
        self.frame(self.HEADERS, 4, stream, headers)
        return stream

    def send(self, stream: int, message: bytes, is_last: bool = False) -> None:
        self.frame(self.DATA, is_last, stream, struct.pack(">BI", 0, len(message)) + message)

    def call(self, method: bytes, message: bytes) -> None:
        self.send(self.open(method), message, is_last=True)

    def step(self) -> bytes | None:
        """Reads a frame, and returns the message that it completes."""
        head, flags, stream = struct.unpack(">IBI", self.take(9))
        kind, data = head & 255, self.take(head >> 8)
        if kind in (self.SETTINGS, self.PING) and not flags & 1:
            self.frame(kind, 1, 0, data if kind == self.PING else b"")
            self.flush()
        elif kind == self.HEADERS and flags & 1:
            if stream not in self.answered:
                raise RefusedError("etcd has ended a call without an answer")
            self.answered.remove(stream)
        elif kind == self.DATA:
            part = self.parts.setdefault(stream, bytearray())
            part += data
            if len(part) == 5 + int.from_bytes(part[1:5]):
                self.answered.add(stream)
                self.is_watching |= stream == self.watching
                return bytes(self.parts.pop(stream)[5:])
        return None

    def reply(self) -> bytes:
        while (message := self.step()) is None:
            pass
        return message

    def put(self, key: bytes) -> None:
        self.call(b"KV/Put", field(1, key) + field(2, VALUE))

    def put_all(self, keys: list[bytes]) -> None:
        puts = (field(2, field(2, field(1, key) + field(2, VALUE))) for key in keys)
        self.call(b"KV/Txn", b"".join(puts))

    def get(self, key: bytes) -> None:
        self.call(b"KV/Range", field(1, key) + field(7, 1))

    def hold(self, key: bytes, number: int) -> None:
        self.call(b"Lease/LeaseGrant", field(1, 600) + field(2, number + 1))
        self.answer()
        self.call(b"KV/Put", field(1, key) + field(2, VALUE) + field(3, number + 1))
        self.answer()

    def renew(self, key: bytes, number: int) -> None:
        self.renewals = self.renewals or self.open(b"Lease/LeaseKeepAlive")
        self.send(self.renewals, field(1, number + 1))

    def watch(self, prefix: bytes, position: bytes | None = None) -> None:
        span = field(1, prefix) + field(2, prefix + b"\xff")
        if not position:
            self.call(b"KV/Range", span + field(7, 1))
        self.watching = self.open(b"Watch/Watch")
        self.send(self.watching, field(1, span + field(3, int(position or 0))))

    def position(self, writer: Link) -> bytes:
        writer.get(b"none")
        # The answer's header has the tags and values of the cluster, the member, and the revision.
        revision = re.findall(rb"[\x80-\xff]*[\x00-\x7f]", writer.answer()[2:])[5]
        return b"%d" % (1 + sum((byte & 127) << 7 * at for at, byte in enumerate(revision)))

    def pump(self) -> None:
        self.fill()
        while self.buffer:
            self.values += (self.step() or b"").count(MARK)


class Nats(Link):
    """A key-value bucket of JetStream."""

    numbers = itertools.count()

    def __init__(self, port: int) -> None:
        super().__init__(port)
        self.inbox = b"in.%d" % next(self.numbers)
        self.out.append(b'CONNECT {"verbose":false,"headers":true,"no_responders":true}\r\n')
        self.out.append(b"SUB %s 1\r\n" % self.inbox)

    def request(self, subject: bytes, body: bytes = b"") -> None:
        self.out.append(b"PUB %s %s %d\r\n%s\r\n" % (subject, self.inbox, len(body), body))

    def reply(self) -> bytes:
        while not (line := self.take_upto(b"\r\n")).startswith((b"MSG", b"HMSG")):
            pass
        body = self.take(int(line.split()[-1]) + 2)
        if b'"error"' in body or body.startswith((b"NATS/1.0 4", b"NATS/1.0 5")):
            raise RefusedError(body)
        return body

    def create_bucket(self, **settings: int) -> None:
        bucket = {"name": "KV_t", "subjects": ["$KV.t.>"], "max_msgs_per_subject": 1}
        bucket |= {"allow_direct": True, "discard": "new", "storage": "file"}
        # Without a limit of its own, a stream of NATS 2.15 takes only 1,000 watchers.
        bucket["max_consumers"] = 1_000_000
        self.request(b"$JS.API.STREAM.CREATE.KV_t", json.dumps(bucket | settings).encode())
        self.answer()

    def put(self, key: bytes) -> None:
        self.request(b"$KV.t." + key, VALUE)

    def get(self, key: bytes) -> None:
        self.request(b"$JS.API.DIRECT.GET.KV_t.$KV.t." + key)

    def watch(self, prefix: bytes, position: bytes | None = None) -> None:
        target = f"watch.{next(self.numbers)}"
        self.out.append(f"SUB {target} 2\r\n".encode())
        config = {
            "deliver_subject": target,
            "deliver_policy": "by_start_sequence" if position else "last_per_subject",
            "opt_start_seq": int(position or 0),
            "filter_subject": "$KV.t.>" if prefix == ALL else f"$KV.t.{prefix.decode()}>",
            "ack_policy": "none",
            "mem_storage": True,
            "idle_heartbeat": (self.heartbeat or 5) * 10**9,
        }
        body = json.dumps({"stream_name": "KV_t", "config": config}).encode()
        self.request(b"$JS.API.CONSUMER.CREATE.KV_t", body)

    def position(self, writer: Link) -> bytes:
        assert isinstance(writer, Nats)
        writer.request(b"$JS.API.STREAM.INFO.KV_t")
        return b"%d" % (json.loads(writer.answer())["state"]["last_seq"] + 1)

    def pump(self) -> None:
        self.scan(b"consumer_create_response")
        # A refusal has the same type, and no values would follow it.
        if not self.values and (error := re.search(rb'"error":\{.*?\}', self.tail)):
            raise RefusedError(error[0])
