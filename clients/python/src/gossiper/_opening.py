"""The result of `view()` and `hold()`."""

from collections.abc import Callable, Coroutine, Generator
from typing import Any, Generic, TypeVar

from ._pools import Closable

T = TypeVar("T", bound=Closable)


class Opening(Generic[T]):
    """Use it with `await`, or with `async with` to close the result at the end."""

    def __init__(self, open: Callable[[], Coroutine[Any, Any, T]]) -> None:
        self._open = open

    def __await__(self) -> Generator[Any, None, T]:
        return self._open().__await__()

    async def __aenter__(self) -> T:
        self._result = await self._open()
        return self._result

    async def __aexit__(self, *_: object) -> None:
        await self._result.aclose()
