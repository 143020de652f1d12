"""An event loop in a thread, on which the blocking client runs the asynchronous one."""

import asyncio
import os
import sys
import threading
import weakref
from collections.abc import Callable, Coroutine
from contextlib import suppress
from typing import Any, Generic, Protocol, TypeVar

from ._errors import GossiperError
from ._threads import EventLoop, is_gevent

T = TypeVar("T")
Work = Callable[[], Coroutine[Any, Any, T]]
# A blocked call delays the handler of SIGINT or SIGTERM by at most this many seconds.
HANDLER_DELAY_MAX = 0.5


class Loop:
    """Gives each process a worker. Threads don't survive a fork, so a child needs its own."""

    def __init__(self) -> None:
        self._workers: dict[int, Worker] = {}
        self._is_closed = False
        # A program that drops its clients without closing them must not collect threads.
        weakref.finalize(self, _abandon, self._workers).atexit = False

    @property
    def has_started(self) -> bool:
        return os.getpid() in self._workers

    def run(self, work: Work[T], undo: Callable[[T], None] = lambda _: None) -> T:
        """If the caller is interrupted too late to cancel the work, `undo` gets the result."""
        worker = self._worker()
        if worker.is_this_thread:
            raise GossiperError("the client can't be used on its own thread, as in a log handler")
        call = Call(work, undo)
        try:
            worker.submit(call.begin)
            return call.result()
        except BaseException:
            # After Ctrl-C or `gevent.Timeout`, the work must not continue in the background.
            worker.notify(call.abandon)
            raise

    def clean_up(self, work: Work[None]) -> None:
        """Like `run`, but also safe in a finalizer, which can run at any time on any thread."""
        with suppress(GossiperError):
            if self._worker().is_this_thread:
                asyncio.run_coroutine_threadsafe(work(), asyncio.get_running_loop())
            elif not sys.is_finalizing():
                self.run(work)

    def close(self) -> None:
        self._is_closed = True
        if worker := self._workers.get(os.getpid()):
            worker.close()

    def check_open(self) -> None:
        if self._is_closed:
            raise GossiperError("the client is closed")

    def _worker(self) -> "Worker":
        self.check_open()
        pid = os.getpid()
        return self._workers.get(pid) or self._workers.setdefault(pid, Worker())


def _abandon(workers: dict[int, "Worker"]) -> None:
    if worker := workers.get(os.getpid()):
        worker.stop()


class Call(Generic[T]):
    """One coroutine, and the caller who waits for it. `begin` and `abandon` run on the loop.

    `concurrent.futures` would do, but under gevent its locks aren't safe between threads.
    """

    def __init__(self, work: Work[T], undo: Callable[[T], None]) -> None:
        self._work, self._undo = work, undo
        self._task: asyncio.Task[T] | None = None
        self._done = new_signal()

    def begin(self) -> None:
        async def run() -> T:
            return await self._work()

        self._task = asyncio.create_task(run())
        self._task.add_done_callback(lambda _: self._done.set())

    def result(self) -> T:
        self._done.wait()
        assert self._task is not None
        if self._task.cancelled():
            raise GossiperError("the client is closed")
        return self._task.result()

    def abandon(self) -> None:
        task = self._task
        if task and not task.cancel() and not task.cancelled() and task.exception() is None:
            self._undo(task.result())


class Worker:
    """The thread and its event loop. It starts with the first call, and ends with `stop`."""

    def __init__(self) -> None:
        self._lock = threading.RLock()
        """Callers hold it, and the thread never does. No call can follow `close` in the queue."""
        self._is_closed = False
        self._started: Signal | None = None
        self._ended: Signal | None = None
        self._thread: threading.Thread | None = None
        self._thread_id: int | None = None
        self._loop: asyncio.AbstractEventLoop | None = None
        self._stop = asyncio.Event()
        self._error: Exception | None = None

    @property
    def is_this_thread(self) -> bool:
        return self._thread_id == threading.get_ident()

    def submit(self, callback: Callable[[], None]) -> None:
        with self._lock:
            if self._is_closed:
                raise GossiperError("the client is closed")
            if self._loop is None:
                self._start()
            if self._loop is None:
                raise GossiperError(
                    f"can't run an event loop in a thread: {self._error}. "
                    "Green threads other than gevent's aren't supported"
                )
            self._loop.call_soon_threadsafe(callback)

    def notify(self, callback: Callable[[], None]) -> None:
        """Like `submit`, but it never blocks, and does nothing unless the loop runs."""
        if self._loop:
            with suppress(RuntimeError):
                self._loop.call_soon_threadsafe(callback)

    def stop(self) -> None:
        self.notify(self._stop.set)

    def close(self) -> None:
        with self._lock:
            was_closed, self._is_closed = self._is_closed, True
        if was_closed or self._loop is None or sys.is_finalizing():
            return
        self._ended = new_signal()
        self.stop()
        if not self.is_this_thread:
            self._ended.wait()
            if self._thread:
                self._thread.join()

    def _start(self) -> None:
        started = self._started
        # If the previous caller was interrupted, the thread is already on its way.
        if started is None:
            started = self._started = new_signal()
            try:
                self._start_thread(started)
            except RuntimeError:
                self._started = None
                raise
        started.wait()

    def _start_thread(self, started: "Signal") -> None:
        if is_gevent():
            from . import _gevent

            _gevent.start_thread(lambda: self._serve(started, _gevent.EventLoop))
        else:
            arguments = (started, EventLoop)
            self._thread = threading.Thread(None, self._serve, "gossiper", arguments, daemon=True)
            self._thread.start()

    def _serve(self, started: "Signal", new_loop: Callable[[], asyncio.AbstractEventLoop]) -> None:
        async def serve() -> None:
            self._thread_id = threading.get_ident()
            self._loop = asyncio.get_running_loop()
            started.set()
            await self._stop.wait()

        main = serve()
        try:
            with asyncio.Runner(loop_factory=new_loop) as runner:
                runner.run(main)
        except Exception as error:
            main.close()
            # The next call tries again: the process may only have run out of files.
            self._error, self._started = error, None
            started.set()
        finally:
            self._thread_id = None
            if self._ended:
                self._ended.set()


class Signal(Protocol):
    def set(self) -> None: ...
    def wait(self) -> object: ...


class InterruptibleEvent:
    """An event between two threads, which lets the handlers of SIGINT and SIGTERM run.

    Python runs a handler only when the main thread wakes up. Another thread can receive SIGTERM
    instead, for example while a view starts a callback, and the main thread then sleeps on.
    `threading.Event` can't serve, because a handler's exception can leave its lock in a bad state.
    """

    def __init__(self) -> None:
        self._is_set = False
        self._gate = threading.Lock()
        self._gate.acquire()

    def set(self) -> None:
        if not self._is_set:
            self._is_set = True
            self._gate.release()

    def wait(self) -> None:
        while not self._is_set:
            self._gate.acquire(timeout=HANDLER_DELAY_MAX)


def new_signal() -> Signal:
    if is_gevent():
        from . import _gevent

        return _gevent.Signal()
    return InterruptibleEvent()
