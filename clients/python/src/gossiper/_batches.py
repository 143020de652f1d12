"""Writes any number of changes to a topic's keys, in as few requests as possible."""

import asyncio
import base64
import copy
import json
import re
from collections.abc import Iterable
from typing import Any, NamedTuple

from ._arguments import segment
from ._errors import GossiperError, RefusedError, UnavailableError, log
from ._models import json_of, payload_fields
from ._nodes import Nodes, Request
from ._writes import random_key, send_once

# A node's limits for one batch.
LINES_MAX, BYTES_MAX = 10_000, 16 << 20
# After a batch was too large, the next ones are this many times smaller. Two such steps lead from
# the largest batch to nginx's default limit.
SHRINK = 4
TOO_LARGE = 413
# A URL can't name these keys, so they always go in a batch.
DOTS = (".", "..")
# JSON takes six bytes for each of these.
CONTROL = re.compile(rb"[\x00-\x07\x0b\x0e-\x1f]")
ENCODER = json.JSONEncoder(ensure_ascii=False, separators=(",", ":"))
RERUN = "it is safe to run the import again, which makes the rest"


class Write(NamedTuple):
    key: str
    payload: bytes | None = None
    """Without a payload, the write removes the key."""
    lifetime_ms: int | None = None


async def write_all(nodes: Nodes, path: str, writes: Iterable[Write]) -> None:
    """Stores the values in their order, and then the removals. No key may come twice.

    It stops at the first write that fails. The error then says how far the job has come.
    """
    job = _Job(nodes, path, sorted(writes, key=lambda it: it.payload is None))
    try:
        await job.run()
    except GossiperError as error:
        raise _explained(error, f"{job.progress}; {RERUN}", job.is_in_doubt) from error
    except asyncio.CancelledError:
        log.warning("%s; %s", job.progress, RERUN)
        raise


class _Job:
    """Sends one request at a time, so that no removal overtakes a value."""

    def __init__(self, nodes: Nodes, path: str, writes: list[Write]) -> None:
        self._nodes, self._path, self._writes = nodes, path, writes
        self._done = 0
        self._doubted = 0
        """The writes before this index were in a request that may still take effect."""
        self._bytes_max = BYTES_MAX
        self._has_warned = False
        self._idempotency_key = random_key()
        """A node remembers it for each key, so it recognizes a write in a smaller batch, too."""

    @property
    def progress(self) -> str:
        return f"stopped after at least {self._done} of {len(self._writes)} changes"

    @property
    def is_in_doubt(self) -> bool:
        """Whether a write that doesn't count as done may still take effect."""
        return self._done < self._doubted

    async def run(self) -> None:
        while self._done < len(self._writes):
            lines = self._next_lines()
            if len(lines) < len(self._writes):
                self._warn(f"a request has at most {LINES_MAX} changes and {BYTES_MAX >> 20} MiB")
            if len(lines) == 1:
                await self._send_one()
            else:
                await self._send_batch(lines)

    def _next_lines(self) -> list[bytes]:
        """Returns at least one line, however small the limit is."""
        lines: list[bytes] = []
        size = 0
        for index in range(self._done, min(self._done + LINES_MAX, len(self._writes))):
            line = _line_of(self._writes[index])
            size += len(line)
            if lines and size > self._bytes_max:
                break
            lines.append(line)
        return lines

    async def _send_batch(self, lines: list[bytes]) -> None:
        """If the batch doesn't get through, but a smaller one may, it only lowers the limit."""
        body = b"".join(lines)
        try:
            request = Request("POST", f"{self._path}/keys", body=body)
            await self._send(request, "ids", count=len(lines))
            self._done += len(lines)
        except RefusedError as error:
            if error.status != TOO_LARGE:
                raise
            self._bytes_max = len(body) // SHRINK
            self._warn(f"a request of {len(body)} bytes is too large ({error._describe()})")
        except UnavailableError as error:
            # A slow link, or a proxy that hangs up on large bodies, looks like an outage.
            # If a single change gets through right away, it was none.
            await self._send_one(retry_for=0)
            self._bytes_max = len(body) // SHRINK
            self._warn(f"a request of {len(body)} bytes has failed ({error._describe()})")

    async def _send_one(self, retry_for: float | None = None) -> None:
        """The body of such a request is no larger than the value, so it passes more proxies."""
        write = self._writes[self._done]
        if write.key in DOTS:
            request = Request("POST", f"{self._path}/keys", body=_line_of(write))
            await self._send(request, "ids", retry_for)
        else:
            method = "DELETE" if write.payload is None else "PUT"
            query = {"lifetime": f"{write.lifetime_ms}ms"} if write.lifetime_ms else {}
            path = f"{self._path}/keys/{segment(write.key)}"
            request = Request(method, path, query, write.payload)
            await self._send(request, "id", retry_for)
        self._done += 1

    async def _send(
        self, request: Request, field: str, retry_for: float | None = None, count: int = 1
    ) -> None:
        """Sends a request that has the next `count` writes."""
        key = self._idempotency_key
        try:
            json_of(await send_once(self._nodes, request, key, retry_for=retry_for), field)
        except GossiperError as error:
            if error._is_in_doubt:
                self._doubted = max(self._doubted, self._done + count)
            raise

    def _warn(self, reason: str) -> None:
        if not self._has_warned:
            log.warning(
                "%s, so the keys are written in several requests. "
                "If this job is interrupted, agents can apply a part of the changes",
                reason,
            )
        self._has_warned = True


def _line_of(write: Write) -> bytes:
    line: dict[str, Any] = {"key": write.key}
    if write.payload is None:
        line["removed"] = True
    elif CONTROL.search(write.payload):
        line["payload_base64"] = base64.b64encode(write.payload).decode()
    else:
        line |= payload_fields(write.payload)
    if write.lifetime_ms:
        line["lifetime_ms"] = write.lifetime_ms
    return f"{ENCODER.encode(line)}\n".encode()


def _explained(error: GossiperError, note: str, is_in_doubt: bool) -> GossiperError:
    """Returns a copy with the same class and fields. Other requests may share the original."""
    explained = copy.copy(error)
    explained._is_in_doubt = is_in_doubt
    if isinstance(explained, RefusedError):
        explained.reason = f"{note}: {explained.reason}"
        explained.args = (explained.reason, *error.args[1:])
    else:
        explained.args = (f"{note}: {error._describe()}",)
    return explained
