"""Starts the program as `python FILE` would, and ends it in the same way."""

from __future__ import annotations

import atexit
import builtins
import gc
import io
import os
import re
import sys
import threading
import traceback
import warnings
from collections.abc import Callable
from contextlib import suppress
from importlib.machinery import SourceFileLoader
from types import CodeType, ModuleType
from typing import Any, NoReturn

from . import escapes, forks, proactor, sites, sources, streams, threads
from .scheduler import SCHEDULER, patch

# If the program or a file that it imports mentions a word, its module is imported once for all
# forks. A node that isn't forked imports the same modules, so it reads the clock equally often.
SHARED_MODULES = {
    **{name: name for name in ("asyncio", "dataclasses", "datetime", "json", "logging", "uuid")},
    "concurrent": "concurrent.futures.thread",
}
# The names of the bootstrap's files begin like this.
OWN_FILES = "<gossiper"


def without_own_frames(error: BaseException) -> BaseException:
    """Removes the bootstrap's frames from an error, and from the errors that led to it."""
    seen: set[int] = set()
    link: BaseException | None = error
    while link is not None and id(link) not in seen:
        seen.add(id(link))
        kept, entry = [], link.__traceback__
        while entry:
            if not entry.tb_frame.f_code.co_filename.startswith(OWN_FILES):
                kept.append(entry)
            entry = entry.tb_next
        link.__traceback__ = None
        for entry in reversed(kept):
            entry.tb_next, link.__traceback__ = link.__traceback__, entry
        link = link.__cause__ or link.__context__
    return error


def hide_own_frames() -> None:
    real_hook, real_format = threading.excepthook, traceback.StackSummary.format

    def hook(failure: Any) -> None:
        without_own_frames(failure.exc_value)
        real_hook(failure)

    def format_stack(stack: traceback.StackSummary, **options: Any) -> list[str]:
        stack[:] = [frame for frame in stack if not frame.filename.startswith(OWN_FILES)]
        return real_format(stack, **options)

    patch(threading, excepthook=hook)
    patch(traceback.StackSummary, format=format_stack)


def source_of(path: str) -> bytes:
    try:
        with open(path, "rb") as file:
            return file.read()
    except OSError as error:
        SCHEDULER.escape(f"cannot be read ({error.strerror})")


def precompile(source: bytes, path: str) -> dict[bytes, CodeType]:
    """Compiles the program once for all forks, unless each node must show an error or a warning."""
    with suppress(Exception), warnings.catch_warnings():
        warnings.simplefilter("error")
        return {source: compile(source, path, "exec", dont_inherit=True)}
    return {}


def run(path: str, compiled: dict[bytes, CodeType]) -> int:
    """Runs the program's main thread, and returns its exit code."""
    module = sys.modules["__main__"] = ModuleType("__main__")
    loader = SourceFileLoader("__main__", path)
    vars(module).update(__file__=path, __builtins__=builtins, __cached__=None, __loader__=loader)
    try:
        source = source_of(path)  # The file may have changed since the server's start.
        exec(compiled.get(source) or compile(source, path, "exec", dont_inherit=True), vars(module))
    except SystemExit as end:
        if end.code is None or isinstance(end.code, int):
            return end.code or 0
        print(end.code, file=sys.stderr)
        return 1
    except BaseException as error:
        sys.excepthook(type(error), error, without_own_frames(error).__traceback__)
        return 1
    return 0


def flush(*files: Any) -> None:
    for file in files:
        with suppress(Exception):
            file.flush()


def prepare(early_modules: set[str]) -> Callable[[], NoReturn]:
    """Does the work that all nodes can share, and returns the function that starts a node.

    `early_modules` were imported before the bootstrap. The arguments are MODE FILE ARGS.
    """
    mode, sys.argv = sys.argv[1], sys.argv[2:]
    path = os.path.join(os.getcwd(), sys.argv[0])
    folder = sites.FILES.folder = os.path.dirname(os.path.realpath(path))
    threads.install()
    sources.install()
    streams.install()
    proactor.install()
    hide_own_frames()
    source = source_of(path)
    imported = (
        f"{folder}/{it.decode()}.py" for it in re.findall(rb"(?:import|from) +(\w+)", source)
    )
    text = source + b"".join(map(source_of, filter(os.path.isfile, imported)))
    for word, name in SHARED_MODULES.items():
        if word.encode() in text:
            __import__(name)
    threads.order_futures()
    for name in sorted(sys.modules.keys() - early_modules - set(sys.builtin_module_names)):
        if any(os.path.exists(f"{folder}/{name}{end}") for end in (".py", "/__init__.py")):
            SCHEDULER.escape(f"has a module `{name}` beside it, which hides Python's own")
    if not getattr(sys.flags, "safe_path", False):
        sys.path.insert(0, folder)
    compiled = precompile(source, path)
    # The collector would write to every object, and so copy the pages that the forks share.
    gc.freeze()
    if mode == "serve":
        forks.serve()
    return lambda: start(path, compiled)


def start(path: str, compiled: dict[bytes, CodeType]) -> NoReturn:
    seed, epoch, has_races, is_observed, *focus = SCHEDULER.connect()
    if is_observed:
        # The host sends this module only to an interpreter whose nodes are observed.
        from . import observer

        observer.install(focus)
    sources.begin(seed, epoch)
    if has_races:
        streams.provoke_races(seed)
    escapes.install()
    gc.collect()
    code = run(path, compiled)
    flush(sys.stderr, sys.stdout)
    threads.shut_down()
    atexit._run_exitfuncs()
    # Tearing the interpreter down would take longer than many a run.
    files = [it for it in gc.get_objects() if type(it) in (io.TextIOWrapper, io.BufferedWriter)]
    flush(sys.stderr, sys.stdout, *(file for file in files if getattr(file, "mode", "r") != "r"))
    os._exit(code & 0xFF)
