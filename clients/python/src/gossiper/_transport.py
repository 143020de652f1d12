"""Connects httpx to the nodes, with a lighter path for the streams of views.

A view gets a heartbeat every second. Passing it through httpcore and anyio takes about 0.3 ms, so
a few hundred idle views would keep a program busy. Here, a heartbeat needn't wake any task.
"""

import asyncio
import ssl
from collections import deque
from collections.abc import AsyncIterator, Callable
from typing import cast

import h11
import httpx

from ._addresses import connect_first, is_name
from ._links import Links
from ._proxies import Proxy

# The name of an extension. A request with it asks for a `Body`, and its response may have that.
LIGHT = "gossiper.light"
HEARTBEAT = b":\n\n"
FRAMED_HEARTBEAT = b"3\r\n" + HEARTBEAT + b"\r\n"


class Body(asyncio.Protocol, httpx.AsyncByteStream):
    """The response on a connection that serves one GET request."""

    def __init__(self) -> None:
        self.absorb: Callable[[], bool] = lambda: False
        """Takes a heartbeat while the reader waits, or returns `False` to pass it on."""
        self._http = h11.Connection(h11.CLIENT)
        self._transport: asyncio.Transport
        self._is_connected = False
        self._received: deque[bytes] = deque()
        self._news = asyncio.Event()
        self._is_between_chunks = False
        self._is_waiting = False

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        self._is_connected = True

    def data_received(self, data: bytes) -> None:
        is_heartbeat = self._is_between_chunks and data == FRAMED_HEARTBEAT
        if is_heartbeat and self._is_waiting and self.absorb():
            return
        if self._received:
            self._transport.pause_reading()
        self._pass_on(data)

    def connection_lost(self, exc: Exception | None) -> None:
        self._pass_on(b"")

    async def exchange(self, request: httpx.Request) -> httpx.Response:
        head = h11.Request(method="GET", target=request.url.raw_path, headers=request.headers.raw)
        self._transport.write(self._http.send(head) or b"")
        self._http.send(h11.EndOfMessage())
        while not isinstance(answer := await self._next(), h11.Response):
            pass
        extensions = {LIGHT: self, "reason_phrase": answer.reason}
        headers = answer.headers.raw_items()
        return httpx.Response(
            answer.status_code, headers=headers, stream=self, extensions=extensions
        )

    async def __aiter__(self) -> AsyncIterator[bytes]:
        while isinstance(event := await self._next(), h11.Data):
            self._is_between_chunks = event.chunk_end and self._http.trailing_data[0] == b"\r\n"
            yield bytes(event.data)

    async def aclose(self) -> None:
        if self._is_connected:
            self._transport.abort()

    def _pass_on(self, data: bytes) -> None:
        self._received.append(data)
        self._is_waiting = False
        self._news.set()

    async def _next(self) -> object:
        try:
            while (event := self._http.next_event()) is h11.NEED_DATA:
                if not self._received:
                    self._is_waiting = True
                    self._news.clear()
                    self._transport.resume_reading()
                    await self._news.wait()
                self._is_between_chunks = False
                self._http.receive_data(self._received.popleft())
        except h11.RemoteProtocolError as error:
            _, is_closed = self._http.trailing_data
            raise httpx.RemoteProtocolError("" if is_closed else str(error)) from error
        return event


class Transport(httpx.AsyncBaseTransport):
    """Each new connection trusts the certificates that `tls` returns at that time."""

    def __init__(self, tls: Callable[[], ssl.SSLContext], proxy: Proxy | None) -> None:
        self._tls, self._proxy = tls, proxy
        self._links = Links(tls, proxy)

    async def handle_async_request(self, request: httpx.Request) -> httpx.Response:
        if self._proxy or not request.extensions.get(LIGHT):
            return await self._links.send(request)
        url, is_secure = request.url, request.url.scheme == "https"
        host, port = url.raw_host.decode(), url.port or (443 if is_secure else 80)
        body, tls = Body(), self._tls() if is_secure else None
        try:
            await _connect(body, host, port, tls)
            return await body.exchange(request)
        except BaseException:
            await body.aclose()
            raise

    async def aclose(self) -> None:
        await self._links.aclose()


async def _connect(body: Body, host: str, port: int, tls: ssl.SSLContext | None) -> None:
    loop = asyncio.get_running_loop()
    # Other event loops, such as uvloop, connect in their own way, one address after another.
    if is_name(host) and isinstance(loop, asyncio.BaseEventLoop):
        winner = await connect_first(host, port)
        name = host if tls else None
        await loop.create_connection(lambda: body, sock=winner, ssl=tls, server_hostname=name)
    else:
        await loop.create_connection(lambda: body, host, port, ssl=tls)
