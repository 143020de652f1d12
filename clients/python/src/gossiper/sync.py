"""The client without `async`. Threads, greenlets, and forked processes can share it."""

import asyncio
import os
import ssl
from collections.abc import Callable, Coroutine, Iterable, Iterator, Sequence
from functools import partial, update_wrapper
from types import EllipsisType
from typing import Any, Concatenate, Generic, ParamSpec, Self, TypeVar

from . import _client, _clock, _hold, _latest, _subscription, _topic
from ._blocking_view import View, close_views
from ._errors import GossiperError
from ._loop import Loop
from ._models import BatchReceipt, Change, Message

__all__ = ["Gossiper", "Hold", "Latest", "Subscription", "Topic", "View"]

P = ParamSpec("P")
T = TypeVar("T")


class Subscription(Generic[T]):
    """Iterate over it with `for`. To connect before the loop, use `with`."""

    def __init__(self, loop: Loop, inner: _subscription.Subscription[T]) -> None:
        self._loop, self._inner = loop, inner

    @property
    def has_trailing_gap(self) -> bool:
        """Whether messages may have expired after the last one that was delivered.

        Check it after `history()` has ended, because no message's `after_gap` shows such a gap.
        """
        return self._inner.has_trailing_gap

    def __enter__(self) -> Self:
        self._loop.run(self._inner.__aenter__)
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __iter__(self) -> Iterator[T]:
        try:
            while (item := next(self, None)) is not None:
                yield item
        finally:
            if not self._inner._is_entered:
                self.close()

    def __next__(self) -> T:
        if (item := self._next(None)) is None:
            raise StopIteration
        return item

    def receive(self, timeout: float | None = None) -> T:
        """Returns the next item, or raises `TimeoutError`. A timeout loses nothing."""
        if (item := self._next(timeout)) is None:
            raise GossiperError("the subscription has ended")
        return item

    def _next(self, timeout: float | None) -> T | None:
        """Only the caller takes items from the queue, so an interrupted wait loses none."""
        inner, began = self._inner, _clock.now()
        if inner._home and inner._home.pid != os.getpid():
            raise GossiperError(_subscription.FORKED)
        while (item := inner._take()) is None and not inner._closing:
            left = None if timeout is None else began + timeout - _clock.now()
            self._loop.run(partial(_fill, inner, left))
        return item

    def confirm(self, messages: Message | Iterable[Message] | EllipsisType = ...) -> None:
        """Acknowledges these messages of a reader, or without arguments all that it has delivered.

        The order doesn't matter. The reader resumes at its first unacknowledged message.
        """
        # A generator is the application's code, so it must not run on the client's thread.
        given = list(messages) if isinstance(messages, Iterable) else messages
        self._loop.run(lambda: self._inner.confirm(given))

    def close(self) -> None:
        """Ends the subscription, also if another thread is waiting for it."""
        self._loop.clean_up(self._inner.aclose)


async def _fill(inner: _subscription.Subscription[T], timeout: float | None) -> None:
    async with asyncio.timeout(timeout):
        await inner._fill()


class Latest(Subscription[Change]):
    """The value of each key, and then the changes."""

    def __init__(self, loop: Loop, inner: _latest.Latest) -> None:
        super().__init__(loop, inner)
        self._latest = inner

    @property
    def is_current(self) -> bool:
        """Whether the changes so far were all that a caught-up node had sent."""
        return self._latest.is_current

    def initial(self) -> list[Change]:
        """Waits until the first values are complete, and returns those that weren't yielded yet."""
        self._loop.run(self._latest._complete)
        return self._latest._take_all()


class Hold:
    """Renews a key until it is closed, and then removes it. A forked child does neither."""

    def __init__(self, loop: Loop, inner: _hold.Hold) -> None:
        self.key = inner.key
        self._loop, self._inner, self._pid = loop, inner, os.getpid()
        # The thread must go on if the program drops the hold and its client.
        inner._owner = loop

    @property
    def is_held(self) -> bool:
        """Whether a node has stored a renewal whose TTL hasn't ended."""
        return self._inner.is_held

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Removes the key. If no node answers, it expires instead."""
        if self._pid == os.getpid():
            self._loop.clean_up(self._inner.aclose)


def _blocking(
    method: Callable[Concatenate[Any, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate[Any, P], T]:
    def call(self: "Gossiper | Topic", /, *args: P.args, **kwargs: P.kwargs) -> T:
        return self._loop.run(lambda: method(self._inner, *args, **kwargs))

    update_wrapper(call, method)
    return call


def _blocking_job(
    method: Callable[Concatenate[Any, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate[Any, P], T]:
    """After Ctrl-C, the job must log how far it has come before the program ends."""

    def call(self: "Topic", /, *args: P.args, **kwargs: P.kwargs) -> T:
        is_running = asyncio.Lock()

        async def run() -> T:
            async with is_running:
                return await method(self._inner, *args, **kwargs)

        async def wait_until_cancelled() -> None:
            await is_running.acquire()

        try:
            return self._loop.run(run)
        except KeyboardInterrupt:
            self._loop.clean_up(wait_until_cancelled)
            raise

    update_wrapper(call, method)
    return call


def _subscribing(
    method: Callable[Concatenate[Any, P], _subscription.Subscription[T]],
) -> Callable[Concatenate[Any, P], Subscription[T]]:
    def call(self: "Gossiper | Topic", /, *args: P.args, **kwargs: P.kwargs) -> Subscription[T]:
        return Subscription(self._loop, method(self._inner, *args, **kwargs))

    update_wrapper(call, method)
    return call


class Topic:
    """Like `gossiper.Topic`, with methods that block."""

    def __init__(self, loop: Loop, inner: _topic.Topic) -> None:
        self.name = inner.name
        self._loop, self._inner = loop, inner

    def publish_batch(
        self,
        payloads: Iterable[str | bytes],
        *,
        reach: int | None = None,
        zones: int | None = None,
        reach_timeout: float = 5,
        idempotency_key: str | None = None,
    ) -> BatchReceipt:
        """Publishes up to 10,000 messages in order. They can't contain line feeds."""
        # A generator must run on the caller's thread: it may block, or use this client.
        batch = payloads if isinstance(payloads, Sequence) else list(payloads)
        return self._loop.run(
            lambda: self._inner.publish_batch(
                batch,
                reach=reach,
                zones=zones,
                reach_timeout=reach_timeout,
                idempotency_key=idempotency_key,
            )
        )

    def view(
        self,
        *,
        prefix: str = "",
        cache: str | os.PathLike[str] | None = None,
        renewals: bool = True,
    ) -> View:
        """Returns the keys that begin with `prefix`, as a mapping in memory that stays current.

        It waits until the values are complete. If no node answers, it starts from the file `cache`,
        or else raises `UnavailableError` after `retry_for`. With `renewals=False`, the node
        doesn't send the writes that only renew a TTL.
        """
        self._loop.check_open()
        return View(self._inner._follower(prefix, cache, renewals), owner=self._loop)._open()

    def hold(self, key: str, value: str | bytes, *, ttl: float) -> Hold:
        """Sets a key for `ttl` seconds, renews it in the background, and removes it at the end."""
        opening = self._inner.hold(key, value, ttl=ttl)
        inner = self._loop.run(opening._open, undo=lambda it: self._loop.clean_up(it.aclose))
        return Hold(self._loop, inner)

    def latest(self, *, prefix: str = "") -> Latest:
        """Yields the value of each key that begins with `prefix`, and then the changes."""
        return Latest(self._loop, self._inner.latest(prefix=prefix))

    publish = _blocking(_topic.Topic.publish)
    set = _blocking(_topic.Topic.set)
    remove = _blocking(_topic.Topic.remove)
    get = _blocking(_topic.Topic.get)
    get_bytes = _blocking(_topic.Topic.get_bytes)
    remove_prefix = _blocking(_topic.Topic.remove_prefix)
    revisions = _blocking(_topic.Topic.revisions)
    restore = _blocking(_topic.Topic.restore)
    export_keys = _blocking(_topic.Topic.export_keys)
    import_keys = _blocking_job(_topic.Topic.import_keys)
    entry = _blocking(_topic.Topic.entry)
    entries = _blocking(_topic.Topic.entries)
    messages = _subscribing(_topic.Topic.messages)
    history = _subscribing(_topic.Topic.history)


class Gossiper:
    """Like `gossiper.Gossiper`, with methods that block."""

    def __init__(
        self,
        urls: str | Sequence[str],
        *,
        token: str | None = None,
        token_file: str | os.PathLike[str] | None = None,
        timeout: float = 10,
        retry_for: float = 30,
        idle_timeout: float = 35,
        verify: ssl.SSLContext | bool = True,
        ca_file: str | os.PathLike[str] | None = None,
        trust_env: bool = True,
        max_requests: int = 16,
    ) -> None:
        self._loop = Loop()
        self._inner = _client.Gossiper(
            urls,
            token=token,
            token_file=token_file,
            timeout=timeout,
            retry_for=retry_for,
            idle_timeout=idle_timeout,
            verify=verify,
            ca_file=ca_file,
            trust_env=trust_env,
            max_requests=max_requests,
        )

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Ends all subscriptions, views, and holds, and closes the connections."""
        try:
            close_views(owner=self._loop)
            if self._loop.has_started:
                self._loop.clean_up(self._inner.aclose)
        finally:
            self._loop.close()

    def topic(self, name: str) -> Topic:
        """Returns the topic with exactly this name. Topics need not be created."""
        return Topic(self._loop, self._inner.topic(name))

    def latest(self, *patterns: str, prefix: str = "") -> Latest:
        """Like `Topic.latest`, for patterns."""
        return Latest(self._loop, self._inner.latest(*patterns, prefix=prefix))

    messages = _subscribing(_client.Gossiper.messages)
    history = _subscribing(_client.Gossiper.history)
    members = _blocking(_client.Gossiper.members)
    remove_reader = _blocking(_client.Gossiper.remove_reader)
