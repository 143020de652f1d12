"""Sends single requests with aiohttp.

aiohttp has the connection pool, the race between a name's addresses, and the proxies. Three of its
habits don't suit this client, and the subclasses below change them:

- It repeats a PUT or a DELETE after a lost connection, but only `_retries.py` may decide that.
- It sends the rest of a cancelled request before it closes the socket, however long that takes.
- Its finalizers close connections, which in the child of a fork still belong to the parent.
"""

import asyncio
import io
import json
import logging
import socket
import ssl
import warnings
from collections.abc import Callable, Mapping
from functools import cache
from typing import Any
from weakref import WeakSet

import aiohttp
from aiohttp.connector import Connection
from yarl import URL

from ._http import ConnectError, LinkError, Response
from ._proxies import Proxy

# An idle connection expires after these seconds, which is before a node or a usual proxy closes it.
IDLE_MAX = 5.0
# aiohttp warns of a larger body unless it can send that body in parts.
WHOLE_BODY_MAX = 1 << 20
# A proxy may add a long header, such as a content security policy. aiohttp's own limit is 8 KiB.
HEADER_MAX = 64 << 10
SOCKS_PORT = 1080
NO_TIMEOUT = aiohttp.ClientTimeout(total=None)
# aiohttp raises `RuntimeError` if it has closed the connection because of an invalid chunk.
READ_ERRORS = (aiohttp.ClientError, aiohttp.http.HttpProcessingError, OSError, RuntimeError)
_log = logging.getLogger("gossiper.http")


class _Answer(Response):
    def __init__(self, url: str, raw: aiohttp.ClientResponse) -> None:
        self.url, self._raw = url, raw
        self.status_code, self.reason_phrase = raw.status, raw.reason
        self.headers = raw.headers
        self.is_success = 200 <= raw.status < 300
        self.content = b""
        self._json: Any = None

    def json(self) -> Any:
        if self._json is None:
            self._json = json.loads(self.content.decode())
        return self._json

    async def read_chunk(self) -> bytes:
        try:
            return await self._raw.content.readany()
        except READ_ERRORS as error:
            # aiohttp reports a failure ahead of the data that has arrived before it. That data may
            # have the last messages of a dead node, which no other node can send. No public method
            # returns it, and pausing the socket between reads loses it with uvloop and TLS.
            rest = getattr(self._raw.content, "_buffer", None)
            if rest and not self._raw.content.is_eof():
                chunk = b"".join(rest)
                rest.clear()
                return chunk
            raise LinkError("connection lost") from error

    async def read(self, on_chunk: Callable[[], None]) -> None:
        chunks = []
        try:
            while not self._raw.content.at_eof():
                chunks.append(await self.read_chunk())
                on_chunk()
        finally:
            self._raw.close()
        self.content = b"".join(chunks)

    async def aclose(self) -> None:
        self._raw.close()


class Session:
    """The connections of one event loop that go through the same proxy, or through none."""

    def __init__(self, tls: ssl.SSLContext, proxy: Proxy | None) -> None:
        # The callers limit the requests. A shared name lookup would outlive a cancelled request.
        options: dict[str, Any] = {"limit": 0, "use_dns_cache": False}
        options |= {"ssl": tls, "keepalive_timeout": IDLE_MAX}
        if proxy and proxy.is_socks:
            options["rdns"] = True  # The proxy resolves the names.
            url = URL(proxy.url)
            connector = socks_connector()(
                url.host,
                url.port or SOCKS_PORT,
                username=url.user,
                password=url.password,
                **options,
            )
        else:
            # If aiodns is installed, the default resolver bypasses the event loop and libc.
            connector = _Connector(resolver=aiohttp.ThreadedResolver(), **options)
        self._connector: _Connector = connector
        self._session = _Session(
            connector=connector,
            proxy=proxy.url if proxy and not proxy.is_socks else None,
            timeout=NO_TIMEOUT,
            # A load balancer may use a cookie to keep a client at one node, also at an IP address.
            # By default, aiohttp would put quotes around a value in Base64.
            cookie_jar=aiohttp.CookieJar(unsafe=True, quote_cookie=False),
            max_line_size=HEADER_MAX,
            max_field_size=HEADER_MAX,
            response_class=_Response,
            middlewares=[_fail_without_retry],
        )

    async def send(
        self, method: str, url: str, headers: Mapping[str, str], body: bytes | None = None
    ) -> Response:
        """Sends the request once, and returns when the head of the answer has arrived."""
        if self._session.closed:
            raise ConnectError("the client is closed")
        data = io.BytesIO(body) if body and len(body) > WHOLE_BODY_MAX else body
        try:
            raw = await self._session.request(
                method, URL(url, encoded=True), headers=headers, data=data, allow_redirects=False
            )
        except aiohttp.ClientError as error:
            raise LinkError(_reason_of(error)) from error
        _log.debug("%s %s: %d", method, url, raw.status)
        return _Answer(url, raw)

    def drop_closed(self) -> None:
        """Drops the idle connections that a peer has closed while the event loop stood still."""
        self._connector.drop_closed()

    async def aclose(self) -> None:
        await self._session.close()


async def _fail_without_retry(
    request: aiohttp.ClientRequest, send: aiohttp.ClientHandlerType
) -> aiohttp.ClientResponse:
    """aiohttp repeats a request only after an error of its own classes."""
    try:
        return await send(request)
    except (aiohttp.ClientError, OSError) as error:
        raise LinkError(_reason_of(error)) from error


def _reason_of(error: Exception) -> str:
    """The texts of aiohttp repeat the URL, and have the representations of its objects."""
    if isinstance(error, aiohttp.ClientHttpProxyError):
        return f"{error.status} {error.message}"
    if isinstance(error, aiohttp.ClientResponseError):
        return "the answer isn't valid HTTP"
    if isinstance(error, aiohttp.ClientConnectorError):
        error = error.__cause__ if isinstance(error.__cause__, Exception) else error.os_error
    elif isinstance(error, aiohttp.ClientConnectionError):
        return "connection lost"
    return str(error) or "connection lost"


def _do_nothing(self: object, _warnings: Any = None) -> None:
    """Replaces a finalizer. A pool closes when its event loop ends, or else with the process."""


class _Response(aiohttp.ClientResponse):
    __del__ = _do_nothing


class _Connection(Connection):
    __del__ = _do_nothing

    def close(self) -> None:
        if self.transport:
            self.transport.abort()
        super().close()


class _Connector(aiohttp.TCPConnector):
    __del__ = _do_nothing

    def __init__(self, *args: Any, **options: Any) -> None:
        super().__init__(*args, **options)
        self._lent: WeakSet[Connection] = WeakSet()
        self._used: WeakSet[Any] = WeakSet()
        """The protocol of each connection that has carried a request."""

    async def close(self, *, abort_ssl: bool = True) -> None:
        for connection in list(self._lent):
            connection.close()
        await super().close(abort_ssl=abort_ssl)

    def drop_closed(self) -> None:
        for protocol in set(self._used) - {it.protocol for it in self._lent}:
            if protocol.is_connected() and not _is_silent(protocol.transport):
                protocol.transport.abort()

    async def connect(self, *args: Any, **options: Any) -> Connection:
        try:
            connection = await super().connect(*args, **options)
        except Exception as error:
            # The text of a proxy's refusal has the proxy's URL, with its password.
            cause = None if isinstance(error, aiohttp.ClientResponseError) else error
            raise ConnectError(_reason_of(error)) from cause
        connection.__class__ = _Connection
        self._lent.add(connection)
        self._used.add(connection.protocol)
        return connection


def _is_silent(transport: asyncio.Transport) -> bool:
    """Asks the kernel. All that can arrive on an idle connection is the news of its end."""
    if not (shared := transport.get_extra_info("socket")):
        return False
    try:
        # An event loop's socket can't be read, but its duplicate can.
        with shared.dup() as duplicate:
            duplicate.recv(1, socket.MSG_PEEK)
    except OSError as error:
        return isinstance(error, BlockingIOError)
    return False


with warnings.catch_warnings(action="ignore", category=DeprecationWarning):

    class _Session(aiohttp.ClientSession):
        __del__ = _do_nothing


@cache
def socks_connector() -> Any:
    """Returns the class for SOCKS proxies. It raises `ImportError` without the extra `socks`."""
    from aiohttp_socks import ProxyConnector

    return type("SocksConnector", (_Connector, ProxyConnector), {})
