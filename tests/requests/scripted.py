"""A proxy in front of a real node that fails as `clients/request-cases.txt` describes."""

import itertools
import json
import re
import socket
import threading
from contextlib import suppress
from socketserver import StreamRequestHandler, ThreadingTCPServer

# How many timeouts a slow request or answer takes, and in how many steps.
SLOW_TIMEOUTS, SLOW_STEPS = 2.5, 20


def response(status, kind, body, *headers):
    lines = [f"HTTP/1.1 {status} Scripted", f"Content-Type: {kind}", f"Content-Length: {len(body)}"]
    return "\r\n".join([*lines, *headers, "Connection: close", "", body]).encode()


class Scripted(ThreadingTCPServer):
    """Fails the requests that `is_target` selects by their first line: all, or only `once`.

    After that once, the selected requests get the failure `then`.
    """

    daemon_threads = True
    block_on_close = False
    request_queue_size = 64

    def __init__(self, node, is_target, failure="", timeout=0.0, once=False, then=""):
        super().__init__(("127.0.0.1", 0), Handler, bind_and_activate=False)
        self.node, self.is_target, self.once = node, is_target, once
        self.is_always = failure.startswith("always ")
        self.failure = failure.removeprefix("always ")
        self.step = timeout * SLOW_TIMEOUTS / SLOW_STEPS
        self.then = then
        self.sends = 0
        self.heads = []
        """The head of each selected request."""
        self.is_frozen = False
        self.ended = threading.Event()
        self.server_bind()
        self.url = f"http://127.0.0.1:{self.server_address[1]}"
        if self.failure != "closed":
            self.server_activate()
            threading.Thread(target=self._accept, daemon=True).start()

    def _accept(self):
        with suppress(OSError):
            while True:
                self.process_request(*self.get_request())

    def __exit__(self, *_):
        self.ended.set()
        with suppress(OSError):
            self.socket.shutdown(socket.SHUT_RDWR)
        self.server_close()


class Handler(StreamRequestHandler):
    def handle(self):
        with suppress(OSError):
            if head := list(itertools.takewhile(bytes.strip, self.rfile)):
                self.serve(head)

    def serve(self, head):
        server = self.server
        lengths = (it for it in head if it.lower().startswith(b"content-length:"))
        size = sum(int(it.split(b":")[1]) for it in lengths)
        is_target = server.is_target(head[0].decode())
        server.sends += is_target
        fails = server.is_always or (is_target and not (server.once and server.sends > 1))
        failure = server.failure if fails else server.then if is_target else ""
        if is_target:
            server.heads.append(b"".join(head).decode())
        if b" /login " in head[0]:
            failure = "page 200"
        server.is_frozen |= failure in ("silent", "freezes")
        if server.is_frozen:
            server.ended.wait()
            return
        body = self.read_slowly(size) if failure == "uploads slowly" else self.rfile.read(size)
        head = [it for it in head if not it.lower().startswith(b"connection:")]
        self.request_bytes = b"".join(head) + b"Connection: close\r\n\r\n" + body
        self.answer(failure, is_head=head[0].startswith(b"HEAD"))

    def answer(self, failure, is_head):
        server, write = self.server, self.wfile.write
        match failure.split():
            case [] | ["uploads", "slowly"]:
                with self.forward() as upstream:
                    while data := upstream.recv(1 << 16):
                        write(data)
            case ["drops"]:
                pass
            case ["loses"]:
                self.ask()
            case ["breaks" | "stalls"]:
                head, body = self.ask()
                write(head + body[: len(body) // 2] if body else head[:20])
                if failure == "stalls":
                    server.ended.wait()
            case ["cuts"]:
                head, body = self.ask()
                write(re.sub(rb"(?i)content-length: \d+\r\n", b"", head) + body[: len(body) // 2])
            case ["trickles"]:
                head, body = self.ask()
                write(head)
                for step in range(SLOW_STEPS):
                    server.ended.wait(server.step)
                    start, end = (len(body) * it // SLOW_STEPS for it in (step, step + 1))
                    write(body[start:end])
            case ["works", "slowly"]:
                server.ended.wait(server.step * SLOW_STEPS)
                write(b"".join(self.ask()))
            case ["hangs"]:
                server.ended.wait()
            case ["page", status]:
                if int(status) >= 500:
                    self.ask()
                location = ["Location: /login"] if status == "302" else []
                write(response(status, "text/html", "" if is_head else "<html/>", *location))
            case ["json"]:
                write(response(200, "application/json", '{"maintenance":true}'))
            case ["node", status]:
                body = json.dumps({"error": "the script says no"})
                marks = ["Gossiper-Features: conditions, prefix", "Gossiper-Status: caught_up"]
                write(response(status, "application/json", body, *marks))
            case _:
                raise ValueError(f"no such failure: {failure}")

    def read_slowly(self, size):
        body = b""
        while len(body) < size and not self.server.ended.wait(self.server.step):
            body += self.rfile.read(min(size // SLOW_STEPS + 1, size - len(body)))
        return body

    def forward(self):
        host, port = self.server.node.address.split(":")
        upstream = socket.create_connection((host, int(port)))
        upstream.sendall(self.request_bytes)
        return upstream

    def ask(self):
        """Returns the head and the body of the node's answer. Of a stream, it returns no body."""
        with self.forward() as upstream, upstream.makefile("rb") as answer:
            head = b"".join(itertools.takewhile(bytes.strip, answer)) + b"\r\n"
            return head, b"" if b"text/event-stream" in head else answer.read()
