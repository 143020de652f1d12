"""The messages and keys under one name."""

import os
import re
from collections.abc import AsyncGenerator, Iterable
from contextlib import aclosing
from typing import TYPE_CHECKING, TypeVar

from . import _export
from ._arguments import (
    condition,
    duration,
    encode,
    prefix_of,
    segment,
)
from ._cache import Cache
from ._errors import ReachError, RefusedError
from ._follower import Follower
from ._hold import Hold
from ._import import Import
from ._latest import Latest
from ._listing import Listing
from ._models import (
    BatchReceipt,
    Change,
    ImportPlan,
    Message,
    Receipt,
    Revision,
    json_of,
    revision_of,
)
from ._nodes import BYTES, Request
from ._opening import Opening
from ._subscription import Subscription
from ._view import View
from ._writes import add_condition, random_key, send_once

if TYPE_CHECKING:
    from ._client import Gossiper

R = TypeVar("R", Receipt, BatchReceipt)

# The status of a write that is stored, but has missed its `reach` or `zones`.
ACCEPTED = 202
# The seconds that a node may take to remove a prefix. A million keys take about a minute.
REMOVAL_TIME_MAX = 3600


class Topic:
    """Messages and keys under one name.

    A write with `reach` waits up to `reach_timeout` seconds until that many nodes have stored it.
    With `zones`, it waits as long until nodes in that many zones have. If too few do, it raises
    `ReachError`, and stays stored.
    """

    def __init__(self, gossiper: "Gossiper", name: str) -> None:
        self.name = name
        self._gossiper, self._nodes = gossiper, gossiper._nodes
        self._path = f"/v1/topics/{segment(name)}"
        self._listing = Listing(self._nodes, name, self._path)
        self._pattern = re.sub(r"[\\*>]", r"\\\g<0>", name)

    async def publish(
        self,
        payload: str | bytes,
        *,
        reach: int | None = None,
        zones: int | None = None,
        reach_timeout: float = 5,
        idempotency_key: str | None = None,
    ) -> Receipt:
        """Publishes a message. Subscribers get it once, however many attempts it takes."""
        request = self._write("POST", "messages", encode(payload), reach, zones, reach_timeout)
        return await self._send(Receipt, request, idempotency_key)

    async def publish_batch(
        self,
        payloads: Iterable[str | bytes],
        *,
        reach: int | None = None,
        zones: int | None = None,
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
        request = self._write("POST", "batch", body, reach, zones, reach_timeout)
        return await self._send(BatchReceipt, request, idempotency_key)

    async def set(
        self,
        key: str,
        value: str | bytes,
        *,
        ttl: float | None = None,
        lifetime: float | None = None,
        reach: int | None = None,
        zones: int | None = None,
        reach_timeout: float = 5,
        retry: bool = True,
        if_match: str | None = None,
        if_absent: bool = False,
        idempotency_key: str | None = None,
    ) -> Receipt:
        """Sets a key, forever or for `ttl` seconds. `lifetime` is another name for `ttl`.

        It raises `ConflictError` unless the value has the id `if_match`, or with `if_absent` if
        there is a value. Each node checks that by itself, so it is no lock.
        """
        if ttl is not None and lifetime is not None:
            raise TypeError("ttl and lifetime are the same option: pass one of them")
        request = self._write(
            "PUT", f"keys/{segment(key)}", encode(value), reach, zones, reach_timeout
        )
        if ttl is not None:
            request.query["lifetime"] = duration("ttl", ttl)
        elif lifetime is not None:
            request.query["lifetime"] = duration("lifetime", lifetime)
        add_condition(request, condition(if_match, if_absent))
        return await self._send(Receipt, request, idempotency_key, retry)

    async def remove(
        self,
        key: str,
        *,
        reach: int | None = None,
        zones: int | None = None,
        reach_timeout: float = 5,
        retry: bool = True,
        if_match: str | None = None,
        idempotency_key: str | None = None,
    ) -> Receipt:
        """Removes a key, whether or not it has a value, or only the value `if_match` names."""
        request = self._write("DELETE", f"keys/{segment(key)}", None, reach, zones, reach_timeout)
        add_condition(request, condition(if_match, False))
        return await self._send(Receipt, request, idempotency_key, retry)

    async def remove_prefix(self, prefix: str) -> int:
        """Removes the keys that begin with `prefix`, and returns how many the node had."""
        if not prefix_of(prefix):
            raise ValueError("the prefix is empty, which would remove all keys")
        path = f"{self._path}/keys"
        request = Request("DELETE", path, {"prefix": prefix}, work_max=REMOVAL_TIME_MAX)
        return int(json_of(await self._nodes.request(request), "removed")["removed"])

    async def get(self, key: str) -> str | None:
        """Returns the value of a key as text, or `None`."""
        value = await self.get_bytes(key)
        return None if value is None else value.decode()

    async def get_bytes(self, key: str) -> bytes | None:
        """Returns the value of a key, or `None`."""
        path = f"{self._path}/keys/{segment(key)}"
        request = Request("GET", path, expects=BYTES)
        try:
            return (await self._nodes.request(request)).content
        except RefusedError as error:
            # The status isn't enough: a wrong URL also gets 404.
            if error.code == "no_value":
                return None
            raise

    async def entry(self, key: str) -> Change | None:
        """Returns the value of a key with its id, time, and author, or `None`."""
        segment(key)
        # A key is the first of those that begin with it.
        entry = await self._listing.first(key)
        return entry if entry and entry.key == key else None

    async def entries(self, *, prefix: str = "") -> list[Change]:
        """Returns the keys that begin with `prefix`, with their values, sorted by key."""
        return (await self._listing.read(prefix_of(prefix))).entries

    async def revisions(self, key: str, *, limit: int | None = None) -> list[Revision]:
        """Returns the history of a key, newest first."""
        if limit is not None and (not isinstance(limit, int) or limit < 1):
            raise ValueError(f"limit must be a positive integer, but got {limit!r}")
        async with aclosing(self._revisions(key, min(limit or 1000, 1000))) as revisions:
            found = []
            async for revision in revisions:
                found.append(revision)
                if len(found) == limit:
                    break
            return found

    async def restore(
        self,
        key: str,
        id: str | None = None,
        *,
        reach: int | None = None,
        zones: int | None = None,
        reach_timeout: float = 5,
    ) -> Receipt:
        """Sets a key to the value of the revision `id`, or else to its previous value.

        The previous value is the last one that differs from the current value.
        It raises `LookupError` if the history has no such value, and `ConflictError` if the key
        changes meanwhile.
        """
        present = await self.entry(key)
        async with aclosing(self._revisions(key, 100)) as revisions:
            async for it in revisions:
                # A renewal, or a job that has run twice, repeats the current value.
                repeats = it.is_current or (present is not None and it.payload == present.payload)
                is_wanted = it.id == id if id else not repeats
                if is_wanted and it.payload is not None:
                    return await self.set(
                        key,
                        it.payload,
                        ttl=it.ttl,
                        reach=reach,
                        zones=zones,
                        reach_timeout=reach_timeout,
                        if_match=present.id if present else None,
                        if_absent=present is None,
                    )
        wanted = f"value with the id {id}" if id else "earlier value"
        raise LookupError(f"the history of the key {key!r} has no {wanted}")

    async def export_keys(self, *, prefix: str = "") -> str:
        """Returns the keys as JSON Lines, like `gossiperd export`. Save them as UTF-8.

        It raises `UnavailableError` if the export would be empty at a node that isn't current.
        """
        return _export.export(await self._listing.for_export(prefix_of(prefix)))

    async def import_keys(
        self, content: str | bytes, *, prefix: str = "", prune: bool = False, dry_run: bool = False
    ) -> ImportPlan:
        """Sets the keys of an export. An invalid one raises `ValueError` before any write.

        With `prune`, it also removes the other keys that begin with `prefix`. With `dry_run`, it
        only returns what it would do. It writes in batches, and isn't atomic: after an error, run
        it again. At a node that isn't current, it writes the keys that differ, and then needs a
        current node to confirm the others, or raises `UnavailableError` after `retry_for`.
        """
        job = Import(self._nodes, self._path, self._listing, content, prefix_of(prefix))
        return await job.run(prune, dry_run)

    def view(
        self,
        *,
        prefix: str = "",
        cache: str | os.PathLike[str] | None = None,
        renewals: bool = True,
    ) -> Opening[View]:
        """Returns the keys that begin with `prefix`, as a mapping in memory that stays current.

        It waits until the values are complete. If no node answers, it starts from the file `cache`,
        or else raises `UnavailableError` after `retry_for`. With `renewals=False`, the node
        doesn't send the writes that only renew a TTL.
        """
        return Opening(View(self._nodes, self._follower(prefix, cache, renewals))._open)

    def hold(self, key: str, value: str | bytes, *, ttl: float) -> Opening[Hold]:
        """Sets a key for `ttl` seconds, renews it in the background, and removes it at the end."""
        path = f"{self._path}/keys/{segment(key)}"
        return Opening(Hold(self._nodes, path, key, encode(value), ttl)._open)

    def messages(
        self,
        *,
        since: str | None = None,
        reader: str | None = None,
        auto_confirm: bool | None = None,
    ) -> Subscription[Message]:
        """Follows the topic since "now" (the default), "start", or a message's position.

        A reader is a durable consumer: it resumes after its last acknowledged message, and a new
        one begins at "start" by default. It needs `auto_confirm`. With `True`, asking for the next
        message acknowledges the previous one. With `False`, only `Subscription.confirm` does.
        """
        return self._gossiper.messages(
            self._pattern, since=since, reader=reader, auto_confirm=auto_confirm
        )

    def history(self, *, since: str = "start") -> Subscription[Message]:
        """Yields the stored messages, and then ends."""
        return self._gossiper.history(self._pattern, since=since)

    def latest(self, *, prefix: str = "") -> Latest:
        """Yields the value of each key that begins with `prefix`, and then the changes."""
        return self._gossiper.latest(self._pattern, prefix=prefix)

    def _follower(
        self, prefix: str, cache: str | os.PathLike[str] | None, renewals: bool
    ) -> Follower:
        if not isinstance(renewals, bool):
            raise TypeError(f"renewals must be True or False, but got {renewals!r}")
        file = None if cache is None else Cache(cache, self.name, prefix)
        return Follower(self._nodes, self._pattern, prefix_of(prefix), file, renewals)

    async def _revisions(self, key: str, limit: int) -> AsyncGenerator[Revision, None]:
        path = f"{self._path}/history/{segment(key)}"
        request = Request("GET", path, {"limit": limit})
        while True:
            page = json_of(await self._nodes.request(request), "changes")
            for data in page["changes"]:
                yield revision_of(data)
            if not page["more"]:
                return
            request.query["after"] = page["next"]

    def _write(
        self,
        method: str,
        path: str,
        body: bytes | None,
        reach: int | None,
        zones: int | None,
        wait: float,
    ) -> Request:
        request = Request(method, f"{self._path}/{path}", body=body)
        wanted = {name: it for name, it in [("reach", reach), ("zones", zones)] if it is not None}
        if wanted:
            request.query = {**wanted, "timeout": duration("reach_timeout", wait)}
            request.wait = wait
        return request

    async def _send(
        self, kind: type[R], request: Request, key: str | None, retry: bool = True
    ) -> R:
        """Makes a write, and returns its receipt if the write has reached enough nodes."""
        key = random_key() if key is None else key
        response = await send_once(self._nodes, request, key, retry)
        field = "id" if kind is Receipt else "ids"
        answer, reached = json_of(response, field), response.status_code != ACCEPTED
        at, lacking, zones = (answer.get(name, []) for name in ("at", "lacking", "zones"))
        receipt = kind(reached, at, lacking, answer[field], zones=zones)
        if reached:
            return receipt
        wanted = [f"{it}={request.query[it]}" for it in ("reach", "zones") if it in request.query]
        raise ReachError(
            f"the write is stored at {', '.join(at) or 'its node'}, and isn't undone, "
            f"but it hasn't met {' and '.join(wanted)} within {request.wait:g} s",
            receipt,
            key,
        )
