"""Connections, for each event loop and process that uses a client."""

import asyncio
import os
from collections.abc import AsyncGenerator, Callable, Coroutine
from typing import Any, NamedTuple, Protocol
from weakref import WeakSet

from ._errors import GossiperError, log
from ._renewals import Renewals
from ._routes import Routes
from ._search import Search
from ._tasks import anyio_shield, finish

# How many streams connect to one node at a time. Hundreds of TLS handshakes would all time out.
OPENINGS_MAX = 32


class Home(NamedTuple):
    """Sockets, tasks, and locks work only in the event loop and process that made them."""

    pid: int
    loop: asyncio.AbstractEventLoop

    @staticmethod
    def current() -> "Home":
        try:
            return Home(os.getpid(), asyncio.get_running_loop())
        except RuntimeError:
            raise GossiperError("this client needs asyncio: elsewhere, use gossiper.sync") from None

    async def close(self, work: Callable[[], Coroutine[Any, Any, None]], timeout: float) -> None:
        """Runs `work` there, if that is possible. Another loop may stop before it gets to it."""
        if self == Home.current():
            await work()
        elif self.pid == os.getpid() and self.loop.is_running():
            future = asyncio.run_coroutine_threadsafe(work(), self.loop)
            with anyio_shield():
                await asyncio.wait([asyncio.wrap_future(future)], timeout=timeout)


class Closable(Protocol):
    async def aclose(self) -> None: ...


class Pool:
    """The connections and subscriptions of one client in one `Home`.

    It closes with the client, or when `asyncio.run` ends its loop. The child of a fork must leave
    an inherited pool alone, because the parent still uses the sockets.
    """

    def __init__(self, routes: Routes, max_requests: int) -> None:
        self.home = Home.current()
        sessions = {proxy: routes.new_session(proxy) for proxy in set(routes.proxies.values())}
        self.http = {url: sessions[proxy] for url, proxy in routes.proxies.items()}
        self.subscriptions: set[Closable] = set()
        self.residents: dict[int, Closable] = {}
        """Views and holds, by `id`. A view is a mapping, so it has no hash."""
        self.turns = asyncio.Semaphore(max_requests)
        self.slow_turns = asyncio.Semaphore(max_requests)
        """For writes that wait for other nodes, so that they can't hold up the other requests."""
        self.openings = {url: asyncio.Semaphore(OPENINGS_MAX) for url in self.http}
        self.renewals = Renewals(max_requests)
        self.searches: dict[str, Search] = {}
        """The last search for a better node, by the URL of the isolated node."""
        self.is_closed = False
        self._lifetime: AsyncGenerator[None, None] | None = None

    @property
    def users(self) -> list[Closable]:
        return [*self.subscriptions, *self.residents.values()]

    async def open(self) -> None:
        _open_pools.add(self)
        self._lifetime = self._live()
        await anext(self._lifetime)

    async def aclose(self) -> None:
        await (self._lifetime.aclose() if self._lifetime else self._close())

    async def _live(self) -> AsyncGenerator[None, None]:
        """A loop has no hook for its end, except that it closes the unfinished generators."""
        try:
            yield
        finally:
            self._lifetime = None
            await self._close()

    async def _close(self) -> None:
        _open_pools.discard(self)
        try:
            await asyncio.gather(*(user.aclose() for user in self.users))
            await asyncio.gather(*(search.aclose() for search in self.searches.values()))
        finally:
            self.is_closed = True
            for session in self.http.values():
                await session.aclose()


class Pools:
    def __init__(self, routes: Routes, max_requests: int) -> None:
        self._routes, self._max_requests = routes, max_requests
        self._pools: dict[Home, Pool] = {}
        self._is_closed = False

    @property
    def is_closed(self) -> bool:
        return self._is_closed

    def check_open(self) -> None:
        if self._is_closed:
            raise GossiperError("the client is closed")

    async def current(self) -> Pool:
        self.check_open()
        home = Home.current()
        if home not in self._pools or self._pools[home].is_closed:
            for other in list(self._pools):
                if other.loop.is_closed():
                    self._pools.pop(other, None)
            self._pools[home] = Pool(self._routes, self._max_requests)
            await self._pools[home].open()
        return self._pools[home]

    async def aclose(self, timeout: float) -> None:
        if self._pools:
            await finish(asyncio.create_task(self._close(timeout)), timeout)
        self._is_closed = True

    async def _close(self, timeout: float) -> None:
        pools = list(self._pools.values())
        try:
            # These end first, because they still send acknowledgements and removals.
            await asyncio.gather(*(it.aclose() for pool in pools for it in pool.users))
        finally:
            self._is_closed = True
            for pool in list(self._pools.values()):
                await pool.home.close(pool.aclose, timeout)


_open_pools: WeakSet[Pool] = WeakSet()


def _warn_of_fork() -> None:
    """A child that never touches the subscription gets no error, and would just miss changes."""
    for pool in list(_open_pools):
        if pool.subscriptions and pool.home.pid == os.getpid():
            _open_pools.discard(pool)
            log.warning(
                "the process has forked, but its subscriptions continue only in the parent: "
                "if workers need them, subscribe after the fork"
            )


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_parent=_warn_of_fork)
