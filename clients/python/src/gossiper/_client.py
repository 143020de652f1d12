"""The client and its topics."""

import math
import os
import re
import ssl
import uuid
from collections.abc import Iterable, Sequence
from contextlib import suppress
from typing import Any, Self

import httpx

from ._arguments import duration, encode, header, patterns_of, seconds, segment
from ._cursors import LatestCursor, MessageCursor
from ._errors import GossiperError, RefusedError, UnavailableError
from ._models import BatchReceipt, Change, Member, Message, Receipt, payload_of
from ._nodes import Nodes, Request
from ._reader import Reader
from ._routes import Routes
from ._subscription import Subscription


class Gossiper:
    """A client for one or more nodes of a cluster. All times are in seconds.

    `timeout` limits one attempt, and `retry_for` how long a request is retried. A subscription
    reconnects after `idle_timeout` without data; nodes send a heartbeat every 15 seconds.
    `ca_file` has the PEM certificates of a private CA. With `trust_env=False`, the client ignores
    the variables for proxies and certificates. Beyond `max_requests` at a time, requests queue.

    Event loops, threads, and forked processes can share a client. Each gets its own connections.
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
        ca_file: str | os.PathLike[str] | None = None,
        trust_env: bool = True,
        max_requests: int = 16,
    ) -> None:
        if not isinstance(max_requests, int) or max_requests < 1:
            raise ValueError(f"max_requests must be a positive integer, but got {max_requests!r}")
        self._nodes = Nodes(
            Routes([urls] if isinstance(urls, str) else urls, token, verify, ca_file, trust_env),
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
        """Ends all subscriptions, and closes the connections."""
        await self._nodes.pools.aclose(self._nodes.timeout)

    def topic(self, name: str) -> "Topic":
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
        return Subscription(self._nodes, cursor, reader=named)

    def history(self, *patterns: str, since: str = "start") -> Subscription[Message]:
        """Like `Topic.history`, for patterns."""
        cursor = MessageCursor(patterns_of(patterns), since)
        return Subscription(self._nodes, cursor, is_history=True)

    def latest(self, *patterns: str) -> Subscription[Change]:
        """Like `Topic.latest`, for patterns."""
        return Subscription(self._nodes, LatestCursor(patterns_of(patterns)))

    async def members(self) -> list[Member]:
        """Returns all nodes of the cluster."""
        answer = _json(await self._nodes.request(Request("GET", "/v1/members")), "members")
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
        request = self._write("POST", "messages", encode(payload), reach, reach_timeout)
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
        lines = [encode(payload) for payload in payloads]
        if any(b"\n" in line for line in lines):
            raise ValueError("a message in a batch can't contain a line feed: use publish()")
        # The node strips one CRLF, so a CR at the end of a payload survives.
        body = b"".join(line + b"\r\n" for line in lines)
        request = self._write("POST", "batch", body, reach, reach_timeout)
        response = await self._publish(request, idempotency_key)
        return BatchReceipt(*_outcome(response, "ids"))

    async def set(
        self,
        key: str,
        value: str | bytes,
        *,
        ttl: float | None = None,
        lifetime: float | None = None,
        reach: int | None = None,
        reach_timeout: float = 5,
        retry: bool = True,
    ) -> Receipt:
        """Sets a key, forever or for `ttl` seconds. A retry may write the value again.

        `lifetime` is another name for `ttl`.
        """
        if ttl is not None and lifetime is not None:
            raise TypeError("ttl and lifetime are the same option: pass one of them")
        request = self._write("PUT", f"keys/{segment(key)}", encode(value), reach, reach_timeout)
        if ttl is not None:
            request.query["lifetime"] = duration("ttl", ttl)
        elif lifetime is not None:
            request.query["lifetime"] = duration("lifetime", lifetime)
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
        request = Request("GET", f"{self._path}/keys", {"limit": 1000}, check=_check_page)
        while True:
            page = _json(await self._nodes.request(request), "keys")
            entries += (Change(self.name, it["key"], payload_of(it)) for it in page["keys"])
            if not page["more"]:
                return entries
            request.query["after"] = page["next"]

    def messages(
        self,
        *,
        since: str | None = None,
        reader: str | None = None,
        auto_confirm: bool | None = None,
    ) -> Subscription[Message]:
        """Follows the topic since "now" (the default), "start", or a message's position.

        A reader is a durable consumer: it resumes after its last acknowledged message, and a new
        one begins at "start" by default. Asking for the next message acknowledges the previous one.
        With `auto_confirm=False`, only `Subscription.confirm` does.
        """
        return self._gossiper.messages(
            self._pattern, since=since, reader=reader, auto_confirm=auto_confirm
        )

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
            request.query = {"reach": reach, "timeout": duration("reach_timeout", wait)}
            request.wait = wait
        return request

    async def _publish(self, request: Request, key: str | None) -> httpx.Response:
        key = uuid.uuid4().hex if key is None else key
        request.headers[b"Idempotency-Key"] = header("an idempotency key", key)
        try:
            return await self._nodes.request(request)
        except UnavailableError as error:
            error.idempotency_key = key
            raise


def _json(response: httpx.Response, field: str) -> dict[str, Any]:
    """Parses an answer. A node's answer always has `field`."""
    with suppress(ValueError):
        answer = response.json()
        if isinstance(answer, dict) and field in answer:
            return answer
    raise GossiperError(f"{response.url} doesn't answer like a node")


def _check_page(response: httpx.Response) -> None:
    """Leaving out a damaged key would make it look absent."""
    for entry in _json(response, "keys")["keys"]:
        if entry.get("damaged"):
            raise UnavailableError(f"the key {entry['key']!r} is damaged: {entry.get('error')}")


def _outcome(response: httpx.Response, field: str) -> tuple[bool, list[str], list[str], Any]:
    answer = _json(response, field)
    reached = response.status_code != 202
    return reached, answer.get("at", []), answer.get("lacking", []), answer[field]


def _receipt(response: httpx.Response) -> Receipt:
    return Receipt(*_outcome(response, "id"))
