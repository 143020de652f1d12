"""A view's cache file. The JavaScript client has the same format.

It is JSON with a checksum. Writers replace it atomically, and keep what other processes have put
there if that is newer, and from the same cluster. Files of version 0.4.1 name no cluster, and its
clients ignore that field.

A thread does this work, but one call of `json` keeps the interpreter's lock until it returns. So
that a large file can't stop the other threads, no such call runs long without Python code.
"""

import glob
import hashlib
import json
import math
import os
import re
import stat
import tempfile
import time
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import replace
from typing import Any

from . import _clock
from ._errors import log
from ._models import change_of, payload_fields
from ._records import Record, compare, id_parts, is_renewal
from ._replica import TOMBSTONES_MAX, Memory
from ._status import are_foreign

FRAME = re.compile(rb'\{"sha256":"([0-9a-f]{64})","view":(.*)\}\s*', re.DOTALL)
HEAD_BYTES = len(b'{"sha256":"","view":') + 64
# One call encodes this many keys, or fewer if their values exceed these bytes.
STEP_KEYS, STEP_BYTES = 500, 128 << 10
# A temporary file of this age, in seconds, was left by a process that died.
ABANDONED = 3600


class Cache:
    """Its methods block. They only warn of a failure, because a view also works without it."""

    def __init__(self, path: str | os.PathLike[str], topic: str, prefix: str) -> None:
        self._path = os.path.realpath(path)
        self._topic, self._prefix = topic, prefix
        self._has_warned = False
        self._known: tuple[bytes, Memory] | None = None
        """The file's head and content when this cache last read or wrote the file."""

    def load(self) -> Memory | None:
        for path in glob.glob(f"{glob.escape(self._path)}.*.gossiper-tmp"):
            with suppress(OSError):
                if os.stat(path).st_mtime < time.time() - ABANDONED:
                    os.remove(path)
        try:
            memory = self._read()
        except FileNotFoundError:
            return None
        except (OSError, ValueError) as error:
            log.warning("ignoring the cache file %s: %s", self._path, error)
            return None
        # The caller changes its records.
        return memory._replace(records=dict(memory.records))

    def save(self, memory: Memory) -> bool:
        with suppress(OSError, ValueError):
            memory = _merged(memory, self._reread())
        view = {
            "topic": self._topic,
            "prefix": self._prefix,
            "position": memory.position,
            # Rounded up, the file would look more recent than its own writer.
            "current_at_ms": math.floor(memory.current_at * 1000),
            "members": memory.members,
            "cluster": sorted(memory.cluster),
            "keys": [],
        }
        start = _dumps(view).removesuffix(b"]}")
        body = b"".join([start, b",".join(_encoded(memory.records.values())), b"]}"])
        head = b'{"sha256":"%s","view":' % hashlib.sha256(body).hexdigest().encode()
        try:
            self._replace([head, body, b"}\n"])
        except OSError as error:
            if not self._has_warned:
                log.warning("can't write the cache file %s: %s", self._path, error)
            self._has_warned = True
            return False
        self._known, self._has_warned = (head, memory), False
        return True

    def _reread(self) -> Memory:
        """The head has the checksum, so a file with the known head needn't be decoded."""
        _check_regular(self._path)
        with open(self._path, "rb") as file:
            head = file.read(HEAD_BYTES)
        return self._known[1] if self._known and self._known[0] == head else self._read()

    def _read(self) -> Memory:
        _check_regular(self._path)
        with open(self._path, "rb") as file:
            frame = FRAME.fullmatch(file.read())
        if not frame or hashlib.sha256(frame[2]).hexdigest().encode() != frame[1]:
            raise ValueError("it is damaged, or was edited")
        try:
            # The hook runs Python code after each key.
            view = json.loads(frame[2], object_hook=lambda it: it)
            if (view["topic"], view["prefix"]) != (self._topic, self._prefix):
                raise ValueError("it has another topic or prefix; give each view its own file")
            records = {it.name: it for it in map(self._record_of, view["keys"])}
            current_at, cluster = view["current_at_ms"] / 1000, frozenset(view.get("cluster", ()))
            memory = Memory(records, view["position"], current_at, view["members"], cluster)
        except (LookupError, TypeError):
            raise ValueError("it has an unknown format") from None
        self._known = frame.string[:HEAD_BYTES], memory
        return memory

    def _record_of(self, data: dict[str, Any]) -> Record:
        id_parts(data["id"])
        ends = data.get("ends_ms", math.inf) / 1000 - time.time() + _clock.now()
        change = replace(change_of(self._topic, data), expired=data.get("reason") == "expired")
        return Record(change, ends, data.get("inferred", False))

    def _replace(self, content: list[bytes]) -> None:
        folder, name = os.path.split(self._path)
        os.makedirs(folder, exist_ok=True)
        descriptor, temporary = tempfile.mkstemp(".gossiper-tmp", f"{name}.", folder)
        try:
            with open(descriptor, "wb") as file:
                with suppress(FileNotFoundError):
                    os.chmod(temporary, stat.S_IMODE(_check_regular(self._path)))
                file.writelines(content)
                file.flush()
                os.fsync(descriptor)
            os.replace(temporary, self._path)
        except BaseException:
            with suppress(OSError):
                os.remove(temporary)
            raise


def _check_regular(path: str) -> int:
    """Returns the mode. A path such as `/dev/null` must never be replaced."""
    mode = os.stat(path).st_mode
    if not stat.S_ISREG(mode):
        raise OSError("it isn't a regular file")
    return mode


def _merged(ours: Memory, theirs: Memory) -> Memory:
    """Of a key that only the file has, it keeps the value if the file was current more recently."""
    if are_foreign(ours.cluster, theirs.cluster):
        return ours
    records, is_behind = dict(ours.records), ours.current_at < theirs.current_at
    for name, other in theirs.records.items():
        if own := records.get(name):
            records[name] = _newer(other, own) if is_behind else _newer(own, other)
        elif is_behind and (other.has_value or len(records) < TOMBSTONES_MAX):
            records[name] = other
    current_at, cluster = max(ours.current_at, theirs.current_at), ours.cluster or theirs.cluster
    return ours._replace(records=records, current_at=current_at, cluster=cluster)


def _newer(recent: Record, other: Record) -> Record:
    """`recent` is from the writer that was current more recently.

    A view without renewals has the id of an early renewal, so ids don't say how long a key is held.
    """
    if recent is other:
        return recent
    if recent.has_value and recent.change.ttl and other.has_lapsed:
        return recent
    newer = other if (compare(other.change, recent.change) or 0) > 0 else recent
    return newer._replace(ends=max(recent.ends, other.ends)) if is_renewal(recent, other) else newer


def _dumps(data: object) -> bytes:
    return json.dumps(data, separators=(",", ":")).encode()


def _encoded(records: Iterable[Record]) -> Iterator[bytes]:
    """Yields the items of a JSON array, a few at a time."""
    step: list[dict[str, Any]] = []
    size = 0
    for record in records:
        step.append(_json_of(record))
        size += len(record.change.payload or b"")
        if len(step) == STEP_KEYS or size >= STEP_BYTES:
            yield _dumps(step)[1:-1]
            step, size = [], 0
    if step:
        yield _dumps(step)[1:-1]


def _json_of(record: Record) -> dict[str, Any]:
    change = record.change
    data: dict[str, Any] = {
        "key": change.key,
        "id": change.id,
        "version": change.version,
        "time_ms": change.time and round(change.time.timestamp() * 1000),
        "publisher": change.publisher,
        "author": change.author,
        "lifetime_ms": change.ttl and round(change.ttl * 1000),
        "reason": "expired" if change.expired else None,
        "inferred": record.is_inferred or None,
    }
    if record.ends < math.inf:
        data["ends_ms"] = round((record.ends - _clock.now() + time.time()) * 1000)
    data |= {"removed": True} if change.payload is None else payload_fields(change.payload)
    return {name: value for name, value in data.items() if value is not None}
