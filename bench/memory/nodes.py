"""Runs gossiperd under a limit on memory, and watches how much it takes."""

import http.client
import re
import socket
import subprocess
import threading
import time
from collections.abc import Callable
from contextlib import closing, suppress
from pathlib import Path

# The node reads its limit from these files in a private mount. No kernel enforces that limit.
CONTAINER = (
    "mount -t tmpfs none /sys/fs/cgroup && cd /sys/fs/cgroup && mkdir memory && "
    'echo "$0" | tee memory.max > memory/memory.limit_in_bytes && exec "$@"'
)
PATIENCE = 300


def free_port(kind: socket.SocketKind) -> int:
    with socket.socket(type=kind) as probe:
        probe.bind(("127.0.0.1", 0))
        return int(probe.getsockname()[1])


class Node:
    """A node with default flags. `peak` is the most memory that has counted toward its limit."""

    def __init__(self, program: str, folder: Path, limit: int, is_rlimit: bool) -> None:
        self.name, self.log = folder.name, folder.with_suffix(".log")
        self.port = free_port(socket.SOCK_STREAM)
        self.address = f"127.0.0.1:{free_port(socket.SOCK_DGRAM)}"
        container = ["unshare", "-rm", "sh", "-c", CONTAINER, str(limit)]
        self.command = [
            *(["prlimit", f"--data={limit}"] if is_rlimit else container),
            *(program, "serve", "--name", self.name, "--data", str(folder)),
            *("--secret-file", str(folder.parent / "secret"), "--http", f"127.0.0.1:{self.port}"),
            *("--listen", self.address, "--advertise", self.address),
        ]
        self.field = "VmData" if is_rlimit else "RssAnon"
        self.peak = 0
        self.process: subprocess.Popen[bytes] | None = None

    def start(self, seed: "Node") -> None:
        with self.log.open("a") as log:
            command = [*self.command, "--join", f"{seed.name}@{seed.address}"]
            self.process = subprocess.Popen(command, stdout=log, stderr=log)
        threading.Thread(target=self._watch, args=[self.process], daemon=True).start()

    def _watch(self, process: subprocess.Popen[bytes]) -> None:
        status = Path(f"/proc/{process.pid}/status")
        with suppress(OSError):
            while found := re.search(self.field + r":\s+(\d+)", status.read_text()):
                self.peak = max(self.peak, int(found[1]) << 10)
                time.sleep(0.02)

    def stop(self, is_crash: bool = True) -> None:
        if process := self.process:
            self.process = None
            (process.kill if is_crash else process.terminate)()
            process.wait()

    def check(self) -> None:
        if self.process and (code := self.process.poll()) is not None:
            raise SystemExit(f"{self.name} has ended with {code}:\n{self.log.read_text()[-2000:]}")

    def connect(self) -> closing[http.client.HTTPConnection]:
        return closing(http.client.HTTPConnection("127.0.0.1", self.port, timeout=PATIENCE))

    def call(self, method: str, path: str, body: bytes | None = None) -> bytes:
        with self.connect() as link:
            return call(link, method, path, body)

    def wait_for(self, path: str, is_right: Callable[[bytes], bool] = lambda _: True) -> None:
        end = time.monotonic() + PATIENCE
        while time.monotonic() < end:
            self.check()
            with suppress(OSError):
                if is_right(self.call("GET", path)):
                    return
            time.sleep(0.1)
        raise SystemExit(f"{self.name} still doesn't give the expected answer to {path}")


def call(link: http.client.HTTPConnection, method: str, path: str, body: bytes | None) -> bytes:
    link.request(method, path, body)
    response = link.getresponse()
    answer = response.read()
    if response.status not in (200, 201):
        raise OSError(f"{method} {path} got {response.status}: {answer.decode()}")
    return answer
