"""An event loop in a thread, on which the blocking client runs the asynchronous one."""

import asyncio
import os
import sys
import threading
from collections.abc import Callable, Coroutine
from concurrent.futures import CancelledError
from contextlib import suppress
from typing import Any, TypeVar

from ._errors import GossiperError

T = TypeVar("T")


class Loop:
    """The thread starts on first use, so that a server can create a client before it forks."""

    def __init__(self) -> None:
        self._lock = threading.RLock()
        self._loop: asyncio.AbstractEventLoop | None = None
        self._thread: threading.Thread | None = None
        self._stop = asyncio.Event()
        self._pid: int | None = None
        self._is_closed = False

    def run(self, work: Callable[[], Coroutine[Any, Any, T]]) -> T:
        if self._pid not in (None, os.getpid()):
            raise GossiperError("the client was used before a fork: create one per process")
        with self._lock:
            if self._is_closed:
                raise GossiperError("the client is closed")
            self._loop = self._loop or self._start()
            future = asyncio.run_coroutine_threadsafe(work(), self._loop)
        try:
            return future.result()
        except CancelledError:
            raise GossiperError("the client is closed") from None
        finally:
            # After Ctrl-C, the work must not continue in the background.
            future.cancel()

    def clean_up(self, work: Callable[[], Coroutine[Any, Any, None]]) -> None:
        """Like `run`, but also safe in a finalizer, which can run at any time on any thread."""
        if self._loop and threading.current_thread() is self._thread and not self._is_closed:
            asyncio.run_coroutine_threadsafe(work(), self._loop)
        elif not sys.is_finalizing():
            with suppress(GossiperError):
                self.run(work)

    def close(self) -> None:
        with self._lock:
            was_closed, self._is_closed = self._is_closed, True
        if self._loop and self._thread and not was_closed and self._pid == os.getpid():
            self._loop.call_soon_threadsafe(self._stop.set)
            self._thread.join()

    def _start(self) -> asyncio.AbstractEventLoop:
        loop = asyncio.new_event_loop()

        def serve() -> None:
            with asyncio.Runner(loop_factory=lambda: loop) as runner:
                runner.run(self._stop.wait())

        self._pid = os.getpid()
        self._thread = threading.Thread(target=serve, name="gossiper", daemon=True)
        self._thread.start()
        return loop
