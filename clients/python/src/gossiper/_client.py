"""The client."""

import math
import os
import ssl
from collections.abc import Sequence
from typing import Self

from ._arguments import (
    patterns_of,
    prefix_of,
    seconds,
    segment,
)
from ._cursors import MessageCursor
from ._latest import Latest
from ._models import (
    Member,
    Message,
    json_of,
)
from ._nodes import MEMBERS, Nodes, Request
from ._reader import Reader
from ._routes import Routes
from ._stream import Stream
from ._subscription import Subscription
from ._topic import Topic


class Gossiper:
    """A client for one or more nodes of a cluster. All times are in seconds.

    `timeout` limits one attempt, and `retry_for` how long a request is retried. A subscription
    to messages reconnects after `idle_timeout` without data; it asks for heartbeats to match.
    `ca_file` has the PEM certificates of a private CA. With `trust_env=False`, the client ignores
    the variables for proxies and certificates. Beyond `max_requests` at a time, requests queue.
    When a token or a certificate is refused, the client reads `token_file` and `ca_file` again.

    Event loops, threads, and forked processes can share a client. Each gets its own connections.
    """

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
        if not isinstance(max_requests, int) or max_requests < 1:
            raise ValueError(f"max_requests must be a positive integer, but got {max_requests!r}")
        self._nodes = Nodes(
            Routes(
                [urls] if isinstance(urls, str) else urls,
                token,
                token_file,
                verify,
                ca_file,
                trust_env,
            ),
            max_requests,
            seconds("timeout", timeout),
            seconds("retry_for", retry_for),
            math.inf if idle_timeout is None else seconds("idle_timeout", idle_timeout),
        )

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()

    async def aclose(self) -> None:
        """Ends all subscriptions, views, and holds, and closes the connections."""
        await self._nodes.pools.aclose(self._nodes.timeout)

    def topic(self, name: str) -> Topic:
        """Returns the topic with exactly this name. Topics need not be created."""
        return Topic(self, name)

    def messages(
        self,
        *patterns: str,
        since: str | None = None,
        reader: str | None = None,
        auto_confirm: bool | None = None,
    ) -> Subscription[Message]:
        """Like `Topic.messages`, for patterns such as `orders.*` and `config.>`."""
        if reader is None and auto_confirm is not None:
            raise ValueError("auto_confirm needs a reader")
        if since is None:
            since = "now" if reader is None else "start"
        cursor = MessageCursor(patterns_of(patterns), since, reader)
        named = None if reader is None else Reader(self._nodes, reader, cursor, auto_confirm)
        stream = Stream(self._nodes, cursor, math.inf)
        return Subscription(self._nodes, cursor, stream, reader=named)

    def history(self, *patterns: str, since: str = "start") -> Subscription[Message]:
        """Like `Topic.history`, for patterns."""
        cursor = MessageCursor(patterns_of(patterns), since)
        stream = Stream(self._nodes, cursor, self._nodes.retry_for)
        return Subscription(self._nodes, cursor, stream, is_history=True)

    def latest(self, *patterns: str, prefix: str = "") -> Latest:
        """Like `Topic.latest`, for patterns."""
        return Latest(self._nodes, patterns_of(patterns), prefix_of(prefix))

    async def members(self) -> list[Member]:
        """Returns all nodes of the cluster."""
        answer = json_of(await self._nodes.request(MEMBERS), "members")
        return [
            Member(it["name"], it["connected"], it["addresses"], it.get("zone"))
            for it in answer["members"]
        ]

    async def remove_reader(self, name: str) -> None:
        """Makes the cluster forget a reader and its position."""
        await self._nodes.request(Request("DELETE", f"/v1/readers/{segment(name)}", expects=None))
