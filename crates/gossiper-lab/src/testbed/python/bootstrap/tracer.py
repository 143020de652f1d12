"""Follows an observed program line by line, and groups its lines into spans.

A *span* has the lines that ran for one cause: an input, or the end of a sleep. An input's span
begins when the program decodes the input, and follows that object into other threads and tasks.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from functools import cache
from itertools import count, islice
from threading import get_ident
from time import process_time
from types import CodeType, FrameType, GetSetDescriptorType
from typing import Any

from .census import Census, summary
from .outline import outline_of
from .scheduler import SCHEDULER
from .sites import FILES, SITES, own_stack, quote, site_of, to_json
from .values import class_members, of_class, read

# After this much CPU time in one turn, the program is in a loop. The host's watchdog allows 2 s.
LOOP_SECONDS = 1.5
# The CPU time is read once in this many lines, and a loop is watched for as many.
LOOP_LINES = 500
# The tracer remembers this many of the latest inputs, and of the latest outgoing bodies.
OBJECTS_MAX = 4096
# A message is looked for in this many items of a container, such as `(dest, body)`.
ITEMS_MAX = 8
# These errors end a loop, a generator, or a wait, and are no accident.
SIGNALS = {"StopIteration", "StopAsyncIteration", "GeneratorExit", "Empty", "TimeoutError"}
# Taking values may use this much CPU time in one turn. It counts against the host's watchdog too.
READING_SECONDS = 0.2
CO_VARARGS, CO_VARKEYWORDS = 4, 8
SPAN_IDS = count()
LAYOUTS: dict[int, tuple[type, Any, bool]] = {}

Trace = Callable[[FrameType, str, Any], Any]


class Span:
    def __init__(self, text: str | None = None, is_timed: bool = False) -> None:
        self.id, self.at = next(SPAN_IDS), SCHEDULER.host_now
        self.input, self.is_timed = text, is_timed
        # The sites in the order of their first run, each with the error that it has raised.
        self.lines: dict[int, str | None] = {}
        # The sites that have read the input, before the program decoded it.
        self.reading: list[int] = []
        # The functions that have got the input as an argument.
        self.handlers: list[int] = []
        # The last site that has started a thread, a task, or a delayed call.
        self.started: int | None = None
        # For each function, the site that has called it first.
        self.callers: dict[int, int] = {}
        # If the span is in focus, the values that each statement has read in its latest run.
        self.values: dict[int, list[tuple[str, str]]] = {}

    def report(self) -> dict[str, Any]:
        pairs = {it: list(vars(self)[it].items()) for it in ("lines", "callers", "values")}
        return {**vars(self), **pairs}


def bodies(values: Iterable[Any], depth: int = 3) -> Iterator[dict[str, Any]]:
    """The bodies of messages among these values, also within envelopes, tuples, and objects."""
    for value in values:
        kind = type(value)
        if kind is dict:
            body = value.get("body", value)
            if type(body) is dict and type(body.get("type")) is str:
                yield body
        elif depth and (kind is list or issubclass(kind, tuple)):
            items = tuple.__iter__(value) if issubclass(kind, tuple) else value
            yield from bodies(islice(items, ITEMS_MAX), depth - 1)
        elif depth and of_class(kind, "__dictoffset__") and not issubclass(kind, type):
            slot, is_dataclass = layout(kind)
            with suppress(AttributeError, TypeError):
                fields = slot.__get__(value)
                if "body" in fields or is_dataclass:
                    yield from bodies(islice(fields.values(), ITEMS_MAX), depth - 1)


def layout(kind: type) -> tuple[Any, bool]:
    """The descriptor of a class's `__dict__`, unless that is a property, and whether it is a
    dataclass. Unlike `vars`, the descriptor runs no code of the program."""
    if id(kind) not in LAYOUTS:
        members = class_members(kind)
        slot = members.get("__dict__")
        plain = slot if type(slot) is GetSetDescriptorType else None
        remember(LAYOUTS, id(kind), (kind, plain, "__dataclass_fields__" in members))
    return LAYOUTS[id(kind)][1:]


def arguments(frame: FrameType) -> list[Any]:
    code, values = frame.f_code, frame.f_locals
    stars = bool(code.co_flags & CO_VARARGS) + bool(code.co_flags & CO_VARKEYWORDS)
    names = code.co_varnames[: code.co_argcount + code.co_kwonlyargcount + stars]
    return [values.get(name) for name in names if name != "self"]


@cache
def has_silent_loop(code: CodeType) -> bool:
    """Python 3.10 and 3.11 report no line for a jump to itself, as in `while True: pass`."""
    from dis import get_instructions

    jumps = (it for it in get_instructions(code) if "JUMP" in it.opname)
    return sys.version_info < (3, 12) and any(it.argval == it.offset for it in jumps)


def remember(table: dict[Any, Any], key: object, value: object) -> None:
    table[key] = value
    if len(table) > OBJECTS_MAX:
        del table[next(iter(table))]


class Tracer:
    """Only one thread runs at a time, and `span` belongs to that thread.

    The key of each table is the `id` of a body. The table holds the body, so no `id` is reused.
    """

    def __init__(self, census: Census, focus: list[range]) -> None:
        self.census = census
        # The ids of the spans whose values the host wants.
        self.focus = focus
        # The statement that each frame of such a span has run last, by the frame's `id`.
        self.statements: dict[int, int] = {}
        self.span = Span()
        self.changed: dict[int, Span] = {}
        self.inputs: dict[int, tuple[object, Span]] = {}
        # The span and the stack in which the program has first passed on each outgoing body.
        self.outgoing: dict[int, tuple[object, Span, list[int]]] = {}
        # The site at which each thread has last returned to the standard library.
        self.exits: dict[int, int] = {}
        self.begin_turn()

    def begin_turn(self) -> None:
        self.countdown, self.deadline = LOOP_LINES, process_time() + LOOP_SECONDS
        self.reading_time = READING_SECONDS
        self.loop: list[tuple[int, int]] = []

    def on_input(self, text: str, body: object) -> None:
        earlier, self.span = self.span, Span(text)
        if not (earlier.input or earlier.is_timed):
            self.span.reading = list(earlier.lines)
        self.changed[self.span.id] = self.span
        remember(self.inputs, id(body), (body, self.span))

    def on_call(self, frame: FrameType, _event: str, _value: object) -> Trace | None:
        try:
            return self.enter(frame)
        except RecursionError:
            # The tracer reaches the limit just before the program would, and has no room for a
            # call. Python stops tracing this thread until the observer's next wait.
            caller = frame.f_back or frame
            site = FILES.get(caller.f_code.co_filename, 0) + caller.f_lineno
            self.span.lines[site] = "RecursionError"
            raise

    def on_start(self, site: int | None) -> None:
        self.span.started = site or self.span.started

    def enter(self, frame: FrameType) -> Trace | None:
        caller, code = frame.f_back, frame.f_code
        if file := FILES[code.co_filename]:
            function = file + code.co_firstlineno
            if self.follow(arguments(frame), caller) and function not in self.span.handlers:
                self.span.handlers.append(function)
            if function not in self.span.callers and (own := next(own_stack(caller), None)):
                self.span.callers[function] = site_of(own)
            self.statements.pop(id(frame), None)
            if has_silent_loop(code):
                frame.f_trace_opcodes = True
            return self.on_event
        if caller and FILES[caller.f_code.co_filename]:
            # A message may travel through the library, as in `queue.put` and `queue.get`.
            self.follow(arguments(frame), caller)
            frame.f_trace_lines = False
            return self.on_library_event
        return None

    def on_library_event(self, frame: FrameType, event: str, value: Any) -> Trace:
        if event == "return":
            self.follow([value], frame)
        return self.on_library_event

    def on_event(self, frame: FrameType, event: str, value: Any) -> Trace:
        span = self.span
        if event in ("line", "opcode"):
            if FILES[frame.f_code.co_filename] + (frame.f_lineno or 0) not in span.lines:
                span.lines[site_of(frame)] = None
                self.changed[span.id] = span
            if self.focus and any(span.id in it for it in self.focus):
                self.take_values(frame)
            self.countdown -= 1
            if self.countdown < 0:
                self.look_for_loop(frame)
        elif event == "return":
            if value is not None:
                self.follow([value], frame)
            if not (frame.f_back and FILES[frame.f_back.f_code.co_filename]):
                self.on_exit(frame)
        elif event == "exception" and value[0].__name__ not in SIGNALS:
            span.lines[site_of(frame)] = summary(value[1])
            self.changed[span.id] = span
        return self.on_event

    def take_values(self, frame: FrameType) -> None:
        """Notes the values of the statement that is about to run."""
        span, code = self.span, frame.f_code
        # A comprehension or a lambda is a part of a statement that has already begun.
        if code.co_name[0] == "<" and code.co_name != "<module>":
            return
        outline = outline_of(code.co_filename)
        first = outline.firsts.get(frame.f_lineno)
        if not first or self.statements.get(id(frame)) == first:
            return
        self.statements[id(frame)], site = first, FILES[code.co_filename] + first
        # `for` reads its collection only once.
        if site in span.values and outline.statements[first]["kind"] == "loop":
            return
        self.changed[span.id] = span
        span.values.pop(site, None)  # Those of an earlier run would pass for the present ones.
        if self.reading_time <= 0:
            return
        began = process_time()
        # The program must not get an error of the observer, for example near the recursion limit.
        with suppress(Exception):
            found = read(frame, outline.paths.get(first, []))
            span.values[site] = [(name, text) for name, it, text in found if not self.is_input(it)]
        self.reading_time -= process_time() - began

    def is_input(self, value: object) -> bool:
        """Whether a value is an input or its envelope, which a report shows as a message."""
        return type(value) is not list and any(id(it) in self.inputs for it in bodies([value], 1))

    def follow(self, values: list[Any], frame: FrameType | None) -> bool:
        """Notices the messages that a frame passes on. Returns whether an input is among them."""
        has_input = False
        for body in bodies(values):
            if known := self.inputs.get(id(body)):
                # A timer may send a stored input again, and that is the timer's work.
                if not self.span.is_timed or known[1].at >= self.span.at:
                    self.span, has_input = known[1], True
            elif id(body) not in self.outgoing:
                sites = list(map(site_of, own_stack(frame)))
                remember(self.outgoing, id(body), (body, self.span, sites))
        return has_input

    def on_exit(self, frame: FrameType) -> None:
        # After a `return` within `with`, the frame is back at the `with`, which isn't a new line.
        site = site_of(frame)
        function = SITES[site]["function"]
        lines = (it for it in reversed(self.span.lines) if SITES[it]["function"] == function)
        self.exits[get_ident()] = self.census.exits[frame.f_code] = next(lines, site)

    def look_for_loop(self, frame: FrameType) -> None:
        if process_time() < self.deadline:
            self.countdown = LOOP_LINES
            return
        self.loop.append((len(list(own_stack(frame))), site_of(frame)))
        if len(self.loop) > LOOP_LINES:
            # The head of the loop is the first line of the outermost function that still moves.
            head = min(self.loop)[1]
            SCHEDULER.escape(f"runs the busy loop at {quote(head)}", to_json(SITES[head]))
