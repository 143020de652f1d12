"""The client and its topics."""

import asyncio
import math
import re
import ssl
import uuid
from collections.abc import Iterable, Sequence
from typing import Any, Self

import httpx

from ._cursors import LatestCursor, MessageCursor
from ._errors import RefusedError, UnavailableError
from ._models import BatchReceipt, Change, Member, Message, Receipt, payload_of
from ._nodes import Nodes, Request, header, segment
from ._reader import Reader
from ._subscription import Subscription


class Gossiper:
    """A client for one or more nodes of a cluster. All times are in seconds.

    `timeout` limits one attempt, and `retry_for` how long a request is retried. A subscription
    reconnects after `idle_timeout` without data; nodes send a heartbeat every 15 seconds.
    """

    def __init__(
        self,
        urls: str | Sequence[str],
        *,
        token: str | None = None,
        timeout: float = 10,
        retry_for: float = 30,
        idle_timeout: float = 35,
        verify: ssl.SSLContext | bool = True,
    ) -> None:
        urls = [urls] if isinstance(urls, str) else urls
        self._nodes = Nodes(urls, token, timeout, retry_for, idle_timeout, verify)
        self._active: set[Subscription[Any]] = set()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()

    async def aclose(self) -> None:
        """Ends all subscriptions, and closes the connections."""
        try:
            await asyncio.gather(*(subscription.aclose() for subscription in self._active))
        finally:
            await self._nodes.http.aclose()

    def topic(self, name: str) -> "Topic":
        """Returns the topic with exactly this name. Topics need not be created."""
        return Topic(self, name)

    def messages(
        self, *patterns: str, since: str | None = None, reader: str | None = None
    ) -> Subscription[Message]:
        """Like `Topic.messages`, for patterns such as `orders.*` and `config.>`."""
        if since is None:
            since = "now" if reader is None else "start"
        cursor = MessageCursor(_patterns(patterns), since, reader)
        named = None if reader is None else Reader(self._nodes, reader, cursor)
        return Subscription(self._nodes, self._active, cursor, reader=named)

    def history(self, *patterns: str, since: str = "start") -> Subscription[Message]:
        """Like `Topic.history`, for patterns."""
        cursor = MessageCursor(_patterns(patterns), since)
        return Subscription(self._nodes, self._active, cursor, is_history=True)

    def latest(self, *patterns: str) -> Subscription[Change]:
        """Like `Topic.latest`, for patterns."""
        return Subscription(self._nodes, self._active, LatestCursor(_patterns(patterns)))

    async def members(self) -> list[Member]:
        """Returns all nodes of the cluster."""
        answer = (await self._nodes.request(Request("GET", "/v1/members"))).json()
        return [Member(it["name"], it["connected"], it["addresses"]) for it in answer["members"]]

    async def remove_reader(self, name: str) -> None:
        """Makes the cluster forget a reader and its position."""
        await self._nodes.request(Request("DELETE", f"/v1/readers/{segment(name)}", expects=None))


class Topic:
    """Messages and keys under one name.

    A write with `reach` waits up to `reach_timeout` seconds until that many nodes have stored it.
    """

    def __init__(self, gossiper: Gossiper, name: str) -> None:
        self.name = name
        self._gossiper, self._nodes = gossiper, gossiper._nodes
        self._path = f"/v1/topics/{segment(name)}"
        self._pattern = re.sub(r"[\\*>]", r"\\\g<0>", name)

    async def publish(
        self,
        payload: str | bytes,
        *,
        reach: int | None = None,
        reach_timeout: float = 5,
        idempotency_key: str | None = None,
    ) -> Receipt:
        """Publishes a message. Subscribers get it once, however many attempts it takes."""
        request = self._write("POST", "messages", _encode(payload), reach, reach_timeout)
        return _receipt(await self._publish(request, idempotency_key))

    async def publish_batch(
        self,
        payloads: Iterable[str | bytes],
        *,
        reach: int | None = None,
        reach_timeout: float = 5,
        idempotency_key: str | None = None,
    ) -> BatchReceipt:
        """Publishes up to 10,000 messages in order. They can't contain line feeds."""
        if isinstance(payloads, str | bytes):
            raise TypeError("a batch is a list of payloads")
        lines = [_encode(payload) for payload in payloads]
        if any(b"\n" in line for line in lines):
            raise ValueError("a message in a batch can't contain a line feed: use publish()")
        # The node strips one CRLF, so a CR at the end of a payload survives.
        body = b"".join(line + b"\r\n" for line in lines)
        request = self._write("POST", "batch", body, reach, reach_timeout)
        response = await self._publish(request, idempotency_key)
        return BatchReceipt(*_reach(response), response.json()["ids"])

    async def set(
        self,
        key: str,
        value: str | bytes,
        *,
        lifetime: float | None = None,
        reach: int | None = None,
        reach_timeout: float = 5,
        retry: bool = True,
    ) -> Receipt:
        """Sets a key, forever or for `lifetime` seconds. A retry may write the value again."""
        request = self._write("PUT", f"keys/{segment(key)}", _encode(value), reach, reach_timeout)
        if lifetime is not None:
            request.query["lifetime"] = _duration(lifetime)
        return _receipt(await self._nodes.request(request, retry=retry))

    async def remove(
        self, key: str, *, reach: int | None = None, reach_timeout: float = 5, retry: bool = True
    ) -> Receipt:
        """Removes a key, whether or not it has a value. A retry may remove it again."""
        request = self._write("DELETE", f"keys/{segment(key)}", None, reach, reach_timeout)
        return _receipt(await self._nodes.request(request, retry=retry))

    async def get(self, key: str) -> str | None:
        """Returns the value of a key as text, or `None`."""
        value = await self.get_bytes(key)
        return None if value is None else value.decode()

    async def get_bytes(self, key: str) -> bytes | None:
        """Returns the value of a key, or `None`."""
        path = f"{self._path}/keys/{segment(key)}"
        request = Request("GET", path, expects="application/octet-stream")
        try:
            return (await self._nodes.request(request)).content
        except RefusedError as error:
            # The status isn't enough: a wrong URL also gets 404.
            if error.reason == "the key has no value":
                return None
            raise

    async def entries(self) -> list[Change]:
        """Returns all keys with their values, sorted by key."""
        entries: list[Change] = []
        request = Request("GET", f"{self._path}/keys", {"limit": 1000})
        while True:
            page = (await self._nodes.request(request)).json()
            entries += (Change(self.name, it["key"], payload_of(it)) for it in page["keys"])
            if not page["more"]:
                return entries
            request.query["after"] = page["next"]

    def messages(
        self, *, since: str | None = None, reader: str | None = None
    ) -> Subscription[Message]:
        """Follows the topic since "now" (the default), "start", or a message's position.

        A reader resumes after its last confirmed message; a new one begins at "start" by default.
        Its messages count as handled when you ask for the next one.
        """
        return self._gossiper.messages(self._pattern, since=since, reader=reader)

    def history(self, *, since: str = "start") -> Subscription[Message]:
        """Yields the stored messages, and then ends."""
        return self._gossiper.history(self._pattern, since=since)

    def latest(self) -> Subscription[Change]:
        """Yields the value of each key, and then every change."""
        return self._gossiper.latest(self._pattern)

    def _write(
        self, method: str, path: str, body: bytes | None, reach: int | None, wait: float
    ) -> Request:
        request = Request(method, f"{self._path}/{path}", body=body)
        if reach is not None:
            request.query, request.wait = {"reach": reach, "timeout": _duration(wait)}, wait
        return request

    async def _publish(self, request: Request, key: str | None) -> httpx.Response:
        key = uuid.uuid4().hex if key is None else key
        request.headers[b"Idempotency-Key"] = header("an idempotency key", key)
        try:
            return await self._nodes.request(request)
        except UnavailableError as error:
            error.idempotency_key = key
            raise


def _patterns(patterns: tuple[str, ...]) -> list[str]:
    if not patterns or not all(isinstance(it, str) for it in patterns):
        raise TypeError('pass one or more patterns as separate strings, as in ("a.*", "b")')
    return list(patterns)


def _encode(payload: str | bytes) -> bytes:
    if not isinstance(payload, str | bytes):
        raise TypeError(f"expected str or bytes, but got {type(payload).__name__}")
    return payload.encode() if isinstance(payload, str) else payload


def _duration(seconds: float) -> str:
    return f"{math.ceil(seconds * 1000)}ms"


def _reach(response: httpx.Response) -> tuple[bool, list[str], list[str]]:
    answer = response.json()
    return response.status_code != 202, answer.get("at", []), answer.get("lacking", [])


def _receipt(response: httpx.Response) -> Receipt:
    return Receipt(*_reach(response), response.json()["id"])
