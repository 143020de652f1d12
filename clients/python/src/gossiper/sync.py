"""The client without `async`. Threads, greenlets, and forked processes can share it."""

import os
import ssl
import sys
from collections.abc import Callable, Coroutine, Iterable, Iterator, Sequence
from functools import update_wrapper
from types import EllipsisType
from typing import Any, Concatenate, Generic, ParamSpec, Self, TypeVar

from . import _client, _subscription
from ._loop import Loop
from ._models import BatchReceipt, Message

__all__ = ["Gossiper", "Subscription", "Topic"]

P = ParamSpec("P")
T = TypeVar("T")

# Their `map` functions take items faster than their workers handle them.
_WORKER_POOLS = ("concurrent.futures.", "multiprocessing.pool", "gevent.pool")
# There, these functions only make a call for the application, as in `to_thread(next, iterator)`.
_WORKERS = ("run", "worker", "apply")


class Subscription(Generic[T]):
    """Iterate over it with `for`. To connect before the loop, use `with`."""

    def __init__(self, loop: Loop, inner: _subscription.Subscription[T]) -> None:
        self._loop, self._inner = loop, inner

    def __enter__(self) -> Self:
        self._loop.run(self._inner.__aenter__)
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __iter__(self) -> Iterator[T]:
        caller = sys._getframe().f_back
        module = caller.f_globals.get("__name__", "") if caller else ""
        function = caller.f_code.co_name if caller else ""
        del caller
        if self._inner._reader and module.startswith(_WORKER_POOLS) and function not in _WORKERS:
            self._inner._reader.on_read_ahead("a pool of workers reads ahead")
        try:
            while (item := next(self, None)) is not None:
                yield item
        finally:
            if not self._inner._is_entered:
                self.close()

    def __next__(self) -> T:
        inner = self._inner
        item = None if inner._closing else self._loop.run(inner._next, undo=inner._put_back)
        if item is None:
            raise StopIteration
        return item

    def receive(self, timeout: float | None = None) -> T:
        """Returns the next item, or raises `TimeoutError`. A timeout loses nothing."""
        return self._loop.run(lambda: self._inner.receive(timeout), undo=self._inner._put_back)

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


def _blocking(
    method: Callable[Concatenate[Any, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate[Any, P], T]:
    def call(self: "Gossiper | Topic", /, *args: P.args, **kwargs: P.kwargs) -> T:
        return self._loop.run(lambda: method(self._inner, *args, **kwargs))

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

    def __init__(self, loop: Loop, inner: _client.Topic) -> None:
        self.name = inner.name
        self._loop, self._inner = loop, inner

    def publish_batch(
        self,
        payloads: Iterable[str | bytes],
        *,
        reach: int | None = None,
        reach_timeout: float = 5,
        idempotency_key: str | None = None,
    ) -> BatchReceipt:
        """Publishes up to 10,000 messages in order. They can't contain line feeds."""
        # A generator must run on the caller's thread: it may block, or use this client.
        batch = payloads if isinstance(payloads, Sequence) else list(payloads)
        return self._loop.run(
            lambda: self._inner.publish_batch(
                batch, reach=reach, reach_timeout=reach_timeout, idempotency_key=idempotency_key
            )
        )

    publish = _blocking(_client.Topic.publish)
    set = _blocking(_client.Topic.set)
    remove = _blocking(_client.Topic.remove)
    get = _blocking(_client.Topic.get)
    get_bytes = _blocking(_client.Topic.get_bytes)
    entries = _blocking(_client.Topic.entries)
    messages = _subscribing(_client.Topic.messages)
    history = _subscribing(_client.Topic.history)
    latest = _subscribing(_client.Topic.latest)


class Gossiper:
    """Like `gossiper.Gossiper`, with methods that block."""

    def __init__(
        self,
        urls: str | Sequence[str],
        *,
        token: str | None = None,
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
        """Ends all subscriptions, and closes the connections."""
        try:
            if self._loop.has_started:
                self._loop.clean_up(self._inner.aclose)
        finally:
            self._loop.close()

    def topic(self, name: str) -> Topic:
        """Returns the topic with exactly this name. Topics need not be created."""
        return Topic(self._loop, self._inner.topic(name))

    messages = _subscribing(_client.Gossiper.messages)
    history = _subscribing(_client.Gossiper.history)
    latest = _subscribing(_client.Gossiper.latest)
    members = _blocking(_client.Gossiper.members)
    remove_reader = _blocking(_client.Gossiper.remove_reader)
