"""Checks what the application passes, and converts it to its form in HTTP."""

import base64
import math
import re
from contextlib import suppress
from urllib.parse import quote

from yarl import URL


def segment(name: str) -> str:
    if not isinstance(name, str):
        raise TypeError(f"a name or key must be str, but got {type(name).__name__}")
    if name in ("", ".", ".."):
        raise ValueError(f"{name!r} can't be the name of a topic, key, or reader")
    return quote(name, safe="")


def header(what: str, value: str) -> str:
    if not isinstance(value, str):
        raise TypeError(f"{what} must be str, but got {type(value).__name__}")
    if not value or not value.isprintable() or value != value.strip():
        raise ValueError(f"{what} must be printable, not empty, and without spaces around it")
    return value


def patterns_of(patterns: tuple[str, ...]) -> list[str]:
    if not patterns or not all(isinstance(it, str) for it in patterns):
        raise TypeError('pass one or more patterns as separate strings, as in ("a.*", "b")')
    return list(patterns)


def prefix_of(prefix: str) -> str:
    if not isinstance(prefix, str):
        raise TypeError(f"a prefix must be str, but got {type(prefix).__name__}")
    return prefix


def condition(if_match: str | None, if_absent: bool) -> dict[str, str]:
    if if_absent and if_match is not None:
        raise ValueError("a write takes if_match or if_absent, not both")
    if if_match is None:
        return {"If-None-Match": "*"} if if_absent else {}
    id = header("if_match", if_match).strip('"')
    return {"If-Match": id if id == "*" else f'"{id}"'}


def encode(payload: str | bytes) -> bytes:
    if not isinstance(payload, str | bytes):
        raise TypeError(f"expected str or bytes, but got {type(payload).__name__}")
    return payload.encode() if isinstance(payload, str) else payload


def seconds(what: str, value: float) -> float:
    with suppress(TypeError):
        if not math.isnan(value):
            return value
    raise TypeError(f"{what} must be a number of seconds, but got {value!r}")


def duration(what: str, value: float) -> str:
    if not 0 <= seconds(what, value) < math.inf:
        raise ValueError(f"{what} must be finite and not negative, but got {value!r}")
    return f"{math.ceil(value * 1000)}ms"


def split_login(text: str) -> tuple[str, dict[str, str]]:
    """Checks a URL, and moves its user and password to a header, so that logs don't show them."""
    with suppress(ValueError):
        url = URL(text)
        if url.scheme in ("http", "https") and url.host and set(text).isdisjoint("?#, "):
            login = f"{url.user or ''}:{url.password or ''}"
            basic = {"Authorization": f"Basic {base64.b64encode(login.encode()).decode()}"}
            return str(url.with_user(None)).rstrip("/"), basic if login != ":" else {}
    shown = re.sub(r"//.*@", "//", text)
    raise ValueError(f"expected a URL such as http://127.0.0.1:8080, but got {shown!r}")
