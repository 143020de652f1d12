"""Hands the items of a stream to the application, one at a time."""

import asyncio
from collections import deque
from collections.abc import AsyncIterator, Iterable
from types import EllipsisType
from typing import Generic, Self, TypeVar

from ._cursors import Cursor, Event
from ._errors import GossiperError, RefusedError, log
from ._models import Message
from ._nodes import Nodes
from ._pools import Home, Pool
from ._reader import Reader
from ._stream import Stream
from ._tasks import cancel, finish
from ._watch import Watch

T = TypeVar("T")
FORKED = "the subscription began before a fork: subscribe in each process"


class Subscription(Generic[T]):
    """Iterate over it with `async for`. To connect before the loop, use `async with`.

    It stays with the event loop and the process that first use it.
    """

    def __init__(
        self,
        nodes: Nodes,
        cursor: Cursor[T],
        stream: Stream | Watch,
        *,
        reader: Reader | None = None,
        is_history: bool = False,
    ) -> None:
        self._nodes, self._cursor, self._reader = nodes, cursor, reader
        self._stream = stream
        self._is_history = is_history
        self._is_entered = False
        self._events: deque[Event] = deque()
        self._items: deque[T] = deque()
        """The event loop adds all items that have arrived, and any thread may take the first."""
        self._home: Home | None = None
        self._pool: Pool | None = None
        self._io: asyncio.Task[None] | None = None
        self._closing: asyncio.Task[None] | None = None

    @property
    def has_trailing_gap(self) -> bool:
        """Whether messages may have expired after the last one that was delivered.

        Check it after `history()` has ended, because no message's `after_gap` shows such a gap.
        """
        return self._cursor.has_trailing_gap

    async def __aenter__(self) -> Self:
        self._check_home()
        self._is_entered = True
        try:
            while not (self._stream.has_begun or self._closing):
                await self._wait()
        except BaseException:
            await self.aclose()
            raise
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()

    async def __aiter__(self) -> AsyncIterator[T]:
        try:
            while (item := await self._next()) is not None:
                yield item
        finally:
            if not self._is_entered:
                await self.aclose()

    async def __anext__(self) -> T:
        if (item := await self._next()) is None:
            raise StopAsyncIteration
        return item

    async def receive(self, timeout: float | None = None) -> T:
        """Returns the next item, or raises `TimeoutError`. Cancelling it loses nothing."""
        async with asyncio.timeout(timeout):
            if (item := await self._next()) is None:
                raise GossiperError("the subscription has ended")
            return item

    async def confirm(self, messages: Message | Iterable[Message] | EllipsisType = ...) -> None:
        """Acknowledges these messages of a reader, or without arguments all that it has delivered.

        The order doesn't matter. The reader resumes at its first unacknowledged message.
        """
        if self._reader is None:
            raise GossiperError("only a subscription with a reader can confirm")
        self._check_home()
        ids = self._reader.unhandled - self._undelivered() if messages is ... else _ids(messages)
        self._reader.mark_handled(ids)
        await self._reader.confirm()

    async def aclose(self) -> None:
        """Ends the subscription, also if another task is waiting for it."""
        self._home = self._home or Home.current()
        await self._home.close(self._close_once, self._nodes.timeout)

    def _check_home(self) -> None:
        home = Home.current()
        self._home = self._home or home
        if self._home.pid != home.pid:
            raise GossiperError(FORKED)
        if self._home != home:
            raise GossiperError("the subscription belongs to another event loop: subscribe again")

    def _undelivered(self) -> set[str]:
        return {it.id for it in self._items.copy() if isinstance(it, Message)}

    async def _next(self) -> T | None:
        self._check_home()
        while (item := self._take()) is None and await self._fill():
            pass
        return item

    def _take(self) -> T | None:
        """Returns the next item, unless that takes I/O. The blocking client's threads call this."""
        reader = self._reader
        if self._closing:
            return None
        if reader:
            reader.on_next()
            if self._must_confirm(reader):
                return None
        try:
            item = self._items.popleft()
        except IndexError:
            return None
        if reader and isinstance(item, Message):
            reader.on_taken(item.id)
        return item

    def _must_confirm(self, reader: Reader) -> bool:
        """I/O that an earlier caller has begun can last for long, so no item waits for it."""
        return reader.is_due and ((io := self._io) is None or io.done())

    async def _fill(self) -> bool:
        """Waits until `_take` has an item. Returns false if the subscription has ended."""
        self._check_home()
        try:
            while not self._closing:
                if self._items and not (self._reader and self._must_confirm(self._reader)):
                    return True
                await self._advance()
            return False
        except asyncio.CancelledError:
            if self._reader:
                self._reader.confirm_later()
            raise

    async def _advance(self) -> None:
        events, reader = self._events, self._reader
        if self._io or not events or (reader and reader.is_due):
            return await self._wait()
        if events[0].kind == "live" and self._is_history:
            return await self.aclose()
        self._handle(first := events.popleft())
        # Other events change what the subscription says of itself, as `has_trailing_gap` does. So
        # they wait until the application has taken the earlier items.
        while events and first.kind == events[0].kind == "message":
            if reader and not reader.has_room:
                break
            self._handle(events.popleft())

    def _handle(self, event: Event) -> None:
        items = self._cursor.handle(event)
        if self._reader:
            self._reader.track([it.id for it in items if isinstance(it, Message)])
        self._items.extend(items)

    async def _wait(self) -> None:
        """I/O has its own task, so that cancelling the caller doesn't break the connection."""
        self._pool = await self._nodes.pools.current()
        self._pool.subscriptions.add(self)
        io = self._io = self._io or asyncio.create_task(self._confirm_and_read())
        await asyncio.wait([io])
        if self._io is io:
            self._io = None
        if not io.cancelled() and (error := io.exception()):
            await self.aclose()
            raise error

    async def _confirm_and_read(self) -> None:
        if self._reader and self._reader.is_due:
            await self._reader.try_confirm()
        # A reader also comes here only to acknowledge, and its queued messages must not wait.
        if not (self._events or (self._reader and self._items)):
            self._events.extend(await self._read())

    async def _read(self) -> list[Event]:
        if not (self._reader and self._reader.is_pending):
            return await self._stream.read()
        reading = asyncio.create_task(self._stream.read())
        try:
            await self._reader.confirm_if_idle(reading)
            return await reading
        finally:
            await cancel(reading)

    async def _close_once(self) -> None:
        self._closing = self._closing or asyncio.create_task(self._close())
        await finish(self._closing, self._nodes.timeout)

    async def _close(self) -> None:
        try:
            if self._io:
                await cancel(self._io)
            await self._stream.close()
            if self._reader:
                await self._reader.aclose()
        except RefusedError as error:
            log.warning("can't confirm the last messages: %s", error)
        finally:
            if self._pool:
                self._pool.subscriptions.discard(self)


def _ids(messages: Message | Iterable[Message]) -> set[str]:
    batch = list(messages) if isinstance(messages, Iterable) else [messages]
    if not all(isinstance(it, Message) for it in batch):
        raise TypeError("confirm() takes a message of this subscription, or a list of them")
    return {it.id for it in batch}
