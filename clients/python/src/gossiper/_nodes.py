"""Sends requests to one node until it fails or is isolated, and then to another."""

import asyncio
import math
import random
from collections.abc import Callable, Coroutine
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from functools import partial
from typing import Any, TypeVar
from urllib.parse import urlencode

from . import _clock
from ._choice import KNOWN_FOR, REFUSED, choose
from ._errors import GossiperError, RefusedError, UnavailableError, log
from ._failures import (
    describe,
    error_of,
    is_denial,
    is_untrusted,
    miss_of,
    reason_and_code,
)
from ._http import LinkError, Response
from ._pools import Pool, Pools
from ._probes import Probes
from ._retries import Cause, Fail, Miss, Pause, Policy, leaves_doubt, next_step, parts_max
from ._routes import Routes
from ._search import STRANDED_FOR, Search
from ._status import ISOLATED, Status, is_from_node
from ._tasks import cancel
from ._vigil import Vigil

T = TypeVar("T")

EVENTS, BYTES, JSON = "text/event-stream", "application/octet-stream", "application/json"
# The first and the longest pause between attempts, in seconds. Both are guesses.
PAUSE_MIN, PAUSE_MAX = 0.05, 2.0
# If the time is up before an attempt begins, these seconds are enough to read what has arrived.
LAST_LOOK = 0.5
# A turn ends after these seconds, so that a hung node behind a load balancer can't take all turns.
OPENING_TURN = 1.0
# A node refuses a longer URL.
URL_MAX = 65_536


@dataclass
class Request:
    method: str
    path: str
    query: dict[str, Any] = field(default_factory=dict)
    body: bytes | None = None
    headers: dict[str, str] = field(default_factory=dict)
    expects: str | None = JSON
    """The type of the answer, or `None` if it has no content."""
    wait: float = 0
    """How long the node may hold its answer back on purpose."""
    check: Callable[[Response], None] = lambda _: None
    """Raises `UnavailableError` if another node may have a better answer."""
    timeout: float = math.inf
    """A limit for the whole of one attempt, if it is below the client's limit for silence."""
    parts_max: float = 0
    """For how many parts of a large body the attempt gets another timeout."""
    work_max: float = 0
    """How long the node may work on the request, provided that it answers probes meanwhile."""
    is_idempotent: bool = False
    """The write has no idempotency key, but a second copy would change nothing."""

    @property
    def may_repeat(self) -> bool:
        """Whether it may be sent again although a node may have carried it out."""
        return self.method == "GET" or self.is_idempotent or "Idempotency-Key" in self.headers

    @property
    def may_move(self) -> bool:
        """Whether it is about keys or messages, instead of one node."""
        return self.path.startswith("/v1/topics/")


MEMBERS = Request("GET", "/v1/members")


def backoff(failures: int) -> float:
    longest = min(PAUSE_MIN * 2 ** min(failures - 1, 16), PAUSE_MAX)
    return random.uniform(longest / 2, longest)


async def pause(failures: int) -> None:
    await asyncio.sleep(backoff(failures))


async def _within(seconds: float, work: Coroutine[Any, Any, T], silence: Callable[[], float]) -> T:
    """`asyncio.timeout` cancels only once, and aiohttp can lose that cancellation.

    `silence` returns the time since the work's last sign of life, which restarts the limit.
    """
    loop, task = asyncio.get_running_loop(), asyncio.create_task(work)
    # `asyncio.wait` would do, but costs more, and this runs for every request.
    ended: asyncio.Future[None] = loop.create_future()
    timer: asyncio.TimerHandle

    def end(_: object = None) -> None:
        if not ended.done():
            ended.set_result(None)

    def check(is_last: bool) -> None:
        nonlocal timer
        # If the process stalls beyond the first step, the second one still reads what has arrived.
        if (left := 0.9 * seconds - silence()) > 0:
            timer = loop.call_later(left, check, False)
        elif is_last:
            end()
        else:
            timer = loop.call_later(0.1 * seconds, check, True)

    timer = loop.call_later(0.9 * seconds, check, False)
    task.add_done_callback(end)
    try:
        await ended
        if not task.done():
            raise TimeoutError
        return task.result()
    finally:
        timer.cancel()
        await cancel(task)


class Nodes:
    """The nodes in the order in which to try them. Loops in several threads may share it."""

    def __init__(
        self,
        routes: Routes,
        max_requests: int,
        timeout: float,
        retry_for: float,
        idle_timeout: float,
    ) -> None:
        self.timeout, self.retry_for, self.idle_timeout = timeout, retry_for, idle_timeout
        self.pools = Pools(routes, max_requests)
        self.probes = Probes(lambda url: self.send(url, MEMBERS))
        """Asks nodes for their status, so that views can choose the most current node."""
        self._isolated: set[str] = set()
        """The nodes whose last answer has said so."""
        self._known_until: dict[str, float] = {}
        """Until when each node's last answer is recent, unless the node has failed since."""
        self._stranded: dict[str, float] = {}
        """For each isolated node, until when callers don't wait for a search."""
        self._routes = routes
        self._urls = list(routes.proxies)
        self._failures: dict[str, str] = {}
        """Why each node has failed, since the last answer of any node."""

    @property
    def current(self) -> str:
        return self._urls[0]

    @property
    def urls(self) -> list[str]:
        return self._urls

    @property
    def count(self) -> int:
        return len(self._urls)

    def avoid(self, url: str) -> None:
        self._known_until.pop(url, None)
        self._urls = [*(other for other in self._urls if other != url), url]

    async def leave(self, url: str) -> bool:
        """Looks for a replacement of an isolated node. Returns whether the client has moved.

        A single URL may be a load balancer, so there it returns whether to connect again.
        """
        search = self._search(await self.pools.current(), url)
        if _clock.now() >= self._stranded.get(url, -math.inf):
            await search.wait()
        return search.has_found and (self.current != url or self.count == 1)

    async def _leave_for(self, request: Request, url: str) -> bool:
        return request.may_move and url in self._isolated and await self.leave(url)

    def _must_ask(self, request: Request) -> bool:
        """Whether a write lacks a recent word on its node, and has a choice or only one try."""
        has_choice = self.count > 1 and request.method != "GET" and request.may_move
        if request.may_repeat and not has_choice:
            return False
        url, never = self.current, -math.inf
        known_until = self._known_until.get(url, never)
        # After a vain search, writes don't wait for the silent nodes again.
        return _clock.now() >= max(known_until, self._stranded.get(url, never))

    async def _ask_first(self, request: Request, tried: set[str]) -> None:
        """Moves to the best node that answers. Raises `UnavailableError` if none does.

        A node can answer and still fail the write, so the nodes that were `tried` skip a turn.
        """
        urls = [it for it in self._urls if it not in tried] or self._urls
        first, errors = self.current, []

        async def ask(url: str) -> Status | None:
            try:
                return Status.of(await self.probes.ask(url))
            except GossiperError as error:
                if isinstance(error, UnavailableError) and not is_untrusted(error):
                    errors.append(error)
                    return None
                # If no node is better, the write meets this error, too, and reports it.
                return REFUSED

        seconds = request.timeout if request.timeout < self.timeout else math.inf
        if not (choice := await choose(urls, ask, seconds)):
            tried.clear()
            # Other callers share the probe's error.
            cause = errors[-1] if errors else None
            raise UnavailableError(str(cause or f"no answer for {seconds:g} s")) from cause
        url, is_current = choice
        if url != first and first in self._isolated:
            self._move(first, url)
        self._urls = [url, *(it for it in self._urls if it != url)]
        if not is_current and url in self._isolated:
            self._strand(url)

    def _search(self, pool: Pool, url: str) -> Search:
        """Starts a search, unless there is a recent one."""
        search = pool.searches.get(url)
        if not search or search.is_outdated:
            others = [other for other in self._urls if other != url] or [url]
            move, strand = partial(self._move, url), partial(self._strand, url)
            search = pool.searches[url] = Search(others, self.probes.ask, move, strand)
        return search

    def _strand(self, url: str) -> None:
        self._stranded[url] = _clock.now() + STRANDED_FOR

    def _move(self, url: str, better: str) -> None:
        self._stranded.pop(url, None)
        if self.current == url != better:
            log.warning("%s is isolated; moving to %s", url, better)
            self._urls = [better, *(it for it in self._urls if it not in (url, better)), url]

    def _observe(self, url: str, response: Response) -> None:
        self._known_until[url] = _clock.now() + KNOWN_FOR
        if self.count > 1 and Status.of(response).state == ISOLATED:
            self._isolated.add(url)
        else:
            self._isolated.discard(url)
            self._stranded.pop(url, None)

    async def attempt(
        self,
        url: str,
        seconds: float,
        work: Callable[[], Coroutine[Any, Any, T]],
        spent: float = 0,
        silence: Callable[[], float] = lambda: math.inf,
    ) -> T:
        """Limits the time of some I/O, and moves on to the next node if it fails.

        `spent` is the part of the time that has passed already.
        """
        self.pools.check_open()
        left = max(seconds - spent, min(seconds, LAST_LOOK))
        try:
            result = await _within(left, work(), silence)
        except (LinkError, TimeoutError, UnavailableError) as error:
            self.avoid(url)
            failure = f"{self._routes.describe(url)}: {describe(error, seconds)}"
            self._failures[url] = failure
            raise UnavailableError(failure) from error
        self._failures.clear()
        return result

    async def open(self, url: str, request: Request) -> Response | Miss:
        """Waits for a turn, and tries once to open an event stream. The caller must close it."""
        turns = (await self.pools.current()).openings[url]
        await turns.acquire()
        # The turn is released exactly once: by the timer, or when the attempt ends.
        with ExitStack() as turn:
            turn.callback(turns.release)
            turn.callback(asyncio.get_running_loop().call_later(OPENING_TURN, turn.close).cancel)
            return await self.try_send(url, request)

    async def send(self, url: str, request: Request) -> Response:
        """Like `try_send`, for callers that need only the error of a miss."""
        outcome = await self.try_send(url, request)
        if isinstance(outcome, Miss):
            raise outcome.error
        return outcome

    async def try_send(self, url: str, request: Request) -> Response | Miss:
        """Makes one attempt. The caller must close an event stream.

        It repeats a refused request if the token or the CA has changed in its file.
        """
        used = self._routes.credentials
        outcome = await self._send_once(url, request)
        if isinstance(outcome, Miss) and (is_denial(outcome.error) or is_untrusted(outcome.error)):
            self._routes.reload()
            if self._routes.credentials != used:
                return await self._send_once(url, request)
        return outcome

    async def _send_once(self, url: str, request: Request) -> Response | Miss:
        pool = await self.pools.current()
        query = f"?{urlencode(request.query, doseq=True)}" if request.query else ""
        if len(target := url + request.path + query) > URL_MAX:
            raise ValueError("the names or patterns don't fit into a URL")
        headers = self._routes.headers_for(url) | request.headers
        if is_stream := request.expects == EVENTS:
            # A proxy that compresses a stream can hold events back.
            headers["Accept-Encoding"] = "identity"

        timeout = min(self.timeout, request.timeout)
        vigil = Vigil(timeout, len(request.body or b""), request.parts_max, request.work_max)
        silence = (lambda: math.inf) if request.timeout < self.timeout else vigil.silence
        response: Response | None = None
        fits = False

        async def exchange() -> Response:
            nonlocal response, fits
            answer = pool.http[url].send(request.method, target, headers, request.body)
            if vigil.is_long:
                others = [partial(self._answers, pool, it) for it in self._urls if it != url]
                response = await vigil.wait(answer, partial(self._answers, pool, url), [*others])
            else:
                response = await answer
                if not (is_stream and _fits(request, response)):
                    await vigil.read(response)
            if not (fits := _fits(request, response)):
                raise self._error_of(url, response)
            self._observe(url, response)
            request.check(response)
            return response

        try:
            response = await self.attempt(url, timeout + request.wait, exchange, 0, silence)
        except (Exception, asyncio.CancelledError) as error:
            # A stream may have opened in the same moment, and no caller will get it.
            if response is not None:
                await response.aclose()
            if not isinstance(error, GossiperError):
                raise
            is_write = request.method != "GET"
            return miss_of(
                url,
                error,
                response,
                is_write=is_write,
                fits=fits,
                is_cut_short=vigil.needs_more_time,
            )
        if request.may_move and url in self._isolated and not pool.is_closed:
            self._search(pool, url)
        return response

    def _error_of(self, url: str, response: Response) -> GossiperError:
        """Takes note of an answer that isn't a node's success, and returns its error."""
        reason, code = (None, None) if response.is_success else reason_and_code(response)
        if reason is None:
            self.avoid(url)
        else:
            self._observe(url, response)
        error = error_of(self._routes.describe(url), response, reason)
        if isinstance(error, RefusedError):
            error.code = code
        return error

    async def _answers(self, pool: Pool, url: str) -> bool:
        """Whether a probe is answered, even by a proxy's error. It has no time limit."""
        try:
            headers = self._routes.headers_for(url)
            await (await pool.http[url].send("GET", url + MEMBERS.path, headers)).read(lambda: None)
        except LinkError:
            return False
        except Exception:
            log.exception("can't ask %s for its status", url)
            return False
        return True

    async def request(
        self, request: Request, *, retry: bool = True, retry_for: float | None = None
    ) -> Response:
        """Retries until the time is up, and at least until there was one attempt per node."""
        policy = Policy(self.count, retry, request.may_repeat)
        seconds = self.retry_for if retry_for is None else retry_for
        misses: list[Miss] = []
        try:
            return await self._retry(request, policy, seconds, misses)
        except GossiperError as error:
            error._is_in_doubt = leaves_doubt(misses)
            raise

    async def _retry(
        self, request: Request, policy: Policy, seconds: float, misses: list[Miss]
    ) -> Response:
        """Carries out the steps that `next_step` chooses, and adds each miss to `misses`."""
        start = _clock.now()
        pool = await self.pools.current()
        turns = pool.slow_turns if request.wait or request.work_max else pool.turns
        tried: set[str] = set()
        # A node that has answered a write has the last word on it.
        may_ask_again = request.method == "GET"
        if not (policy.may_retry and policy.may_repeat) or seconds < PAUSE_MIN:
            # A closed connection must not use up the only attempt. Other requests save this check.
            for session in set(pool.http.values()):
                session.drop_closed()
        while True:
            request.parts_max = parts_max(policy, misses)
            must_wait = turns.locked()
            async with turns:
                if must_wait and _clock.now() >= start + max(seconds, self.timeout):
                    self.check_outage()
                url, outcome = await self._choose_and_send(request, tried)
                if may_ask_again and await self._leave_after(request, url, outcome):
                    may_ask_again = False
                    continue
            if not isinstance(outcome, Miss):
                return outcome
            misses.append(outcome)
            step = next_step(policy, misses, is_late=_clock.now() >= start + seconds)
            if isinstance(step, Fail):
                raise step.error
            if isinstance(step, Pause):
                log.info("%s; retrying", outcome.error)
                await pause(len(misses))

    async def _choose_and_send(
        self, request: Request, tried: set[str]
    ) -> tuple[str, Response | Miss]:
        """Makes one attempt at the best node. Returns the node's URL, and the outcome."""
        url = self.current
        try:
            if self._must_ask(request):
                await self._ask_first(request, tried)
        except UnavailableError as error:
            return url, Miss(url, Cause.UNAVAILABLE, error)
        await self._leave_for(request, self.current)
        tried.add(url := self.current)
        return url, await self.try_send(url, request)

    async def _leave_after(self, request: Request, url: str, outcome: Response | Miss) -> bool:
        """Leaves an isolated node that has answered. Returns whether the client has moved."""
        if isinstance(outcome, Miss):
            # An isolated node can also be wrong about a missing key.
            is_refusal = outcome.cause is Cause.FINAL and isinstance(outcome.error, RefusedError)
            if not is_refusal:
                return False
        # The client may be closing, and the caller must still get its answer.
        with suppress(GossiperError):
            return await self._leave_for(request, url)
        return False

    def awaits_token(self, error: GossiperError | None) -> bool:
        """Whether the error is a refusal that a new token in the token file can end."""
        return is_denial(error) and self._routes.can_get_new_token

    def may_pass(self, error: GossiperError) -> bool:
        """Whether a request that has worked before may work again.

        A restarting proxy may show a page of its own, or lack the route for a moment.
        """
        return (
            not isinstance(error, RefusedError) or error.status == 404 or self.awaits_token(error)
        )

    def check_outage(self) -> None:
        """While all nodes hang, a long queue would otherwise take one timeout per turn."""
        failures = list(self._failures.values())
        if len(failures) == self.count:
            raise UnavailableError(failures[-1])


def _fits(request: Request, response: Response) -> bool:
    """Whether the response is a node's success. Unless it is a stream, it needs its body."""
    if not is_from_node(response):
        return False
    if not request.expects:
        return response.status_code == 204
    kind = response.headers.get("content-type", "")
    if not (response.is_success and kind.startswith(request.expects)):
        return False
    if request.expects == JSON and "content-length" not in response.headers:
        try:
            response.json()
        except ValueError:
            # If a proxy ends a body by closing the connection, only the syntax shows the cut.
            raise UnavailableError("the answer has broken off") from None
    return True
