"""Sends requests to one node until it fails, and then to the next."""

import asyncio
import logging
import random
import re
import ssl
import time
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field
from typing import Any
from urllib.parse import quote

import httpx

from ._errors import GossiperError, RefusedError, UnavailableError

log = logging.getLogger("gossiper")

EVENTS = "text/event-stream"
# Further requests wait for their turn. Streams don't count. The number is a guess.
REQUESTS_MAX = 16
# The first and the longest pause between attempts, in seconds. Both are guesses.
PAUSE_MIN, PAUSE_MAX = 0.05, 2.0
# A proxy from the environment would look for these on its own machine, and see the token.
DIRECT = {"all://localhost": None, "all://127.0.0.1": None, "all://[::1]": None}


class NotCaughtUpError(GossiperError):
    """`/v1/caught-up` has timed out. That is no reason to leave the node."""


@dataclass
class Request:
    method: str
    path: str
    query: dict[str, Any] = field(default_factory=dict)
    body: bytes | None = None
    headers: dict[bytes, bytes] = field(default_factory=dict)
    expects: str | None = "application/json"
    """The type of the answer, or `None` if it has no content."""
    wait: float = 0
    """How long the node may hold its answer back on purpose."""


def segment(name: str) -> str:
    if not isinstance(name, str):
        raise TypeError(f"a name or key must be str, but got {type(name).__name__}")
    if name in ("", ".", ".."):
        raise ValueError(f"{name!r} can't be the name of a topic, key, or reader")
    return quote(name, safe="")


def header(what: str, value: str) -> bytes:
    if not isinstance(value, str):
        raise TypeError(f"{what} must be str, but got {type(value).__name__}")
    if not value or not value.isprintable() or value != value.strip():
        raise ValueError(f"{what} must be printable, not empty, and without spaces around it")
    return value.encode()


async def pause(failures: int) -> None:
    longest = min(PAUSE_MIN * 2 ** min(failures - 1, 16), PAUSE_MAX)
    await asyncio.sleep(random.uniform(longest / 2, longest))


class Nodes:
    def __init__(
        self,
        urls: Sequence[str],
        token: str | None,
        timeout: float,
        retry_for: float,
        idle_timeout: float,
        verify: ssl.SSLContext | bool,
    ) -> None:
        self._logins = dict(map(_split_login, urls))
        self._urls = list(self._logins)
        if not self._urls:
            raise ValueError("expected at least one URL")
        self.timeout, self.retry_for, self.idle_timeout = timeout, retry_for, idle_timeout
        self._turns = asyncio.Semaphore(REQUESTS_MAX)
        headers = {}
        if token is not None:
            if any(self._logins.values()):
                raise ValueError("use a token or a password in the URL, not both")
            headers[b"Authorization"] = b"Bearer " + header("a token", token.strip())
        self.http = httpx.AsyncClient(
            headers=headers,
            verify=verify,
            timeout=None,
            limits=httpx.Limits(max_connections=None),
            mounts=DIRECT,
        )

    @property
    def current(self) -> str:
        return self._urls[0]

    @property
    def count(self) -> int:
        return len(self._urls)

    def avoid(self, url: str) -> None:
        self._urls.remove(url)
        self._urls.append(url)

    def check_open(self) -> None:
        if self.http.is_closed:
            raise GossiperError("the client is closed")

    @asynccontextmanager
    async def attempt(self, url: str, seconds: float) -> AsyncIterator[None]:
        """Limits the time of some I/O, and moves on to the next node if it fails."""
        self.check_open()
        try:
            async with asyncio.timeout(seconds):
                yield
        except (httpx.RequestError, OSError, UnavailableError) as error:
            self.avoid(url)
            late = isinstance(error, TimeoutError)
            reason = f"no answer for {seconds:g} s" if late else str(error) or "connection lost"
            raise UnavailableError(f"{url}: {reason}") from error

    async def send(self, url: str, request: Request) -> httpx.Response:
        """Makes one attempt. The caller must close an event stream."""
        built = self.http.build_request(
            request.method,
            url + request.path,
            params=request.query,
            content=request.body,
            headers=request.headers,
        )
        async with self.attempt(url, self.timeout + request.wait):
            response = await self.http.send(
                built, auth=self._logins[url], stream=request.expects == EVENTS
            )
            kind = response.headers.get("content-type", "")
            fits = (
                kind.startswith(request.expects) if request.expects else response.status_code == 204
            )
            if response.is_success and fits:
                return response
            await response.aread()
            reason = _reason_of(response)
            if reason is None:
                # This isn't a node, so the next request should go elsewhere.
                self.avoid(url)
            elif reason == "the node hasn't caught up yet":
                raise NotCaughtUpError(reason)
            raise _error_of(url, response, reason)

    async def request(
        self, request: Request, *, retry: bool = True, retry_for: float | None = None
    ) -> httpx.Response:
        """Retries until the time is up, and at least until there was one attempt per node."""
        end = time.monotonic() + (self.retry_for if retry_for is None else retry_for)
        failures = 0
        while True:
            try:
                async with self._turns:
                    return await self.send(self.current, request)
            except UnavailableError as error:
                failures += 1
                if not retry or (failures >= self.count and time.monotonic() >= end):
                    raise
                log.info("%s; retrying", error)
            await pause(failures)


def _split_login(text: str) -> tuple[str, tuple[str, str] | None]:
    """Checks a URL, and takes the user and password out, so that logs don't show them."""
    with suppress(httpx.InvalidURL):
        url = httpx.URL(text)
        has_address = url.host and 0 <= (url.port or 0) < 2**16
        if url.scheme in ("http", "https") and has_address and set(text).isdisjoint("?#, "):
            login = (url.username, url.password) if url.userinfo else None
            return str(url.copy_with(userinfo=b"")).rstrip("/"), login
    shown = re.sub(r"//.*@", "//", text)
    raise ValueError(f"expected a URL such as http://127.0.0.1:8080, but got {shown!r}")


def _reason_of(response: httpx.Response) -> str | None:
    try:
        return str(response.json()["error"])
    except (ValueError, LookupError, TypeError):
        return None


def _error_of(url: str, response: httpx.Response, reason: str | None) -> GossiperError:
    status = response.status_code
    if response.has_redirect_location:
        return GossiperError(f"{url} redirects to {response.headers['location']}")
    if not response.is_error:
        return GossiperError(f"{url} doesn't answer like a node")
    if status >= 500 or status in (408, 429):
        return UnavailableError(f"{reason or response.reason_phrase} (HTTP {status})")
    return RefusedError(reason or f"{url}: {response.reason_phrase}", status)
