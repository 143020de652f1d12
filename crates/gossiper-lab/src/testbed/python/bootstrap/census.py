"""Knows where each thread and each asyncio task of an observed program waits, or has ended."""

from __future__ import annotations

import sys
import threading
from traceback import walk_tb
from types import CodeType
from typing import Any

from . import waits
from .sites import FILES, TEXT_CHARS_MAX, innermost, site_of
from .threads import LIVES

# Some programs start a thread for each message. Only the oldest ones from each line are described.
ALIKE_MAX = 3


def summary(error: BaseException) -> str:
    """An error as a traceback ends. The `__str__` of the program's own class isn't run."""
    text = str(error) if type(error).__module__ == "builtins" else ""
    return f"{type(error).__name__}: {text}".removesuffix(": ")[:TEXT_CHARS_MAX]


class Census:
    """Threads and tasks are named by the site that has started them."""

    def __init__(self) -> None:
        self.threads: dict[int | None, list[threading.Thread]] = {}
        self.tasks: dict[int | None, list[tuple[Any, CodeType | None]]] = {}
        # The last thread or task from each site that has ended.
        self.ended: dict[int | None, dict[str, Any]] = {}
        # The site at which each function has last returned to the standard library.
        self.exits: dict[CodeType | None, int] = {}

    def add_task(self, task: Any) -> None:
        code = getattr(task.get_coro(), "cr_code", None)
        if code and FILES[code.co_filename]:
            self.tasks.setdefault(innermost(), []).append((task, code))

    def on_end(
        self, kind: str, start: int | None, at: int | None, error: BaseException | None
    ) -> None:
        state: dict[str, Any] = {"state": "returned", "at": at}
        if error is not None:
            own = [it for it in walk_tb(error.__traceback__) if FILES[it[0].f_code.co_filename]]
            at = site_of(*own[-1]) if own else None
            state = {"state": "raised", "at": at, "error": summary(error)}
        self.ended[start] = {"kind": kind, "start": start, **state}

    def take(self) -> list[dict[str, Any]]:
        """Describes the threads and the tasks, while all of them wait."""
        frames, main = sys._current_frames(), threading.main_thread()
        state = waits.describe(frames[main.ident or 0])
        found = [{"kind": "main", **(state if id(main) in LIVES else {"state": "returned"})}]
        for start, threads in self.threads.items():
            threads[:] = [it for it in threads if id(it) in LIVES]
            tops = [frames[it.ident] for it in threads[:ALIKE_MAX] if it.ident in frames]
            found += [{"kind": "thread", "start": start, **waits.describe(it)} for it in tops]
        for start, tasks in self.tasks.items():
            for task, code in tasks:
                if task.done() and not task.cancelled():
                    self.on_end("task", start, self.exits.get(code), task.exception())
            tasks[:] = [it for it in tasks if not it[0].done()]
            for task, _ in tasks[:ALIKE_MAX]:
                found.append({"kind": "task", "start": start, "state": "waits", "at": awaits(task)})
        # A timer that starts its successor returns each time, and that is no news.
        live = {it.get("start") for it in found}
        return found + [it for at, it in self.ended.items() if at not in live or "error" in it]


def awaits(task: Any) -> int | None:
    """The innermost line of the program in a task's chain of coroutines."""
    site, coroutine = None, task.get_coro()
    while frame := getattr(coroutine, "cr_frame", None):
        site = site_of(frame) if FILES[frame.f_code.co_filename] else site
        coroutine = coroutine.cr_await
    return site
