"""Real nodes and proxies, on free ports of the loopback interface."""

import itertools
import os
import random
import shutil
import signal
import socket
import ssl
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from socketserver import BaseRequestHandler, ThreadingTCPServer
from typing import Any

import httpx

from gossiper.sync import Gossiper

CLIENTS = Path(__file__).parents[2]
GOSSIPERD = os.environ.get("GOSSIPERD", str(CLIENTS.parent / "target/debug/gossiperd"))
# The system doesn't hand out these ports, so they stay free while a node restarts.
FIRST_PORT = int(os.environ.get("FIRST_PORT", 12_000))
PORTS = iter(random.sample(range(FIRST_PORT, FIRST_PORT + 1_000), 1_000))
http = httpx.Client(timeout=None, trust_env=False)


def free_address() -> str:
    while True:
        port = next(PORTS)
        with (
            suppress(OSError),
            socket.socket() as tcp,
            socket.socket(type=socket.SOCK_DGRAM) as udp,
        ):
            tcp.bind(("127.0.0.1", port))
            udp.bind(("127.0.0.1", port))
            return f"127.0.0.1:{port}"


def wait_until(condition: Callable[[], object]) -> None:
    while not condition():
        time.sleep(0.02)


class Server:
    def __init__(self, address: str, command: list[str], ca: Path | None = None) -> None:
        self.address, self._command = address, command
        self.url = f"{'https' if ca else 'http'}://{address}"
        self._http = http
        if ca:
            context = ssl.create_default_context(cafile=ca)
            self._http = httpx.Client(timeout=None, trust_env=False, verify=context)

    def start(self) -> None:
        self.process = subprocess.Popen(self._command)
        wait_until(self._answers)

    def pause(self) -> None:
        """On a busy machine, the node's threads go on for a while after the signal."""
        self.process.send_signal(signal.SIGSTOP)
        os.waitpid(self.process.pid, os.WUNTRACED)

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def erase(self) -> None:
        """Removes the data of a node that doesn't run."""
        shutil.rmtree(self._command[-1].removeprefix("--data="))

    def _answers(self) -> bool:
        assert self.process.poll() is None, f"{self._command} has ended"
        with suppress(httpx.TransportError):
            return self._http.get(f"{self.url}/v1/members").status_code != 503
        return False


@contextmanager
def partitioned(node: Server) -> Iterator[None]:
    """Drops a node's UDP packets, so only clients reach it. This needs a network namespace."""
    port = node.address.partition(":")[2]
    rules = f"udp sport {port} drop; udp dport {port} drop;"
    table = f"table inet cut {{ chain in {{ type filter hook input priority 0; {rules} }}; }}\n"
    subprocess.run(["nft", "-f", "-"], input=table, text=True, check=True)
    try:
        yield
    finally:
        subprocess.run(["nft", "delete", "table", "inet", "cut"], check=True)


class Cluster(ExitStack):
    def __init__(self, folder: Path) -> None:
        super().__init__()
        self.folder = folder
        subprocess.run([GOSSIPERD, "secret", folder / "secret"], check=True)

    def node(
        self,
        *flags: str,
        program: str = GOSSIPERD,
        ca: Path | None = None,
        data: Path | None = None,
        secret: Path | None = None,
    ) -> Server:
        """Without `--join`, the node is cut off from all others."""
        address = free_address()
        name = "n" + address.partition(":")[2]
        command = [program, "serve", "--name", name, "--listen", address, "--http", address]
        command += [f"--secret-file={secret or self.folder / 'secret'}", *flags]
        if "--in-memory" not in flags:
            command.append(f"--data={data or self.folder / name}")
        return self._start(address, command, ca)

    def make_certificates(self) -> None:
        subprocess.run([CLIENTS / "certificates.sh", self.folder], check=True)

    def tls_node(self) -> Server:
        self.make_certificates()
        flags = [f"--tls-cert={self.folder}/node.pem", f"--tls-key={self.folder}/node.key"]
        return self.node(*flags, ca=self.folder / "ca.pem")

    def nodes(self, count: int, program: str = GOSSIPERD) -> list[Server]:
        nodes: list[Server] = []
        for _ in range(count):
            nodes.append(self.node(*(f"--join={node.address}" for node in nodes), program=program))
        clients = [self.client(node) for node in nodes]
        wait_until(lambda: sum(m.connected for it in clients for m in it.members()) == count**2)
        return nodes

    def nginx(self, nodes: list[Server]) -> Server:
        address = free_address()
        servers = "".join(f"server {node.address} max_fails=0;" for node in nodes)
        text = (CLIENTS / "nginx.conf").read_text().replace("SERVERS", servers)
        (self.folder / "nginx.conf").write_text(text.replace("ADDRESS", address))
        nginx = shutil.which("nginx") or "/usr/sbin/nginx"
        return self._start(address, [nginx, f"-p{self.folder}", "-cnginx.conf", "-eerror.log"])

    def balancer(self, targets: list[Server]) -> str:
        """Returns a URL that gives each new connection to the next of the present targets."""
        turns = itertools.count()

        def copy(source: socket.socket, sink: socket.socket) -> None:
            with suppress(OSError):
                while data := source.recv(1 << 16):
                    sink.sendall(data)
            with suppress(OSError):
                sink.shutdown(socket.SHUT_RDWR)

        class Handler(BaseRequestHandler):
            def handle(self) -> None:
                host, port = targets[next(turns) % len(targets)].address.split(":")
                with socket.create_connection((host, int(port))) as node:
                    threading.Thread(target=copy, args=[self.request, node], daemon=True).start()
                    copy(node, self.request)

        server = ThreadingTCPServer(("127.0.0.1", 0), Handler)
        server.daemon_threads = True
        threading.Thread(target=server.serve_forever, args=[0.02]).start()
        self.enter_context(server)
        self.callback(server.shutdown)
        return f"http://127.0.0.1:{server.server_address[1]}"

    def fake(self, answer: Callable[[BaseHTTPRequestHandler], object]) -> str:
        """Returns the URL of a server that calls `answer`, and then closes the connection."""
        methods = {f"do_{it}": answer for it in ("GET", "POST", "PUT", "DELETE", "CONNECT")}
        handler = type("Handler", (BaseHTTPRequestHandler,), methods)
        # A client that is closed while it connects may send nothing, and would block a lone thread.
        server = ThreadingHTTPServer(("127.0.0.1", 0), handler)
        threading.Thread(target=server.serve_forever, args=[0.02]).start()
        self.enter_context(server)
        self.callback(server.shutdown)
        return f"http://127.0.0.1:{server.server_port}"

    def losing_answers(self, node: Server) -> str:
        """Returns the URL of a proxy that loses the answers to writes."""

        def forward(it: BaseHTTPRequestHandler) -> None:
            body = it.rfile.read(int(it.headers.get("content-length", 0)))
            url, headers = node.url + it.path, it.headers.items()
            answer = http.request(it.command, url, content=body, headers=headers)
            if it.command == "GET":
                it.send_response(answer.status_code)
                for name, value in answer.headers.items():
                    it.send_header(name, value)
                it.end_headers()
                it.wfile.write(answer.content)

        return self.fake(forward)

    def client(self, *servers: Server | str, **options: Any) -> Gossiper:
        urls = [it if isinstance(it, str) else it.url for it in servers]
        return self.enter_context(Gossiper(urls, **{"timeout": 60, "retry_for": 120, **options}))

    def _start(self, address: str, command: list[str], ca: Path | None = None) -> Server:
        server = Server(address, command, ca)
        self.callback(server.kill)
        server.start()
        return server
