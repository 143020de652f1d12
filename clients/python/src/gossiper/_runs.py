"""Runs the views of a blocking client. They share a thread in each process."""

import asyncio
import os
import sys
from _queue import SimpleQueue  # gevent replaces the one in `queue`.
from contextlib import suppress

from ._errors import GossiperError, log
from ._follower import Follower
from ._forks import sleep
from ._loop import Signal, new_signal
from ._threads import new_event_loop, start_thread

# A child waits this many seconds before it connects. Many only fork to run another program.
FORK_PAUSE = 0.1


class Mutex:
    """A lock between threads of the operating system, for short steps. gevent can't patch it."""

    def __init__(self) -> None:
        self._token: SimpleQueue[None] = SimpleQueue()
        self._token.put(None)

    def __enter__(self) -> None:
        self._token.get()

    def __exit__(self, *_: object) -> None:
        self._token.put(None)


class Run:
    """The life of a follower in one process."""

    def __init__(self, follower: Follower, owner: object) -> None:
        self.pid, self.follower, self._owner = os.getpid(), follower, owner
        self.error: BaseException | None = None
        self.mutex = Mutex()
        self._task: asyncio.Task[None] | None = None
        self._is_stopped = self._has_ended = False
        self._started: Signal | None = None
        self._waiting: list[Signal] = []

    def start(self) -> None:
        """Returns when the entries are complete."""
        self._started = new_signal()
        self._waiting.append(self._started)
        Host.admit(self, self._owner, pause=0)
        self._started.wait()
        if self.error:
            raise self.error

    def resume(self) -> None:
        """It never waits for the thread, because it runs in the hook of a fork."""
        Host.admit(self, self._owner, FORK_PAUSE)

    def stop(self) -> None:
        ended = new_signal()
        with self.mutex:
            if self._has_ended:
                return
            self._waiting.append(ended)
            if self._task and not self._is_stopped:
                with suppress(RuntimeError):  # The loop has just closed.
                    self._task.get_loop().call_soon_threadsafe(self._task.cancel)
            self._is_stopped = True
        if not sys.is_finalizing():
            ended.wait()

    async def serve(self) -> None:
        try:
            try:
                # It has a task of its own, so that `stop` can't interrupt the closing.
                await asyncio.create_task(self._follow())
            finally:
                await self.follower.close()
        except asyncio.CancelledError:
            self.error = GossiperError("the view is closed")
        except Exception as error:
            self.fail(error)

    def fail(self, error: Exception) -> None:
        self.error = error
        if self._started is None:
            log.error("a view can't continue after the fork: %s", error)

    def end(self) -> None:
        with self.mutex:
            self._has_ended = True
        for signal in self._waiting:
            signal.set()

    async def _follow(self) -> None:
        with self.mutex:
            if self._is_stopped:
                raise asyncio.CancelledError
            self._task = asyncio.current_task()
        if self._started:
            await self.follower.start()
            self._waiting.remove(self._started)
            self._started.set()
        await self.follower.follow()


class Host:
    """A thread with an event loop. Its last run ends only after the loop has closed."""

    def __init__(self, key: tuple[int, object], first: Run) -> None:
        self._key, self._mutex = key, Mutex()
        self._runs: dict[Run, asyncio.Task[None] | None] = {first: None}
        self._done: asyncio.Future[None] | None = None
        self._is_closing = False

    @staticmethod
    def admit(run: Run, owner: object, pause: float) -> None:
        key = run.pid, owner
        if (present := _hosts.get(key)) and present._add(run):
            return
        host = _hosts[key] = Host(key, run)
        try:
            start_thread(lambda: host._serve(pause))
        except RuntimeError as error:
            host._close(error)

    def _add(self, run: Run) -> bool:
        with self._mutex:
            if not self._is_closing:
                self._runs[run] = None
                if self._done:
                    self._done.get_loop().call_soon_threadsafe(self._begin, run)
            return not self._is_closing

    def _serve(self, pause: float) -> None:
        if pause:
            sleep(pause)
        failure = None
        try:
            with asyncio.Runner(loop_factory=new_event_loop) as runner:
                runner.run(self._wait())
        except Exception as error:
            failure = error
        finally:
            self._close(failure)

    async def _wait(self) -> None:
        with self._mutex:
            self._done = asyncio.get_running_loop().create_future()
            for run in self._runs:
                self._begin(run)
        await self._done

    def _begin(self, run: Run) -> None:
        task = self._runs[run] = asyncio.create_task(run.serve())
        task.add_done_callback(lambda _: self._remove(run))

    def _remove(self, run: Run) -> None:
        with self._mutex:
            if len(self._runs) == 1 and self._done:
                self._is_closing = True
                self._done.set_result(None)
                return
            del self._runs[run]
        run.end()

    def _close(self, error: Exception | None) -> None:
        with self._mutex:
            self._is_closing = True
        if _hosts.get(self._key) is self:
            _hosts.pop(self._key, None)
        for run in self._runs:
            if error:
                run.fail(error)
            run.end()


_hosts: dict[tuple[int, object], Host] = {}
"""By process and client. A child keeps its parent's: collecting them would disturb its sockets."""
