"""A proxy that speaks SOCKS 5 and HTTP's CONNECT."""

import base64
import itertools
import re
import socket
import threading
from contextlib import suppress
from socketserver import StreamRequestHandler, ThreadingTCPServer

import pytest
from cluster import Server

from gossiper._proxies import Proxy


class Tunnel(ThreadingTCPServer):
    """Leads to its node, whichever target a client names. Without a node, it hangs up."""

    daemon_threads = True

    def __init__(self, node: Server | None) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.node, self.address = node, f"127.0.0.1:{self.server_address[1]}"
        self.visits: list[tuple[str, str]] = []
        """The target and the login of each connection."""
        threading.Thread(target=self.serve_forever, args=[0.02]).start()

    def serve_all(self, monkeypatch: pytest.MonkeyPatch, url: str) -> None:
        """No variable can send the requests for a loopback address through a proxy."""
        monkeypatch.setattr("gossiper._routes.proxy_for", lambda _: Proxy(url, "ALL_PROXY"))

    def __exit__(self, *_: object) -> None:
        self.shutdown()
        self.server_close()


class Handler(StreamRequestHandler):
    server: Tunnel

    def handle(self) -> None:
        is_socks = self.rfile.read(1) == b"\5"
        self.server.visits.append(self.read_socks() if is_socks else self.read_connect())
        if self.server.node:
            host, port = self.server.node.address.split(":")
            with socket.create_connection((host, int(port))) as node:
                self.wfile.write(b"\5\0\0\1" + bytes(6) if is_socks else b"HTTP/1.1 200 OK\r\n\r\n")
                threading.Thread(target=copy, args=[self.request, node], daemon=True).start()
                copy(node, self.request)

    def read_socks(self) -> tuple[str, str]:
        def text() -> str:
            return read(read(1)[0]).decode()

        read = self.rfile.read
        text()  # The client's methods of authentication.
        self.wfile.write(b"\5\2")
        read(1)
        login = f"{text()}:{text()}"
        self.wfile.write(b"\1\0")
        host = socket.inet_ntoa(read(4)) if read(4)[3] == 1 else text()
        return f"{host}:{int.from_bytes(read(2))}", login

    def read_connect(self) -> tuple[str, str]:
        head = b"".join(itertools.takewhile(bytes.strip, self.rfile)).decode()
        (login,) = re.findall(r"(?i)proxy-authorization: Basic (\S+)", head)
        return head.split()[1], base64.b64decode(login).decode()


def copy(source: socket.socket, sink: socket.socket) -> None:
    with suppress(OSError):
        while data := source.recv(1 << 16):
            sink.sendall(data)
    with suppress(OSError):
        sink.shutdown(socket.SHUT_RDWR)
