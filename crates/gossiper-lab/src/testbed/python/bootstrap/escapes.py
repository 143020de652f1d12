"""Notices when a program is about to do what virtual time can't control.

The host notices the rest: a node that computes without end, or that blocks in the system.
"""

from __future__ import annotations

import _thread
import os
import select
import signal
import sys
from collections.abc import Callable
from typing import Any, NoReturn

from .scheduler import SCHEDULER, patch

STARTS = ("os.exec", "os.fork", "os.forkpty", "os.posix_spawn", "os.spawn", "os.system")
# The reasons for audit events. A pair of sockets within the node is harmless, and asyncio has one.
REASONS = {
    **dict.fromkeys((*STARTS, "os.startfile", "subprocess.Popen"), "starts another process"),
    **dict.fromkeys(("socket.bind", "socket.connect", "socket.sendto"), "uses a socket"),
    **dict.fromkeys(("os.kill", "os.killpg", "signal.pthread_kill"), "sends a signal"),
    "ctypes.dlsym": "calls C code through ctypes",
}
STDIN = (0, "/dev/stdin", "/dev/fd/0", "/proc/self/fd/0")
# The folders of the standard library's C modules, on Unix and on Windows.
OWN_EXTENSIONS = ("lib-dynload", "DLLs")

real_dup = os.dup


def audit(event: str, arguments: tuple[Any, ...]) -> None:
    if event in REASONS:
        SCHEDULER.escape(REASONS[event])
    elif event == "open":
        file = arguments[0] if isinstance(arguments[0], int) else os.fsdecode(arguments[0])
        if file in STDIN:
            SCHEDULER.escape("opens stdin a second time")
        if file in ("/dev/random", "/dev/urandom"):
            SCHEDULER.escape(f"reads {file}")
    elif event == "fcntl.ioctl" and arguments[0] == 0:
        SCHEDULER.escape("calls fcntl.ioctl on stdin")
    elif event == "import":
        name, file = arguments[:2]
        if name == "_multiprocessing":
            SCHEDULER.escape("imports multiprocessing")
        if file and os.path.basename(os.path.dirname(file)) not in OWN_EXTENSIONS:
            SCHEDULER.escape(f"imports the C extension {name}")


def dup(descriptor: int) -> int:
    if descriptor == 0:
        SCHEDULER.escape("opens stdin a second time")
    return real_dup(descriptor)


def trap(name: str) -> Callable[..., NoReturn]:
    return lambda *_, **__: SCHEDULER.escape(f"calls {name}")


def install() -> None:
    for module, names in (
        (signal, ("alarm", "setitimer", "pause", "sigwait", "sigtimedwait")),
        (select, ("poll", "epoll", "devpoll", "kqueue")),
        (_thread, ("start_new_thread", "start_new", "interrupt_main")),
        (os, ("times",)),
    ):
        patch(module, **{name: trap(f"{module.__name__}.{name}") for name in names})
    patch(os, dup=dup)
    sys.addaudithook(audit)
