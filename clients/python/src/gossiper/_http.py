"""The HTTP types that the rest of the client uses. `_session.py` implements them with aiohttp."""

from collections.abc import Callable, Mapping
from typing import Any, Protocol


class LinkError(Exception):
    """The connection has failed, or the answer isn't HTTP."""


class ConnectError(LinkError):
    """No connection was made, so the request hasn't left."""


class Response(Protocol):
    """An answer whose head has arrived. The caller must read it whole, or close it."""

    url: str
    status_code: int
    reason_phrase: str | None
    headers: Mapping[str, str]
    is_success: bool
    content: bytes
    """The body, after `read`."""

    def json(self) -> Any: ...

    async def read_chunk(self) -> bytes:
        """Returns the next part of the body, or nothing at its end."""

    async def read(self, on_chunk: Callable[[], None]) -> None: ...

    async def aclose(self) -> None:
        """After a whole answer, the connection is back in the pool already, and stays open."""
