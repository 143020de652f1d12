"""Acknowledges the messages that a reader has handled."""

import asyncio
import json
import math
from collections import OrderedDict
from collections.abc import Coroutine, Iterable
from typing import Any

from . import _clock
from ._arguments import segment
from ._cursors import MessageCursor, Progress
from ._errors import GossiperError, RefusedError, keeping_doubt, log, warn_of
from ._nodes import EVENTS, Nodes, Request
from ._tasks import cancel

# Seconds between acknowledgements while messages are waiting. It is a guess.
INTERVAL = 1.0
# A stream counts as idle after at least this many seconds. Data that has arrived takes less.
IDLE_MIN = 0.01
# Retries hold up delivery, so this is only enough for a load balancer to try a few nodes.
RETRY_FOR = 1.0
# An acknowledgement waits for a disk, so it gets this long even with a lower `idle_timeout`.
TIMEOUT_MIN = 3.0
# Ten of the largest batches. This bounds the memory of a program that never acknowledges.
UNHANDLED_MAX = 100_000
# Stands for all messages beyond that limit. No message has this id.
OVERFLOW = ""
CHOOSE = (
    "a reader needs auto_confirm=True or auto_confirm=False. Pass True if your loop finishes each "
    "message before it takes the next one, which then acknowledges the previous one. Pass False if "
    "it collects batches or hands messages to workers, and call confirm(message) after each is done"
)


class Reader:
    """Tracks which delivered messages are unhandled, and stores the position before the first.

    The cluster keeps one position per reader, but the application may finish messages in any order.
    The position therefore never passes a message that is unhandled. A message that waits in the
    subscription's queue counts as unhandled, too.

    Any thread may call `is_due`, `on_next`, and `on_taken`. The rest runs on the event loop.
    """

    def __init__(
        self, nodes: Nodes, name: str, cursor: MessageCursor, auto_confirm: object
    ) -> None:
        if not isinstance(auto_confirm, bool):
            raise TypeError(CHOOSE)
        self._nodes, self._name, self._cursor = nodes, name, cursor
        self._path = f"/v1/readers/{segment(name)}"
        self._auto_confirm = auto_confirm
        self._unhandled: OrderedDict[str, Progress] = OrderedDict()
        """The progress before each message, by id, in the order of delivery."""
        self._taken: str | None = None
        """The id of the message that the application has taken last."""
        self._finished: str | None = None
        """With `auto_confirm`, the application has handled the messages up to this id."""
        self._before_event = cursor.progress
        self._confirmed = 0
        self._last_attempt = _clock.now()
        self._round_trip = 0.0
        """How long the last automatic acknowledgement has held up delivery."""
        self._sending = asyncio.Lock()
        self._next_round: asyncio.Task[None] | None = None
        self._rounds: set[asyncio.Task[None]] = set()
        """The acknowledgements that run in tasks of their own, and that haven't ended."""
        self._timer: asyncio.TimerHandle | None = None
        """Starts the acknowledgement that `confirm_later` has scheduled."""
        self._callers = 0
        """How many calls of `confirm` are waiting."""
        self._is_closed = False

    @property
    def is_due(self) -> bool:
        return _clock.now() - self._last_attempt >= INTERVAL

    @property
    def unhandled(self) -> set[str]:
        return set(self._unhandled)

    @property
    def is_pending(self) -> bool:
        """Whether the application has handled messages that the cluster doesn't know of."""
        return self._handled.messages > self._confirmed

    @property
    def has_room(self) -> bool:
        """Whether the reader can tell one more message from the others."""
        return len(self._unhandled) < UNHANDLED_MAX

    @property
    def _handled(self) -> Progress:
        self._forget_finished()
        return next(iter(self._unhandled.values()), self._before_event)

    def track(self, ids: Iterable[str]) -> None:
        """Call this after each event that the cursor handles, with the messages to deliver."""
        self._forget_finished()
        for id in ids:
            if self.has_room:
                self._unhandled[id] = self._before_event
            elif OVERFLOW not in self._unhandled:
                self._unhandled[OVERFLOW] = self._before_event
                log.warning(
                    "the reader %s has over %d unacknowledged messages: "
                    "only confirm() without arguments acknowledges the further ones",
                    self._name,
                    UNHANDLED_MAX,
                )
        # The notice belongs to the next message. If that is delivered again, so must the notice be.
        if not self._cursor.has_trailing_gap:
            self._before_event = self._cursor.progress

    def mark_handled(self, ids: Iterable[str]) -> None:
        self._forget_finished()
        for id in ids:
            self._unhandled.pop(id, None)

    def on_next(self) -> None:
        """With `auto_confirm`, an application that asks for more has handled what it has taken."""
        if self._auto_confirm:
            self._finished = self._taken

    def on_taken(self, id: str) -> None:
        self._taken = id

    def _forget_finished(self) -> None:
        finished = self._finished
        while finished in self._unhandled:
            self._unhandled.popitem(last=False)

    async def confirm_if_idle(self, reading: asyncio.Task[Any]) -> None:
        """Acknowledges, unless the stream has more to deliver.

        A read returns one chunk, however many have arrived, so only waiting shows whether the
        stream is idle. The wait lasts as long as an acknowledgement, so it also suits a busy event
        loop, and a distant node whose data arrives in bursts.
        """
        until_due = self._last_attempt + INTERVAL - _clock.now()
        await asyncio.wait([reading], timeout=min(max(self._round_trip, IDLE_MIN), until_due))
        if not reading.done():
            await self.try_confirm()

    async def try_confirm(self) -> None:
        """After a failure that may pass, the acknowledgement stays pending."""
        began, was_pending = _clock.now(), self.is_pending
        try:
            await self._send(RETRY_FOR)
        except Exception as error:
            if isinstance(error, GossiperError) and not self._nodes.may_pass(error):
                raise
            warn_of(error, "can't confirm for the reader %s: %s", self._name, error)
        self._last_attempt = _clock.now()
        if was_pending:
            self._round_trip = self._last_attempt - began

    async def confirm(self) -> None:
        """Each acknowledgement is a write to the cluster, so concurrent calls share one.

        If all of them are cancelled, the acknowledgement continues until the reader closes.
        """
        if self._next_round is None:
            self._next_round = self._start(self._send_round())
        round = self._next_round
        self._callers += 1
        try:
            await asyncio.wait([round])
            round.result()
        finally:
            self._callers -= 1
            await self._end_abandoned_rounds()

    def confirm_later(self) -> None:
        """Acknowledges in the background, because the application has stopped waiting.

        A subscription reads and acknowledges only for a caller, and the next one may come much
        later. The delay keeps a loop with short timeouts from causing a write for each message.
        """
        if self.is_pending and not (self._timer or self._is_closed):
            self._timer = asyncio.get_running_loop().call_later(INTERVAL, self._on_timer)

    async def aclose(self) -> None:
        """A last acknowledgement replaces those of cancelled calls, which may retry for long."""
        self._is_closed = True
        if self._timer:
            self._timer.cancel()
        await self._end_abandoned_rounds()
        await self.try_confirm()

    def _on_timer(self) -> None:
        self._timer = None
        self._start(self.try_confirm())

    def _start(self, sending: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        round = asyncio.create_task(sending)
        round.add_done_callback(self._forget)
        self._rounds.add(round)
        return round

    async def _end_abandoned_rounds(self) -> None:
        if self._is_closed and not self._callers:
            self._next_round = None
            await cancel(*self._rounds)

    def _forget(self, round: asyncio.Task[None]) -> None:
        self._rounds.discard(round)
        if self._next_round is round:
            self._next_round = None
        # If all callers were cancelled, none retrieves the error. The position stays pending.
        if not round.cancelled():
            round.exception()

    async def _send_round(self) -> None:
        async with self._sending:
            self._next_round = None
            await self._send(None)

    async def _send(self, retry_for: float | None) -> None:
        count, exact, portable = self._handled
        if count <= self._confirmed:
            return
        try:
            await self._store(exact, retry_for)
            self._confirmed = max(self._confirmed, count)
        except RefusedError as error:
            if error.status != 400 or exact == portable:
                raise
            # The short id is from another node. The rest stays pending until the next long one.
            with keeping_doubt(error):
                await self._store(portable, retry_for)

    async def _store(self, position: str, retry_for: float | None) -> None:
        body = json.dumps({"position": position}).encode()
        # Delivery waits for this, so it leaves a hung node as soon as the stream would.
        timeout = max(self._nodes.idle_timeout, TIMEOUT_MIN) if self._nodes.count > 1 else math.inf
        store = Request(
            "POST", self._path, body=body, expects=None, timeout=timeout, is_idempotent=True
        )
        try:
            await self._nodes.request(store, retry_for=retry_for)
        except RefusedError as error:
            if error.status != 404:
                raise
            # This node hasn't heard of the reader. Subscribing creates it.
            query = {"topic": self._cursor.patterns, "reader": self._name}
            create = Request("GET", "/v1/events", query, expects=EVENTS, timeout=timeout)
            with keeping_doubt(error):
                await (await self._nodes.request(create, retry_for=retry_for)).aclose()
                await self._nodes.request(store, retry_for=retry_for)
