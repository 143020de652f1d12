"""Conditional writes, history, prefixes, export, and import."""

import itertools
import json
import subprocess

import pytest
from cluster import CLIENTS, GOSSIPERD, http

from gossiper import ConflictError, ImportPlan, UnavailableError
from gossiper._export import Item, parse

FILES = json.loads((CLIENTS / "import-cases.json").read_text())
TOKENS = "token abc\n# name: alice\nadmin >\n"


def test_a_conditional_write_notices_another_change(cluster):
    topic = cluster.client(cluster.node()).topic("t")
    first = topic.set("k", "1", if_absent=True)
    assert topic.entry("k").id == first.id
    second = topic.set("k", "2", if_match=first.id)
    for write in [
        lambda: topic.set("k", "3", if_match=first.id),
        lambda: topic.set("k", "3", if_absent=True),
        lambda: topic.remove("k", if_match=first.id),
    ]:
        with pytest.raises(ConflictError) as failure:
            write()
        assert failure.value.current_id == second.id
    topic.remove("k", if_match=second.id)
    assert topic.entry("k") is None


def test_a_repeated_write_does_not_undo_a_later_one(cluster):
    node = cluster.node()
    topic = cluster.client(node).topic("t")
    lossy = cluster.client(cluster.losing_answers(node), retry_for=0).topic("t")
    for write in [
        lambda it, **key: it.set("k", "1", **key),
        lambda it, **key: it.remove("k", **key),
    ]:
        with pytest.raises(UnavailableError) as failure:
            write(lossy)
        topic.set("k", "later")
        write(topic, idempotency_key=failure.value.idempotency_key)
        assert topic.get("k") == "later"


def test_the_history_names_authors_and_restores_values(cluster):
    (cluster.folder / "tokens").write_text(TOKENS)
    node = cluster.node(f"--token-file={cluster.folder}/tokens")
    topic = cluster.client(node, token="abc").topic("t")
    ids = [topic.set("a/b", value).id for value in [b"\xff", "2", "3"]]
    revisions = topic.revisions("a/b")
    assert [it.id for it in revisions] == ids[::-1]
    assert [it.is_current for it in revisions] == [True, False, False]
    assert topic.revisions("a/b", limit=2) == revisions[:2]
    entry = topic.view().entry("a/b")
    assert entry.version == revisions[0].version
    authors = [revisions[0], entry, topic.entry("a/b"), next(topic.history())]
    assert [it.author for it in authors] == ["alice"] * 4
    topic.restore("a/b")
    assert topic.get("a/b") == "2"
    topic.restore("a/b", ids[0])
    removal = topic.remove("a/b")
    topic.restore("a/b")
    assert topic.get_bytes("a/b") == b"\xff"
    for key, id in [("a/b", removal.id), ("unknown", None)]:
        with pytest.raises(LookupError):
            topic.restore(key, id)


def test_a_restore_skips_the_writes_that_repeat_the_current_value(cluster):
    topic = cluster.client(cluster.node()).topic("t")
    for values in itertools.product(["on", "off", ""], repeat=3):
        key = f"k{values}"
        ids = [topic.set(key, value).id for value in values]
        # With an id, even the current value is written again.
        assert topic.restore(key, ids[-1]).id not in ids
        if earlier := [it for it in values if it != values[-1]]:
            topic.restore(key)
            assert topic.get(key) == earlier[-1]
        else:
            with pytest.raises(LookupError, match="no earlier value"):
                topic.restore(key)


def test_prefixes_select_keys(cluster):
    topic = cluster.client(cluster.node()).topic("t")
    for key in ["a", "a.\U0010ffffz", "a/", "a/1", "a/ü", "a0"]:
        topic.set(key, key)
    assert [it.key for it in topic.entries(prefix="a/")] == ["a/", "a/1", "a/ü"]
    assert topic.entry("a/").value == "a/" and topic.entry("a.") is None
    assert topic.remove_prefix("a/") == 3
    assert len(topic.entries()) == 3
    with pytest.raises(ValueError, match="all keys"):
        topic.remove_prefix("")


def test_an_import_shows_its_plan_and_keeps_bytes_and_ttls(cluster):
    gossiper = cluster.client(cluster.node())
    source, target = gossiper.topic("source"), gossiper.topic("target")
    source.set("added", b"\xff", ttl=600)
    for key in ["changed", "same"]:
        source.set(key, "a\u2028\r\n")
    for key, value in [("changed", "old"), ("same", "a\u2028\r\n"), ("other", "1")]:
        target.set(key, value)
    file, before = source.export_keys(), target.export_keys()
    plan = ImportPlan(["added"], ["changed"], ["other"], ["same"])
    assert target.import_keys(file, prune=True, dry_run=True) == plan
    for content, options in [(file + "{", {}), ("", {"prune": True}), (file, {"prefix": "a"})]:
        with pytest.raises(ValueError):
            target.import_keys(content, **options)
    assert target.export_keys() == before
    assert target.import_keys(file).removed == [] and target.get("other") == "1"
    target.import_keys(file, prune=True)
    assert target.export_keys() == file and target.entry("added").ttl == 600


def test_an_export_equals_that_of_the_command(cluster):
    node = cluster.node()
    topic = cluster.client(node).topic("t")
    topic.set("ü", "a\r\n\0")
    http.put(f"{node.url}/v1/topics/t/keys/b?lifetime=1h", content=b"\xff")
    command = [GOSSIPERD, "export", "--url", node.url, "t"]
    assert subprocess.check_output(command).decode() == topic.export_keys()


def test_only_a_current_node_gives_an_empty_export(cluster):
    first, second = cluster.nodes(2)
    topic = cluster.client(first).topic("t")
    assert topic.export_keys() == ""
    assert topic.set("known", "1", reach=2, reach_timeout=60).reached
    second.kill()
    topic.set("missed", "1")
    first.kill()
    second.start()
    hasty = cluster.client(second, retry_for=0).topic("t")
    assert "known" in hasty.export_keys()
    with pytest.raises(UnavailableError, match=r"nothing was exported.*at another node"):
        hasty.export_keys(prefix="m")
    first.start()
    assert "missed" in cluster.client(second).topic("t").export_keys(prefix="m")


def test_an_import_reads_files_as_people_save_them():
    items = [Item("a", "ü}".encode(), None), Item("b", b"\xff", 5)]
    for text in FILES["valid"]:
        assert parse(text, "") == parse(text.encode(), "") == items
        for encoding in ["utf-16", "utf-16-be", "utf-32", "cp1252"]:
            with pytest.raises(ValueError, match=r"^line \d+: .*UTF-8"):
                parse(text.replace("\\u00fc", "ü").encode(encoding, "ignore"), "")


def test_an_import_names_the_place_of_a_mistake_in_other_layouts():
    for text, problem in [
        ('[{"key":"a","payload":""},\n{"key":"b"}]', "item 2: .*either"),
        ('{"key":"a","payload":"1","payload":"2"}', "line 1: a field comes twice"),
        ('[\n{"key":"a","payload":""} {}]', "line 2: .*valid JSON"),
        ('\n{\n  "key": "a",\n  "payload": ""\n}', "line 2: .*jq -c"),
    ]:
        with pytest.raises(ValueError, match=f"^{problem}"):
            parse(text, "")


def test_an_invalid_import_names_its_line():
    first = b'{"key":"a","payload":"1"}\r\n'
    for line, problem in FILES["invalid"].items():
        with pytest.raises(ValueError, match=f"^line 2: .*{problem}"):
            parse(first + line.encode(), "")
    with pytest.raises(ValueError, match=r"^line 2: .*UTF-8"):
        parse(first + b'{"key":"\xfc"}', "")
