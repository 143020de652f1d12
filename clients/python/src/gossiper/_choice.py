"""Chooses the node for a write by asking first, because an isolated node accepts writes, too."""

import asyncio
import math
from collections.abc import Callable, Coroutine
from typing import Any

from ._status import CAUGHT_UP, Status
from ._tasks import cancel

# Both times are in seconds, and are those of the command.
# An answer says for this long how its node is.
KNOWN_FOR = 1.0
# After this time without an answer, the next node is asked as well.
HEDGE_AFTER = 1.0
# Stands for the status of a URL that has answered the probe with a refusal or a page.
REFUSED = Status("refused")


async def choose(
    urls: list[str], ask: Callable[[str], Coroutine[Any, Any, Status | None]], timeout: float
) -> tuple[str, bool] | None:
    """Asks one node after another, without cancelling the slow ones.

    Returns the first node that is current and `True`, or else the first that has answered and
    `False`. A URL that has `REFUSED` is the last resort, because a proxy may refuse only the probe.
    `ask` returns `None` if a node fails, and so does this function if all fail or take longer than
    `timeout`.
    """
    waiting, hedge = list(urls), min(HEDGE_AFTER, timeout)
    running: dict[asyncio.Task[Status | None], str] = {}
    fallback: str | None = None
    last_resort: str | None = None
    try:
        while waiting or running:
            if waiting:
                url = waiting.pop(0)
                running[asyncio.create_task(ask(url))] = url
            limit = hedge if waiting or fallback else timeout
            done, _ = await asyncio.wait(
                running,
                timeout=None if math.isinf(limit) else limit,
                return_when=asyncio.FIRST_COMPLETED,
            )
            if not (done or waiting):
                break
            for task in [it for it in running if it in done]:
                url = running.pop(task)
                if (status := task.result()) is None:
                    continue
                if status is REFUSED:
                    last_resort = last_resort or url
                    continue
                # A node that knows no other member may have lost its data, so no client moves there
                # while it has a choice.
                may_stay = status.state == CAUGHT_UP and url == urls[0]
                if status.is_caught_up_with_others or may_stay:
                    return url, True
                fallback = fallback or url
        fallback = fallback or last_resort
        return (fallback, False) if fallback else None
    finally:
        await cancel(*running)
