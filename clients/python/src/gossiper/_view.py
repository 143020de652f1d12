"""A topic's keys as a mapping in memory that stays current."""

import asyncio
import inspect
from collections import deque
from collections.abc import Callable, ItemsView, Iterator, Mapping, ValuesView
from typing import Self, TypeVar

from ._errors import log
from ._follower import Follower
from ._models import Change
from ._nodes import Nodes
from ._pools import Pool
from ._tasks import cancel, finish

Callback = Callable[[Change], object]
C = TypeVar("C", bound=Callback)

# If callbacks fall this far behind, they get only the last change of each key.
BACKLOG_MAX = 10_000


class Backlog:
    """The changes that callbacks have yet to get."""

    def __init__(self) -> None:
        self.changes: deque[Change] = deque()
        self._limit = BACKLOG_MAX

    def add(self, changes: list[Change]) -> None:
        self.changes += changes
        if len(self.changes) > self._limit:
            last = {it.key: it for it in self.changes}
            self.changes = deque(it for it in self.changes if last[it.key] is it)
            self._limit = max(BACKLOG_MAX, 2 * len(self.changes))


class BaseView(Mapping[str, str]):
    """Reads do no I/O, and any thread may make them. Bytes that aren't UTF-8 read as U+FFFD."""

    def __init__(self, follower: Follower) -> None:
        self._follower = follower
        self._callbacks: list[Callback] = []
        self._backlog = Backlog()
        self._is_closed = False

    @property
    def is_current(self) -> bool:
        """Whether the view has the values of a node that has caught up. If not, see `problem`."""
        return self._following().is_current and not self._is_closed

    @property
    def problem(self) -> str | None:
        """Why the view isn't current, in words for a log or a health check."""
        return "the view is closed" if self._is_closed else self._following().problem

    @property
    def lost_keys(self) -> list[str]:
        """The keys for which the view keeps a change that the cluster lacks, as after a restore."""
        return self._following().lost_keys

    def entry(self, key: str) -> Change | None:
        """Returns a value with its bytes, id, version, time, publisher, and author."""
        return self._following().entries.get(key)

    def entries(self) -> list[Change]:
        """Returns all entries, sorted by key."""
        return [entry for _, entry in sorted(self._following().entries.copy().items())]

    def copy(self) -> dict[str, str]:
        """Returns all values of one moment."""
        return {key: _text(entry) for key, entry in self._following().entries.copy().items()}

    def on_change(self, callback: C) -> C:
        """Calls `callback` with each later change, in order. It also works as a decorator."""
        if not callable(callback):
            raise TypeError(f"on_change() takes a function, but got {type(callback).__name__}")
        self._callbacks = [*self._callbacks, callback]
        return callback

    def remove_callback(self, callback: Callback) -> None:
        """Undoes `on_change`."""
        self._callbacks = [it for it in self._callbacks if it != callback]

    def items(self) -> ItemsView[str, str]:
        return self.copy().items()

    def values(self) -> ValuesView[str]:
        return self.copy().values()

    def __getitem__(self, key: str) -> str:
        return _text(self._following().entries[key])

    def __iter__(self) -> Iterator[str]:
        return iter(self._following().entries.copy())

    def __len__(self) -> int:
        return len(self._following().entries)

    def __repr__(self) -> str:
        return f"<View of {len(self)} keys, {'current' if self.is_current else 'not current'}>"

    def _following(self) -> Follower:
        return self._follower


class View(BaseView):
    """A view that a task of the event loop keeps current. Callbacks may be `async`."""

    def __init__(self, nodes: Nodes, follower: Follower) -> None:
        super().__init__(follower)
        self._nodes = nodes
        self._pool: Pool | None = None
        self._task: asyncio.Task[None] | None = None
        self._calling: asyncio.Task[None] | None = None
        self._closing: asyncio.Task[None] | None = None
        follower.notify = self._notify

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()

    async def aclose(self) -> None:
        """Stops following. The view keeps its values, and is no longer current."""
        self._is_closed = True
        if self._pool:
            await self._pool.home.close(self._close_once, self._nodes.timeout)

    async def _open(self) -> Self:
        self._pool = await self._nodes.pools.current()
        try:
            await self._follower.start()
        except BaseException:
            await self._close_once()
            raise
        self._pool.residents[id(self)] = self
        self._task = asyncio.create_task(self._follower.follow())
        return self

    async def _close_once(self) -> None:
        self._closing = self._closing or asyncio.create_task(self._close())
        await finish(self._closing, self._nodes.timeout)

    async def _close(self) -> None:
        assert self._pool
        try:
            if self._task:
                await cancel(self._task)
            await self._follower.close()
        finally:
            self._pool.residents.pop(id(self), None)

    def _notify(self, changes: list[Change]) -> None:
        if self._callbacks:
            self._backlog.add(changes)
            if self._calling is None or self._calling.done():
                self._calling = asyncio.create_task(self._call_back())

    async def _call_back(self) -> None:
        while self._backlog.changes and not self._is_closed:
            change = self._backlog.changes.popleft()
            for callback in self._callbacks:
                try:
                    if inspect.isawaitable(result := callback(change)):
                        await result
                except (Exception, asyncio.CancelledError) as error:
                    # A callback also raises `CancelledError` if it awaits a cancelled task. And
                    # before Python 3.13, a `TaskGroup` that has failed leaves its task marked as
                    # cancelling.
                    is_cancelled = isinstance(error, asyncio.CancelledError)
                    if is_cancelled and self._calling and self._calling.cancelling():
                        raise
                    log.exception("a view's callback has failed for the key %r", change.key)


def _text(entry: Change) -> str:
    return (entry.payload or b"").decode(errors="replace")
