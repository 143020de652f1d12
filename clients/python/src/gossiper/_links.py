"""A pool of connections that stays sound wherever a request is cancelled.

httpcore's pool doesn't. If a cancellation arrives during a TLS handshake, just after a connection
has opened, or while a response closes, that pool keeps the connection but never uses or closes it.
So each connection here has its own httpx transport, which is only reused after a whole answer.
"""

import socket
import ssl
import traceback
from collections import defaultdict, deque
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import suppress
from functools import partial
from typing import Any

import anyio
import httpx

from . import _clock
from ._proxies import Proxy

# An idle connection expires after these seconds, as in httpx.
IDLE_MAX = 5.0


def _dropped_stream(error: BaseException) -> Any:
    """Returns the stream that anyio had connected when the error interrupted it, or `None`.

    Older versions of anyio connect in a task of their own. If the caller is cancelled just after
    that task has connected, they drop the open stream, and only the traceback has it.
    """
    for frame, _ in traceback.walk_tb(error.__traceback__):
        if frame.f_code.co_name == "connect_tcp" and "connected_stream" in frame.f_locals:
            return frame.f_locals["connected_stream"]
    return None


class Link:
    """At most one connection, for one request at a time. It reconnects if the server has closed."""

    def __init__(self, tls: ssl.SSLContext, proxy: Proxy | None) -> None:
        self.idle_since = 0.0
        self._http = httpx.AsyncHTTPTransport(
            verify=tls, proxy=None if proxy is None else httpx.Proxy(proxy.url)
        )
        self._tcp: Any = None
        """The last TCP stream. httpcore only takes charge of it after the handshakes."""
        self._socket: socket.socket | None = None

    async def send(self, request: httpx.Request) -> httpx.Response:
        request.extensions["trace"] = self._trace
        return await self._http.handle_async_request(request)

    async def aclose(self) -> None:
        """Shuts the socket down before the first suspension, so no cancellation keeps it open.

        Closing a stream isn't enough. asyncio first waits until the peer has read all data, and
        older versions of anyio only end that wait after a suspension. A shutdown fails the write.
        """
        tcp, self._tcp = self._tcp, None
        raw, self._socket = self._socket, None
        if raw is not None and raw.fileno() >= 0:
            # uvloop's socket objects refuse a shutdown, but their duplicates are real sockets.
            with suppress(OSError), raw.dup() as duplicate:
                duplicate.shutdown(socket.SHUT_RDWR)
        with anyio.CancelScope(shield=True):
            if tcp is not None:
                await tcp.aclose()
            await self._http.aclose()

    async def _trace(self, event: str, info: dict[str, Any]) -> None:
        if event.endswith(".connect_tcp.complete"):
            self._tcp = info["return_value"]
            self._socket = self._tcp.get_extra_info("socket")
        elif event.endswith(".connect_tcp.failed"):
            self._tcp = _dropped_stream(info["exception"])


class Links:
    """Each new connection trusts the certificates that `tls` returns at that time."""

    def __init__(self, tls: Callable[[], ssl.SSLContext], proxy: Proxy | None) -> None:
        self._tls, self._proxy = tls, proxy
        self._all: set[Link] = set()
        self._idle: defaultdict[object, deque[Link]] = defaultdict(deque)
        """By certificates and origin, with the most recently used link last."""
        # This raises at once if httpx can't use the proxy.
        Link(tls(), proxy)

    async def send(self, request: httpx.Request) -> httpx.Response:
        """The caller must close the response."""
        await self._close_expired()
        tls = self._tls()
        idle = self._idle[tls, request.url.scheme, request.url.netloc]
        link = idle.pop() if idle else Link(tls, self._proxy)
        self._all.add(link)
        release = partial(self._release, link, idle)
        try:
            response = await link.send(request)
        except BaseException:
            await release(False)
            raise
        if response.is_closed:  # A mock has made it.
            await release(True)
        else:
            assert isinstance(response.stream, httpx.AsyncByteStream)
            response.stream = _Releasing(response.stream, release)
        return response

    async def aclose(self) -> None:
        self._idle.clear()
        while self._all:
            await self._all.pop().aclose()

    async def _release(self, link: Link, idle: deque[Link], is_reusable: bool) -> None:
        if is_reusable and link in self._all:
            link.idle_since = _clock.now()
            idle.append(link)
        else:
            await self._close(link)

    async def _close_expired(self) -> None:
        for idle in list(self._idle.values()):
            while idle and _clock.now() >= idle[0].idle_since + IDLE_MAX:
                await self._close(idle.popleft())

    async def _close(self, link: Link) -> None:
        self._all.discard(link)
        await link.aclose()


class _Releasing(httpx.AsyncByteStream):
    """A response's body. When it closes, `release` learns whether the link can be reused."""

    def __init__(
        self, stream: httpx.AsyncByteStream, release: Callable[[bool], Awaitable[None]]
    ) -> None:
        self._stream, self._release = stream, release
        self._is_read = False

    async def __aiter__(self) -> AsyncIterator[bytes]:
        async for chunk in self._stream:
            yield chunk
        self._is_read = True

    async def aclose(self) -> None:
        is_reusable = False
        try:
            await self._stream.aclose()
            is_reusable = self._is_read
        finally:
            await self._release(is_reusable)
