"""Reports which lines of a program have handled each input, and have sent each message.

Only the replay of a failure is observed, because tracing makes a program several times as slow. The
observer reads neither the virtual clock nor random numbers, so the replay has the same messages.
"""

from __future__ import annotations

import os
import sys
from contextlib import suppress
from threading import Thread, get_ident
from types import FrameType
from typing import Any

from . import sites
from .census import Census
from .outline import outline_of
from .scheduler import POLLS_MAX, SCHEDULER, Waiter, patch
from .sites import FILES, innermost, own_stack, site_of
from .threads import Lock
from .tracer import Span, Tracer, arguments, bodies, remember


class Observer:
    def __init__(self, focus: list[range]) -> None:
        self.census = Census()
        self.tracer = Tracer(self.census, focus)
        self.outputs: list[dict[str, Any]] = []
        # The latest texts from `json.dumps`. Another thread may print them, and isn't their cause.
        self.encoded: dict[str, None] = {}
        self.unfinished = ""
        self.outlined: set[str] = set()

    def on_output(self, text: str, message: object) -> None:
        """Notes the lines that may have caused a message. The host chooses one of them."""
        tracer = self.tracer
        kind = next((it["type"] for it in bodies([message])), "")
        frames = list(own_stack(sys._getframe()))
        values = [message, *(it for frame in frames for it in frame.f_locals.values())]
        while frames[1:] and self.passes_on(frames[0], kind):
            del frames[0]
        span, candidates = tracer.span, list(map(site_of, frames))
        # The body may come from a queue, or from a handler that has returned it.
        for body in bodies(values, depth=0):
            if body["type"] is kind and (first := tracer.outgoing.get(id(body))):
                candidates += first[2]
                span = span if span.input or span.is_timed else first[1]
        output = {"text": text, "kind": kind, "span": span.id, "after": len(span.lines)}
        self.outputs.append({**output, "candidates": candidates, "values": [*span.values.items()]})

    def passes_on(self, frame: FrameType, kind: str) -> bool:
        """Whether a function has got the message from its caller, as `send(dest, body)` does."""
        given = [it for it in bodies(arguments(frame)) if id(it) not in self.tracer.inputs]
        return any(it["type"] is kind for it in given)

    def report(self, threads: list[dict[str, Any]] | None) -> None:
        changed = self.tracer.changed
        spans = [it.report() for it in changed.values()]
        new = [it for it in FILES.items() if it[1] and it[0] not in self.outlined]
        self.outlined.update(name for name, _ in new)
        files = [(site, outline_of(name).report()) for name, site in new]
        news = {"files": files, "spans": spans, "outputs": self.outputs}
        sites.report(**news, threads=threads, has_timer=SCHEDULER.timers_set > 0)
        changed.clear()
        self.outputs.clear()

    def watch_messages(self) -> None:
        import json

        real_dumps, real_decode = json.dumps, json.JSONDecoder.raw_decode
        real_write = sys.stdout.write

        def dumps(obj: Any, **options: Any) -> str:
            text = real_dumps(obj, **options)
            if isinstance(obj, dict) and "body" in obj:
                remember(self.encoded, text, None)
                self.on_output(text, obj)
            return text

        def raw_decode(decoder: Any, s: str, idx: int = 0) -> tuple[Any, int]:
            value, end = real_decode(decoder, s, idx)
            if isinstance(value, dict) and "body" in value:
                self.tracer.on_input(s[idx:end], value["body"])
            return value, end

        def write(text: str) -> int:
            written = real_write(text)
            *lines, self.unfinished = (self.unfinished + text).split("\n")
            for line in lines:
                if line not in self.encoded:
                    message = None
                    with suppress(ValueError):
                        message = real_decode(json.JSONDecoder(), line)[0]
                    self.on_output(line, message)
            return written

        patch(json, dumps=dumps)
        patch(json.JSONDecoder, raw_decode=raw_decode)
        patch(sys.stdout, write=write)

    def watch_turns(self) -> None:
        tracer, real_exit = self.tracer, os._exit
        real_wait, real_idle, real_count = SCHEDULER.wait, SCHEDULER.idle, SCHEDULER.count_poll

        def wait(waiter: Waiter, seconds: float | None = None) -> bool:
            span, since = tracer.span, SCHEDULER.host_now
            is_woken = real_wait(waiter, seconds)
            if SCHEDULER.host_now == since:
                tracer.span = span
            # A timer may wake another thread for its work, for example through a queue.
            elif not (is_woken and tracer.span.is_timed and not SCHEDULER.input):
                tracer.span = Span(is_timed=not is_woken)
            if not sys.gettrace():
                sys.settrace(tracer.on_call)
            return is_woken

        def idle(due: int) -> None:
            # Tracing the report itself would take longer than the turn.
            sys.settrace(None)
            # A turn that is due at once only lets the host's clock catch up with a busy thread.
            self.report(self.census.take() if due else None)
            real_idle(due)
            if due:
                tracer.span = Span()
                tracer.begin_turn()
            sys.settrace(tracer.on_call)

        def end(status: int) -> None:
            self.report([])
            real_exit(status)

        def count_poll() -> None:
            if SCHEDULER.polls >= POLLS_MAX // 2:
                tracer.deadline = 0  # The tracer must find the loop before the scheduler ends it.
            real_count()

        patch(SCHEDULER, wait=wait, idle=idle, count_poll=count_poll)
        patch(os, _exit=end)

    def watch_threads(self) -> None:
        tracer, census, real_start = self.tracer, self.census, Thread.start

        def start(thread: Thread) -> None:
            site, span, real_run = innermost(), tracer.span, thread.run

            def run() -> None:
                tracer.span = span
                tracer.exits.pop(get_ident(), None)
                sys.settrace(tracer.on_call)
                try:
                    real_run()
                except BaseException as error:
                    census.on_end("thread", site, None, error)
                    raise
                # A cancelled `Timer` has run no line of the program.
                census.on_end("thread", site, tracer.exits.get(get_ident()), None)

            patch(thread, run=run)
            tracer.on_start(site)
            census.threads.setdefault(site, []).append(thread)
            real_start(thread)

        patch(Thread, start=start)
        Lock.is_observed = True
        if asyncio := sys.modules.get("asyncio"):
            real_create = asyncio.BaseEventLoop.create_task
            real_call_at = asyncio.BaseEventLoop.call_at

            def create_task(*values: Any, **options: Any) -> Any:
                census.add_task(task := real_create(*values, **options))
                tracer.on_start(innermost())
                return task

            def call_at(*values: Any, **options: Any) -> Any:
                tracer.on_start(tracer.span.started or innermost())
                return real_call_at(*values, **options)

            patch(asyncio.BaseEventLoop, create_task=create_task, call_at=call_at)


def install(focus: list[int]) -> None:
    """`focus` has the start and the end of each range of spans whose values the host wants."""
    observer = Observer(list(map(range, focus[::2], focus[1::2])))
    observer.watch_messages()
    observer.watch_turns()
    observer.watch_threads()
    sys.settrace(observer.tracer.on_call)
