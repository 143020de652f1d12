"""The view of the blocking client. Each forked child follows the keys again by itself."""

import asyncio
import inspect
import os
from collections.abc import Callable
from typing import Self

from ._errors import log
from ._follower import FAILURE_PAUSE, Follower
from ._models import Change
from ._runs import Run
from ._threads import expects_gevent, start_thread
from ._view import BaseView, C


class View(BaseView):
    """A view that a thread keeps current, also in the children of a fork.

    Callbacks run one at a time on another thread, or under gevent in a greenlet. They may block,
    and use the client.
    """

    def __init__(self, follower: Follower, owner: object) -> None:
        super().__init__(follower)
        self._owner = owner
        self._runs = [Run(follower, owner)]
        """The last one belongs to this process. Collecting a parent's would disturb its sockets."""
        self._is_calling = False
        self._retry: asyncio.TimerHandle | None = None
        self._spawn: Callable[[Callable[[], None]], None] = start_thread
        follower.notify = self._notify

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def on_change(self, callback: C) -> C:
        """Calls `callback` with each later change, in order. It also works as a decorator."""
        if inspect.iscoroutinefunction(callback):
            raise TypeError("the blocking client can't await a callback: pass a plain function")
        self._choose_spawn()
        return super().on_change(callback)

    def close(self) -> None:
        """Stops following. The view keeps its values, and is no longer current."""
        self._is_closed = True
        _open_views.pop(id(self), None)
        if self._runs[-1].pid == os.getpid():
            self._runs[-1].stop()

    def _open(self) -> Self:
        try:
            self._runs[-1].start()
        except BaseException:
            self.close()
            raise
        _open_views[id(self)] = self
        return self

    def _following(self) -> Follower:
        # Servers that fork in C, such as uWSGI, may not run the hooks.
        if self._runs[-1].pid != os.getpid() and not self._is_closed:
            self._resume()
        return self._follower

    def _resume(self) -> None:
        self._runs.append(run := Run(self._follower.forked(), self._owner))
        self._follower, self._is_calling, self._retry = run.follower, False, None
        if self._callbacks:
            self._choose_spawn()
        run.resume()

    def _choose_spawn(self) -> None:
        if expects_gevent():
            from . import _gevent

            self._spawn = _gevent.Spawner()

    def _notify(self, changes: list[Change]) -> None:
        if not self._callbacks:
            return
        run = self._runs[-1]
        with run.mutex:
            self._backlog.add(changes)
            was_calling, self._is_calling = self._is_calling, True
        if not was_calling:
            try:
                self._spawn(lambda: self._call_back(run))
            except Exception:
                self._is_calling = False
                log.exception("can't start a thread for a view's callbacks; retrying")
                self._retry = self._retry or asyncio.get_running_loop().call_later(
                    FAILURE_PAUSE, self._notify_again
                )

    def _notify_again(self) -> None:
        self._retry = None
        if not self._is_closed:
            self._notify([])

    def _call_back(self, run: Run) -> None:
        # A greenlet also continues in the child of a fork, which has another `Run`.
        while run is self._runs[-1]:
            with run.mutex:
                if self._is_closed or not self._backlog.changes:
                    self._is_calling = False
                    return
                change = self._backlog.changes.popleft()
            for callback in self._callbacks:
                try:
                    callback(change)
                except BaseException:  # Even `SystemExit` would only end the later callbacks.
                    log.exception("a view's callback has failed for the key %r", change.key)


_open_views: dict[int, View] = {}


def close_views(owner: object) -> None:
    for view in list(_open_views.values()):
        if view._owner is owner:
            view.close()


def _resume_views() -> None:
    for view in list(_open_views.values()):
        view._following()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_resume_views)
