"""Hands the items of a stream to the application, one at a time."""

import asyncio
import math
from collections import deque
from collections.abc import AsyncIterator
from typing import Any, Generic, Self, TypeVar

from ._cursors import Cursor, Event
from ._errors import GossiperError, RefusedError
from ._nodes import Nodes, log
from ._reader import Reader
from ._stream import Stream

T = TypeVar("T")


class Subscription(Generic[T]):
    """Iterate over it with `async for`. To connect before the loop, use `async with`."""

    def __init__(
        self,
        nodes: Nodes,
        active: set["Subscription[Any]"],
        cursor: Cursor[T],
        *,
        reader: Reader | None = None,
        is_history: bool = False,
    ) -> None:
        self._active, self._cursor, self._reader = active, cursor, reader
        self._stream = Stream(nodes, cursor, nodes.retry_for if is_history else math.inf)
        self._is_history = is_history
        self._is_entered = False
        self._events: deque[Event] = deque()
        self._items: deque[T] = deque()
        self._io: asyncio.Task[None] | None = None
        self._closing: asyncio.Task[None] | None = None

    async def __aenter__(self) -> Self:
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

    async def confirm(self) -> None:
        """Confirms all messages that a reader has delivered, including the current one."""
        if self._reader is None:
            raise GossiperError("only a subscription with a reader can confirm")
        self._reader.mark_handled()
        await self._reader.confirm()

    async def aclose(self) -> None:
        """Ends the subscription, also if another task is waiting for it."""
        self._closing = self._closing or asyncio.create_task(self._close())
        await asyncio.shield(self._closing)

    async def _next(self) -> T | None:
        while not self._closing:
            if self._items:
                return self._items.popleft()
            if self._reader:
                # The application asks for more, so it has handled everything so far.
                self._reader.mark_handled()
            if self._io or not self._events or (self._reader and self._reader.is_due):
                await self._wait()
            elif (event := self._events.popleft()).kind == "live" and self._is_history:
                await self.aclose()
            else:
                self._items.extend(self._cursor.handle(event))
        return None

    async def _wait(self) -> None:
        """I/O has its own task, so that cancelling the caller doesn't break the connection."""
        self._active.add(self)
        io = self._io = self._io or asyncio.create_task(self._confirm_and_read())
        await asyncio.wait([io])
        if self._io is io:
            self._io = None
        if not io.cancelled() and (error := io.exception()):
            await self.aclose()
            raise error

    async def _confirm_and_read(self) -> None:
        if self._reader:
            await self._reader.try_confirm()
        if not self._events:
            self._events.extend(await self._stream.read())

    async def _close(self) -> None:
        try:
            # Repeat the cancellation, because it can get lost in httpx just as a connection opens.
            while self._io and self._io.cancel():
                await asyncio.wait([self._io], timeout=0.1)
            await self._stream.close()
            if self._reader:
                await self._reader.try_confirm()
        except RefusedError as error:
            log.warning("can't confirm the last messages: %s", error)
        finally:
            self._active.discard(self)
