"""Shows the values that a statement is about to read.

No code of the program runs for that: no `__repr__`, `__getattr__`, `__iter__`, or property. So each
value is read through the methods of its built-in base class, and nothing is called on it.
"""

from __future__ import annotations

import re
import sys
from collections import deque
from collections.abc import Iterable, Iterator
from enum import Enum
from itertools import islice
from types import FrameType, FunctionType, GetSetDescriptorType, MemberDescriptorType, ModuleType
from typing import Any

from .outline import Path
from .sites import FILES

# The depth of a value and the items of each container, from the most detailed form on.
FORMS = [(3, 8), (2, 8), (1, 8), (1, 4), (1, 2)]
# A name and its value share a row.
ROW_CHARS = 86
CHARS_MAX = 40
# A constant key is looked for among this many keys of a dict.
KEYS_MAX = 64
CO_OPTIMIZED = 1
MISSING = object()
BRACKETS: list[tuple[Any, str, str]] = [
    (list, "[", "]"),
    (tuple, "(", ")"),
    (set, "{", "}"),
    (frozenset, "{", "}"),
    (deque, "[", "]"),
]


def of_class(kind: type, name: str) -> Any:
    """An attribute that every class has, read past any metaclass."""
    return vars(type)[name].__get__(kind)


def entries(pairs: Iterable[tuple[Any, Any]]) -> dict[str, Any]:
    return {key: value for key, value in pairs if type(key) is str}


def class_members(kind: type) -> dict[str, Any]:
    bases = reversed(of_class(kind, "__mro__"))
    return entries(it for base in bases for it in of_class(base, "__dict__").items())


def fields(value: object) -> dict[str, Any]:
    """The data in an object: its `__dict__`, its slots, or the items of a named tuple."""
    members, found = class_members(type(value)), {}
    if issubclass(type(value), tuple) and type(members.get("_fields")) is tuple:
        return entries(zip(members["_fields"], tuple.__iter__(value)))  # type: ignore[arg-type]
    for name, member in members.items():
        try:
            is_slot = type(member) is MemberDescriptorType
            if name == "__dict__" and (is_slot or type(member) is GetSetDescriptorType):
                found.update(entries(dict.items(member.__get__(value))))
            elif is_slot and not name.startswith("__"):
                found[name] = member.__get__(value)
        except (AttributeError, TypeError):
            pass  # The slot is empty.
    return found


def step(value: Any, key: Any) -> Any:
    """An attribute, or for `[key]` an item."""
    kind = type(value)
    if type(key) is str:
        if issubclass(kind, type):
            return class_members(value).get(key, MISSING)
        found = {**class_members(kind), **fields(value)}
        # Python stores `self.__seen` as `_Node__seen`.
        private = (it for name, it in found.items() if key[:2] == "__" and name.endswith(key))
        return found[key] if key in found else next(private, MISSING)
    if issubclass(kind, dict):
        items = islice(dict.items(value), KEYS_MAX)
        return next((it for at, it in items if type(at) is type(key[0]) and at == key[0]), MISSING)
    return MISSING


def joined(items: Iterable[str], count: int, most: int) -> str:
    return ", ".join([*islice(items, most), *([f"… {count - most} more"] if count > most else [])])


def show(value: Any, depth: int, most: int) -> str | None:
    """Like `repr`, but short. Returns None for things without data, such as functions and locks."""
    kind = type(value)

    def inner(item: Any, depth: int = depth - 1) -> str:
        return show(item, depth, most) or f"<{of_class(type(item), '__name__')}>"

    def content(items: Iterable[str], count: int) -> str:
        return "…" if count and depth < 1 else joined(items, count, most)

    if value is None or kind is bool:
        return repr(value)
    if issubclass(kind, Enum):
        member, owner = fields(value), of_class(kind, "__name__")
        if type(name := member.get("_name_")) is str:
            return f"{owner}.{name}"
        # A combination of flags may have no name.
        return f"{owner}({inner(member.get('_value_'))})"
    if issubclass(kind, int):
        return int.__repr__(value) if int.bit_length(value) < 128 else "<a huge int>"
    if issubclass(kind, float):
        number = float.__float__(value)
        return repr(round(number, 3) if abs(number) >= 1000 else float(f"{number:.7g}"))
    if dates := sys.modules.get("datetime"):
        # A time zone may be the program's own.
        is_naive = kind is vars(dates).get("datetime") and value.tzinfo is None
        if is_naive or kind is vars(dates).get("timedelta"):
            return str(value) if is_naive else repr(value).removeprefix("datetime.")
    if issubclass(kind, str):
        is_long = str.__len__(value) > CHARS_MAX
        return repr(str.__getitem__(value, slice(CHARS_MAX))) + "…" * is_long
    if issubclass(kind, dict):
        # A key is shown even if its value has no room.
        pairs = (f"{inner(key, 1)}: {inner(item)}" for key, item in dict.items(value))
        return "{" + content(pairs, dict.__len__(value)) + "}"
    if is_of_program(kind) and (data := fields(value)):
        pairs = (f"{key}={inner(item)}" for key, item in data.items())
        return f"{of_class(kind, '__name__')}({content(pairs, len(data))})"
    for base, left, right in BRACKETS:
        if issubclass(kind, base):
            count = base.__len__(value)
            text = content(map(inner, base.__iter__(value)), count)
            if base is tuple and count == 1:
                text += ","
            return "set()" if left == "{" and not count else left + text + right
    return None


def fitted(value: Any, room: int) -> str | None:
    """The most detailed form of a value that has room. The host shortens each broadcast value."""
    for depth, most in FORMS:
        text = show(value, depth, most)
        if text is None or len(re.sub(r"\b\d{9}\b", "v1", text)) <= room:
            break
    return text


def is_of_program(kind: type) -> bool:
    """Whether the main file, or a file beside it, defines a class."""
    module = of_class(kind, "__module__")
    loaded = sys.modules.get(module) if type(module) is str else None
    file = vars(loaded).get("__file__") if type(loaded) is ModuleType else None
    return type(file) is str and bool(FILES[file])


def has_methods(kind: type) -> bool:
    """An object with methods is usually the node itself, whose fields other paths name."""
    if not is_of_program(kind) or issubclass(kind, (dict, list, set, tuple, deque, Enum)):
        return False
    members = class_members(kind).items()
    return any(type(it) is FunctionType and name[:1] != "_" for name, it in members)


def read(frame: FrameType, paths: list[Path]) -> Iterator[tuple[str, Any, str]]:
    """The name, the value, and the text of each path. A missing key gives its container."""
    code = frame.f_code
    local = (*code.co_varnames, *code.co_cellvars, *code.co_freevars)
    for name, *steps in paths:
        # A local variable hides a global one even while it is unbound.
        is_local = code.co_flags & CO_OPTIMIZED and name in local
        value = (frame.f_locals if is_local else frame.f_globals).get(name, MISSING)
        for key in steps:
            if (inner := step(value, key)) is MISSING and type(key) is not str:
                break
            name, value = name + (f".{key}" if type(key) is str else repr(key)), inner
        text = None if has_methods(type(value)) else fitted(value, ROW_CHARS - len(name))
        # `Path.TREE = Path.TREE` would say nothing.
        if text and text != name:
            yield name, value, text
