"""The rules of views and `latest()`, without nodes and without waiting."""

import itertools
import math
import os
import random
import re
import time

import pytest
from cluster import CLIENTS

from gossiper import _clock, _watch
from gossiper._cache import Cache
from gossiper._cursors import Event
from gossiper._records import digest_of, record_of
from gossiper._replica import TOMBSTONES_MAX, Replica
from gossiper._status import Status

BLOCKS = (CLIENTS / "replica-cases.txt").read_text().strip().split("\n\n")[1:]
CASES = dict(block.split("\n", 1) for block in BLOCKS)


def data_of(key, version=None, *rest):
    data = {"topic": "t", "key": key}
    if version is None:
        return data
    options = {"by": "1", "age": "0"} | dict(it.split("=") for it in rest)
    data |= {"id": f"{options['by']}-1-{version}", "publisher": "n"}
    data["payload"] = options.get("value", version)
    data["time_ms"] = (time.time() - int(options["age"])) * 1000
    if "ttl" in options:
        data["lifetime_ms"] = data["expires_in_ms"] = int(options["ttl"]) * 1000
    if "left" in options:
        data["expires_in_ms"] = int(options["left"]) * 1000
    return data if "version" in options else data | {"version": int(version)}


def play(steps, folder):
    """Returns the replica, and the values that it has delivered."""
    replica, now, values = Replica(["t"], ""), _clock.now(), {}
    status = {}
    for step in steps:
        kind, *words = step.removesuffix(" +").split()
        data = None
        match kind:
            case "has":
                assert sorted(f"{key}={it}" for key, it in values.items() if it) == words, step
                continue
            case "current" | "stale":
                assert replica.is_current == (kind == "current"), step
                continue
            case "lost_keys":
                assert sorted(key for _, key in replica.lost.names) == words, step
                continue
            case "reload":
                cache = Cache(folder / "cache.json", "t", "")
                cache.save(replica.memory._replace(**{"cluster": frozenset()} if words else {}))
                replica = Replica(["t"], "", cache.load(), replica.renewals)
                continue
            case "no_renewals":
                replica = Replica(["t"], "", renewals=False)
                continue
            case "doubt":
                assert replica.has_doubt
                continue
            case "beat":
                kind = "heartbeat"
            case "resumed":
                digest = digest_of(record_of(data_of("k", it), now) for it in words)
                data = {"digest": f"{digest:x}"}
            case "connect" | "status":
                up, members = map(int, [*(it for it in words if "/" in it), "3/3"][0].split("/"))
                data = {"status": words[0], "members_up": up, "members": members}
                if "former=" in step:
                    data["former_members"] = int(step.split("former=")[1].split()[0])
                if words[-1].startswith("of="):
                    data["cluster"] = words[-1].removeprefix("of=").split(",")
                if kind == "connect":
                    assert not replica.handle(Event("", "connected", Status.of_event(data)), now)
                kind, status = "status", data
            case "removed_topic":
                kind, data = "status", status | {kind: {"topic": "t", "version": int(words[0])}}
            case "wait":
                kind, now = "tick", now + int(words[0])
            case "set":
                kind, data = "message", data_of(*words)
            case "removed" | "expired":
                kind, data = "removed", data_of(*words) | {"reason": kind}
            case "dropped":
                kind, data = "removed", data_of(words[0]) | {"version": int(words[1])}
            case "damaged":
                kind, data = "truncated", data_of(*words)
        if step.endswith(" +"):
            data["together"] = True
        values |= {it.key: it.value for it in replica.handle(Event("", kind, data), now)}
    return replica, {key: value for key, value in values.items() if value}


@pytest.mark.parametrize("title", CASES)
def test_case(title, tmp_path):
    play(re.split("; |\n", CASES[title]), tmp_path)


@pytest.mark.parametrize("end", ["caught_up", "patience", "lost"])
def test_the_position_of_a_node_that_catches_up_takes_effect_with_its_values(end, tmp_path):
    replica, _ = play(["connect catching_up", "set k 1"], tmp_path)
    now = _clock.now()
    replica.handle(Event("1.a", "live", {}), now)
    assert (replica.position, replica.records) == ("", {})
    if end == "lost":
        replica.handle(Event("", "lost", None), now)
        replica.handle(Event("", "connected", Status("caught_up", 3, 3)), now)
        replica.handle(Event("", "live", {}), now)
    elif end == "caught_up":
        replica.handle(Event("", "status", {"status": end, "members_up": 3, "members": 3}), now)
    else:
        replica.handle(Event("", "tick", None), now + 3)
    assert (replica.position, len(replica.records)) == (("", 0) if end == "lost" else ("1.a", 1))


def visit(dice, state):
    """Returns the steps of a connection to a node with any past, and that node's last values."""
    cluster = dice.choice(["", " of=a", " of=a,b", " of=b", " of=c"])
    steps, versions = [f"connect {state} {dice.choice(['1/1', '3/3'])}{cluster}"], {}
    for key in [*dice.sample("xyz", dice.randrange(4)), None, *dice.choices("xyz", k=2)]:
        if key is None:
            steps.append("live")
        elif dice.random() < 0.7:
            version = versions[key] = versions.get(key, 0) + dice.randint(1, 6)
            steps.append(f"{'set' if version % 3 else 'removed'} {key} {version} age=3600")
    return steps, {key: str(it) for key, it in versions.items() if it % 3}


def test_a_replica_names_each_key_in_which_it_differs_from_a_caught_up_node(tmp_path):
    for seed in range(1000):
        dice, steps = random.Random(seed), []
        for _ in range(dice.randrange(4)):
            steps += visit(dice, dice.choice(["caught_up", "catching_up", "isolated"]))[0]
            steps += [f"wait {dice.choice([0, 4, 11])}", "lost"]
        if dice.random() < 0.1:
            steps.append("reload")
        last, at_node = visit(dice, "caught_up")
        steps += [*last, "wait 11", "wait 4"]
        (tmp_path / "cache.json").unlink(missing_ok=True)
        replica, values = play(steps, tmp_path)
        differing = {("t", key) for key, _ in values.items() ^ at_node.items()}
        assert (replica.lost.names, replica.is_current) == (differing, not differing), "; ".join(
            steps
        )


# A view stays at each node for this many seconds.
VISIT = 8


def history(dice):
    """Yields the nodes of some failovers: each one's state, time, keys, and known versions.

    A key has its version, and when its value ends: 0 for a removal, and `inf` without a TTL. The
    key `None` is the tombstone of the topic.
    """
    log, versions = [], itertools.count(1)
    for now in range(0, dice.randint(2, 7) * VISIT, VISIT):
        if dice.random() < 0.15:
            del log[-dice.randint(1, 5) :]  # A restore from a backup.
        for _ in range(dice.randrange(5)):
            ends = dice.choice([math.inf, math.inf, 0, now + dice.randint(1, 3) * VISIT - 1])
            # A change without a key removes the topic.
            log.append((next(versions), dice.choice([*"abcd" * 3, None]), ends))
        is_partitioned = dice.random() < 0.3
        known = log[:-8] + [it for it in log[-8:] if not is_partitioned or dice.random() < 0.5]
        keys = {}
        for version, key, ends in known:
            keys = keys | {key: (version, ends)} if key else {None: (version, 0)}
        state = dice.choice(["caught_up", "caught_up", "isolated", "catching_up"])
        yield state, now, keys, {version for version, _, _ in known}


def step_of(key, version, ends, now):
    if key is None:
        return f"removed_topic {version}"
    if ends <= now:
        return f"{'expired' if ends else 'removed'} {key} {version}"
    return f"set {key} {version}" + (f" ttl={ends - now}" if ends < math.inf else "")


def connection(state, now, keys, seen=None):
    """A view that resumes doesn't get the versions that it has `seen`."""
    steps = ["lost", f"connect {state} of=c", "restarted"]
    steps += [step_of(key, *it, now) for key, it in keys.items() if it[0] not in (seen or ())]
    if seen is not None:
        kept = [str(version) for version, ends in keys.values() if version in seen and ends > now]
        steps.append(" ".join(["resumed", *kept]))
    return [*steps, "live"]


def test_a_resumed_view_equals_a_freshly_loaded_one(tmp_path):
    def outcome(steps):
        replica, values = play(steps, tmp_path)
        return values, replica.is_current, {key for _, key in replica.lost.names}

    resumptions = fallbacks = 0
    for seed in range(int(os.environ.get("SEEDS", 150))):
        resuming, loading, seen = [], [], None
        for state, now, keys, known in history(random.Random(seed)):
            full, end = connection(state, now, keys), now + VISIT
            ended = [step_of(key, *it, end) for key, it in keys.items() if now < it[1] <= end]
            stay = [f"wait {VISIT // 2}", *ended, f"wait {VISIT // 2}"]
            resuming += connection(state, now, keys, seen)
            if seen is not None and play(resuming, tmp_path)[0].has_doubt:
                resuming, fallbacks = resuming + full, fallbacks + 1
            elif seen:
                resumptions += 1
            resuming, loading, seen = resuming + stay, loading + full + stay, known
            values, is_current, lost = resumed = outcome(resuming)
            assert resumed == outcome(loading), "; ".join(resuming)
            if state == "caught_up":
                differing = {key for key, _ in values.items() ^ outcome(full + stay)[0].items()}
                assert (is_current, lost) == (not differing, differing), "; ".join(resuming)
    assert resumptions > fallbacks > 0


@pytest.mark.parametrize("end", ["lost", "lost; wait 60", "expired k 20"])
@pytest.mark.parametrize("step", [1, -1])
def test_a_shared_file_keeps_a_key_that_its_most_current_writer_holds(end, step, tmp_path):
    def memory(steps, current_at):
        replica, _ = play(f"no_renewals; connect caught_up; {steps}".split("; "), tmp_path)
        return replica.memory._replace(current_at=current_at)

    current = memory("set k 1 ttl=15 value=x; live; wait 100; beat", 2)
    departed = memory(f"set k 20 ttl=15 value=x; live; {end}", 1)
    cache = Cache(tmp_path / "cache.json", "t", "")
    for writer in [current, departed][::step]:
        cache.save(writer)
    record = cache.load().records["t", "k"]
    assert record.has_value and record.ends > current.records["t", "k"].ends - 5


@pytest.mark.parametrize(("hours", "kept"), [(23, ["k"]), (25, [])])
def test_a_lacking_key_is_only_lost_to_a_view_that_was_current_within_a_day(hours, kept, tmp_path):
    replica, _ = play(["connect caught_up of=prod", "set k 1", "live"], tmp_path)
    memory = replica.memory._replace(current_at=time.time() - hours * 3600)
    replica = Replica(["t"], "", memory)
    replica.handle(Event("", "connected", Status("caught_up", 3, 3)), 0)
    replica.handle(Event("", "live", {}), 0)
    assert [key for (_, key), it in replica.records.items() if it.has_value] == kept


def test_tombstones_are_bounded():
    replica = Replica(["t"], "")
    replica.handle(Event("", "connected", Status("caught_up", 3, 3)), 0)
    replica.handle(Event("", "live", {}), 0)
    for key in map(str, range(TOMBSTONES_MAX + 10)):
        replica.handle(Event("", "message", data_of(key, "1")), 0)
        replica.handle(Event("", "removed", data_of(key, "2")), 0)
    assert (len(replica.records), len(replica._at_node)) == (TOMBSTONES_MAX, 0)


def test_a_kept_key_costs_a_scan_only_when_its_topic_is_removed(tmp_path, monkeypatch):
    scans, judge = [], Replica._judge_lacking
    monkeypatch.setattr(Replica, "_judge_lacking", lambda *it: scans.append(judge(*it)))
    visit = ["connect caught_up of=prod", "set a 1", "set b 2", "set c 3", "live"]
    steps = [*visit, "set new 5", "lost", *visit]
    for version in range(6, 60):
        steps += [f"set c {version}", "status caught_up of=prod", "wait 2"]
    play([*steps, "lost_keys new"], tmp_path)
    assert len(scans) == 2, "one for each connection"
    scans.clear()
    play([*steps, "removed_topic 4", "removed_topic 5", "wait 2", "wait 2", "lost_keys"], tmp_path)
    assert len(scans) == 3


def test_the_timers_leave_time_to_connect_within_five_seconds():
    assert _watch.SILENCE + _watch.SURVEY + _watch.TICK <= 4.5
