"""The files of `gossiperd export` and `import`: JSON Lines, with one key per line."""

import base64
import json
import re
from collections.abc import Iterator
from typing import Any, NamedTuple

from ._models import Change, ImportPlan, payload_fields

KEY_MAX, VALUE_MAX, LIFETIME_MAX = 1024, 2**20, 2**53
PAYLOADS = {"payload", "value", "payload_base64"}
# `gossiperd keys --json` also prints these.
IGNORED = {"id", "version", "time_ms", "publisher", "author", "expires_in_ms", "topic", "request"}
LINE_END = re.compile(r"\r\n?|\n")


class Item(NamedTuple):
    key: str
    payload: bytes
    lifetime_ms: int | None


def export(entries: list[Change]) -> str:
    lines = []
    for entry in entries:
        data: dict[str, Any] = {"key": entry.key, **payload_fields(entry.payload or b"")}
        if entry.ttl is not None:
            data["lifetime_ms"] = round(entry.ttl * 1000)
        lines.append(json.dumps(data, ensure_ascii=False, separators=(",", ":")) + "\n")
    return "".join(lines)


def parse(content: str | bytes, prefix: str) -> list[Item]:
    """Checks the whole file. A `ValueError` names the line, or the item of an array."""
    if not isinstance(content, str | bytes):
        raise TypeError(f"expected a file's content, but got {type(content).__name__}")
    try:
        text = content if isinstance(content, str) else content.decode()
    except UnicodeDecodeError as error:
        line = len(error.object[: error.start + 1].splitlines())
        raise ValueError(f"line {line}: it isn't UTF-8: save the file as UTF-8") from None
    items: dict[str, Item] = {}
    for place, data in _values(text.removeprefix("\ufeff").rstrip("\x1a \t\r\n")):
        try:
            item = _item_of(data, prefix)
            if item.key in items:
                raise ValueError(f"the key {item.key!r} comes twice")
        except ValueError as error:
            raise ValueError(f"{place}: {error}") from None
        items[item.key] = item
    return list(items.values())


def plan(items: list[Item], entries: list[Change], prune: bool) -> ImportPlan:
    if prune and not items:
        raise ValueError("the file has no keys, so prune would remove all")
    present, result = {it.key: it for it in entries}, ImportPlan([], [], [], [])
    for key, payload, lifetime_ms in items:
        old = present.pop(key, None)
        if old is None:
            result.added.append(key)
        elif old.payload == payload and old.ttl is None and lifetime_ms is None:
            result.unchanged.append(key)
        else:
            result.changed.append(key)
    if prune:
        result.removed.extend(present)
    return result


def _values(text: str) -> Iterator[tuple[str, object]]:
    """Yields each value with its place. The file has one value per line, or is one array."""
    if text.lstrip().startswith("["):
        for number, data in enumerate(_load(text, 1), 1):
            yield f"item {number}", data
        return
    for number, line in enumerate(LINE_END.split(text), 1):
        # Where two files were joined, the second one can begin with a byte order mark.
        if line := line.strip(" \t\ufeff"):
            yield f"line {number}", _load(line, number)


def _load(text: str, first_line: int) -> Any:
    try:
        return json.loads(text, object_pairs_hook=_unique)
    except json.JSONDecodeError as error:
        raise ValueError(
            f"line {first_line + error.lineno - 1}: it isn't valid JSON: {error.msg}. "
            "Expected UTF-8 with one array, or with one object per line, as `jq -c` writes it"
        ) from None
    except (ValueError, RecursionError) as error:
        raise ValueError(f"line {first_line}: {error}") from None


def _unique(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    if len(fields := dict(pairs)) < len(pairs):
        raise ValueError("a field comes twice")
    return fields


def _item_of(data: object, prefix: str) -> Item:
    if not isinstance(data, dict):
        raise ValueError('expected an object such as {"key":"a","payload":"b"}')
    if "flags" in data:
        # Without the field, the base64 in "value" would pass for text.
        raise ValueError(
            "unknown field 'flags': Consul exports its values as base64, so convert them with "
            """jq -c '.[] | select(.key | endswith("/") | not) | {key, payload_base64: .value}'"""
        )
    if unknown := sorted(data.keys() - PAYLOADS - IGNORED - {"key", "lifetime_ms"}):
        raise ValueError(f"unknown field {unknown[0]!r}: expected key, payload, or lifetime_ms")
    key, lifetime_ms = data.get("key"), data.get("lifetime_ms")
    if not isinstance(key, str) or not 0 < len(key.encode()) <= KEY_MAX or "\0" in key:
        raise ValueError(f"key must be a string of 1 to {KEY_MAX} bytes, without NUL")
    if not key.startswith(prefix):
        raise ValueError(f"the key {key!r} doesn't begin with {prefix!r}")
    if isinstance(lifetime_ms, float) and lifetime_ms.is_integer():
        lifetime_ms = int(lifetime_ms)
    if lifetime_ms is not None and not (
        type(lifetime_ms) is int and 0 < lifetime_ms < LIFETIME_MAX
    ):
        raise ValueError("lifetime_ms must be a whole number, at least 1")
    return Item(key, _payload_of(data), lifetime_ms)


def _payload_of(data: dict[str, Any]) -> bytes:
    names = PAYLOADS & data.keys()
    if len(names) != 1:
        raise ValueError("expected either payload or payload_base64")
    name = names.pop()
    if not isinstance(text := data[name], str):
        raise ValueError(f"{name} must be a string: put it in quotes")
    if name == "payload_base64":
        digits = "".join(text.split()).rstrip("=")
        try:
            payload = base64.b64decode(digits + "=" * (-len(digits) % 4), "-_", validate=True)
        except ValueError:
            raise ValueError("payload_base64 isn't base64") from None
    else:
        payload = text.encode()
    if len(payload) > VALUE_MAX:
        raise ValueError("the value is larger than 1 MiB")
    return payload
