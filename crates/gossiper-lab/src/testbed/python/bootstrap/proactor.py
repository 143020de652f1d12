"""The event loop of asyncio on Windows, which waits at a completion port instead of in `select`.

Other threads wake that loop through a socket on the loopback interface. Here, they set a flag.
"""

from __future__ import annotations

import sys
from importlib.machinery import PathFinder
from typing import Any

from .scheduler import SCHEDULER, patch


class Bell:
    """Stands in for both ends of the socket that wakes a loop."""

    is_rung = False

    def send(self, _: bytes) -> None:
        self.is_rung = True

    def fileno(self) -> int:
        return -1

    def close(self) -> None:
        pass


def make_bell(loop: Any) -> None:
    loop._ssock = loop._csock = loop._proactor.bell = Bell()
    loop._internal_fds += 1
    # With the 15.6 ms of the real clock, the loop would fire its timers that much too early.
    loop._clock_resolution = 1e-9


def poll(proactor: Any, timeout: float | None = None) -> None:
    SCHEDULER.count_poll()
    if not proactor.bell.is_rung:
        SCHEDULER.wait_until(lambda: proactor.bell.is_rung, timeout)
    proactor.bell.is_rung = False


def refuse(*_: object) -> None:
    SCHEDULER.escape("lets asyncio wait for a pipe or a socket on Windows")


class Finder:
    """Changes the loop when it is imported. Importing asyncio beforehand would slow every node."""

    def find_spec(self, name: str, path: Any, target: Any = None) -> Any:
        spec: Any = PathFinder.find_spec(name, path) if name == "asyncio.windows_events" else None
        if spec:
            real_exec = spec.loader.exec_module

            def exec_module(module: Any) -> None:
                real_exec(module)
                patch(module.IocpProactor, _poll=poll, _register_with_iocp=refuse)
                loop = module.ProactorEventLoop
                patch(loop, _make_self_pipe=make_bell, _loop_self_reading=lambda *_: None)

            spec.loader.exec_module = exec_module
        return spec


def install() -> None:
    if sys.platform == "win32":
        sys.meta_path.insert(0, Finder())
