"""A large cache file, and a disk that fails. test_views.py tests the file with real nodes."""

import errno
import hashlib
import io
import json
import os
from types import SimpleNamespace

import pytest

from gossiper import Change, _cache, _clock
from gossiper._cache import Cache
from gossiper._records import Record
from gossiper._replica import Memory


def memory_of(count, version, size=10):
    """A newer version of the keys is also more current."""
    fields = {"id": f"a-1-{version}", "version": version}
    records = [Record(Change("t", f"k{it}", b"x" * size, **fields)) for it in range(count)]
    return Memory({it.name: it for it in records}, "", version, 1, frozenset())


def versions_in(path):
    return [it.change.version for it in Cache(path, "t", "").load().records.values()]


@pytest.mark.parametrize(("count", "size"), [(5000, 10), (40, 50_000), (0, 0)])
def test_no_call_of_json_stops_other_threads_for_long(tmp_path, monkeypatch, count, size):
    path, encoded, decoded = tmp_path / "cache.json", [], []

    def dumps(data, **options):
        encoded.append(json.dumps(data, **options))
        return encoded[-1]

    def loads(text, object_hook):
        """The interpreter can switch threads in each call of the hook."""
        return json.loads(text, object_hook=lambda it: decoded.append(it) or object_hook(it))

    monkeypatch.setattr(_cache, "json", SimpleNamespace(dumps=dumps, loads=loads))
    ours, theirs = Cache(path, "t", ""), Cache(path, "t", "")
    assert theirs.save(memory_of(count, 2, size)) and ours.save(memory_of(count, 1, size))
    assert max(map(len, encoded)) < 200_000 and len(decoded) == count + 1
    # The file is unchanged, so it isn't decoded again. Its newer values still stay.
    assert ours.save(memory_of(count, 1, size)) and len(decoded) == count + 1
    assert versions_in(path) == [2] * count

    view = json.dumps(json.loads(path.read_text())["view"], separators=(",", ":"))
    digest = hashlib.sha256(view.encode()).hexdigest()
    assert path.read_text() == f'{{"sha256":"{digest}","view":{view}}}\n'


@pytest.mark.parametrize("method", ["writelines", "flush", "close"])
def test_the_old_file_stays_if_the_disk_fails(tmp_path, monkeypatch, caplog, method):
    cache = Cache(tmp_path / "cache.json", "t", "")
    assert cache.save(memory_of(1, 1))

    def fail(file, *arguments):
        getattr(io.FileIO, method)(file, *arguments)
        raise OSError(errno.EIO, "EIO")

    failing = type("Failing", (io.FileIO,), {method: fail})
    files = {"wb": failing, "rb": open}
    monkeypatch.setattr(_cache, "open", lambda it, mode: files[mode](it, mode), raising=False)
    assert not cache.save(memory_of(1, 2))
    assert "can't write the cache file" in caplog.text and "EIO" in caplog.text
    assert os.listdir(tmp_path) == ["cache.json"] and versions_in(tmp_path / "cache.json") == [1]


def test_loading_a_large_file_is_no_silence_of_the_node(cluster, monkeypatch, caplog):
    topic, file = cluster.client(cluster.node()).topic("t"), cluster.folder / "cache"
    topic.set("k", "cached")
    topic.view(cache=file).close()
    topic.set("k", "current")
    skipped, now, load = [], _clock.now, Cache.load

    def load_for_an_hour(cache):
        skipped.append(3600)
        return load(cache)

    monkeypatch.setattr(_clock, "now", lambda: now() + sum(skipped))
    monkeypatch.setattr(Cache, "load", load_for_an_hour)
    monkeypatch.setattr("gossiper._follower.SILENCE", 1800)
    assert topic.view(cache=file).copy() == {"k": "current"}
    assert "starting from the cache file" not in caplog.text
