"""Names the lines of the program's own files, and tells the host about them.

A *site* is a number for one such line. `observations.rs` describes the reports.
"""

from __future__ import annotations

import linecache
import os
import sys
from collections.abc import Iterator
from types import FrameType
from typing import Any

from .scheduler import SCHEDULER, write

# A site is the number of its file times this, plus the number of its line.
LINES_PER_FILE = 1 << 24
TEXT_CHARS_MAX = 200
LIBRARY = os.path.dirname(os.__file__) + os.sep


class Files(dict[str, int]):
    """The site of line 0 for each file name, or 0 if the file isn't the program's own."""

    folder = ""

    def __missing__(self, name: str) -> int:
        is_package = any(f"{os.sep}{it}-packages{os.sep}" in name for it in ("site", "dist"))
        # Generated code, such as the methods of a named tuple, has no file.
        is_foreign = is_package or name.startswith(("<", LIBRARY)) or not os.path.isfile(name)
        self[name] = 0 if is_foreign else (len(self) + 1) * LINES_PER_FILE
        return self[name]


FILES = Files()
SITES: dict[int, dict[str, Any]] = {}
unreported: list[int] = []


def site_of(frame: FrameType, number: int | None = None) -> int:
    """The site of a frame of the program's own code."""
    code = frame.f_code
    number = number or frame.f_lineno or code.co_firstlineno
    site = FILES[code.co_filename] + number
    if site not in SITES:
        path = os.path.realpath(code.co_filename)
        inner = path.removeprefix(os.path.join(FILES.folder, ""))
        SITES[site] = {
            "file": os.path.basename(path) if inner == path else inner,
            "number": number,
            "text": linecache.getline(code.co_filename, number).strip()[:TEXT_CHARS_MAX],
            "function": FILES[code.co_filename] + code.co_firstlineno,
        }
        unreported.append(site)
    return site


def stack(frame: FrameType | None) -> Iterator[FrameType]:
    """A frame and its callers."""
    while frame:
        yield frame
        frame = frame.f_back


def own_stack(frame: FrameType | None) -> Iterator[FrameType]:
    return (it for it in stack(frame) if FILES[it.f_code.co_filename])


def innermost(frame: FrameType | None = None) -> int | None:
    """The last line of the program in a stack, by default in that of the running thread."""
    return next(map(site_of, own_stack(frame or sys._getframe())), None)


def quote(site: int) -> str:
    return "{file}:{number} (`{text}`)".format_map(SITES[site])


def to_json(value: object) -> str:
    from json import JSONEncoder

    return JSONEncoder(ensure_ascii=False).encode(value)


def report(**fields: object) -> None:
    fields["sites"] = [(site, SITES[site]) for site in unreported]
    unreported.clear()
    data = b"\0gossiper:seen %s\n" % to_json(fields).encode(errors="replace")
    while data:
        data = data[write(SCHEDULER.reports, data) :]
