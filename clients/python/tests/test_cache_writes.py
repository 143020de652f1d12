"""Runs `clients/cache-cases.txt`."""

import asyncio
import itertools
import math
import re
import time
from types import SimpleNamespace

import pytest
from cluster import CLIENTS

from gossiper import _clock, _follower
from gossiper._cursors import Event
from gossiper._follower import Follower
from gossiper._replica import Memory
from gossiper._status import Status
from gossiper._watch import TICK

BLOCKS = (CLIENTS / "cache-cases.txt").read_text().strip().split("\n\n")[1:]
CASES = dict(block.split("\n", 1) for block in BLOCKS)
STATUS = {"status": "caught_up", "members_up": 3, "members": 3}
CONNECT = [Event("", "connected", Status.of_event(STATUS)), Event("", "status", STATUS)]


class Scene:
    """Stands in for a follower's clock, node, and cache file."""

    def __init__(self, renewals: bool) -> None:
        self.time: float = math.ceil(_clock.now())
        self.writes, self.fails = 0, False
        self.file = Memory({})
        self.events = [*CONNECT, Event("", "live", None)]
        self.versions = itertools.count(1)
        self.follower = Follower(SimpleNamespace(), "t", "", self, renewals)
        self.follower._watch.read = self.read

    def now(self) -> float:
        return self.time

    async def read(self) -> list[Event]:
        """Like a real watch, it gives a resting follower no ticks."""
        is_resting = self.follower._replica.is_idle and self.time < self.follower._watch.rests_until
        return self.events or ([] if is_resting else [Event("", "tick", None)])

    def load(self) -> None:
        return None

    def save(self, memory: Memory) -> bool:
        has_failed, self.fails = self.fails, False
        self.writes += 1
        self.file = self.file if has_failed else memory
        return not has_failed

    def change(self, key: str, value: str | None = None, ttl: str | None = None) -> Event:
        version = next(self.versions)
        data = {"topic": "t", "key": key, "id": f"1-1-{version}", "version": version}
        if value is None:
            return Event("", "removed", data)
        data |= {"payload": value, "publisher": "n", "time_ms": time.time() * 1000}
        if ttl:
            data["lifetime_ms"] = data["expires_in_ms"] = int(ttl) * 1000
        return Event("", "message", data)

    async def send(self, *events: Event) -> None:
        self.events = list(events)
        await self.follower._advance()
        if self.follower._saving:
            await self.follower._saving

    async def wait(self, seconds: float) -> None:
        for _ in range(round(seconds / TICK)):
            self.time += TICK
            has_heartbeat = self.time % 1 == 0 and self.follower._replica.is_live
            await self.send(*[Event("", "heartbeat", None)] if has_heartbeat else [])

    async def hold(self, count: str, ttl: str, seconds: str) -> None:
        ticks_per_round = round(int(ttl) / 3 / TICK)
        for tick in range(round(int(seconds) / TICK)):
            numbers = range(tick % ticks_per_round, int(count), ticks_per_round)
            self.time += TICK
            await self.send(*(self.change(f"h{number}", "up", ttl) for number in numbers))

    def values(self) -> list[str]:
        return sorted(
            f"{it.change.key}={it.change.value}/{it.ends - self.time:g}".removesuffix("/inf")
            for it in self.file.records.values()
            if it.has_value
        )

    async def play(self, steps: list[str]) -> None:
        await self.follower.start()
        await self.wait(1)
        self.writes = 0
        for index, step in enumerate(steps):
            kind, *words = step.split()
            place = "; ".join(steps[: index + 1])
            match kind:
                case "no_renewals":
                    pass
                case "set" | "remove":
                    await self.send(self.change(*words))
                case "damaged":
                    await self.send(Event("", "truncated", {"topic": "t", "key": words[0]}))
                case "connect":
                    await self.send(*CONNECT)
                case "lost" | "live":
                    await self.send(Event("", kind, None))
                case "wait":
                    await self.wait(float(words[0]))
                case "hold":
                    await self.hold(*words)
                case "fail":
                    self.fails = True
                case "close":
                    await self.follower.close()
                case "writes":
                    assert self.writes == int(words[0]), place
                    self.writes = 0
                case "file":
                    assert self.values() == words, place
                case _:
                    pytest.fail(f"unknown step: {step}")


@pytest.mark.parametrize("title", CASES)
def test_case(title: str, monkeypatch: pytest.MonkeyPatch) -> None:
    steps = re.split("; |\n", CASES[title])
    scene = Scene(renewals=steps[0] != "no_renewals")
    monkeypatch.setattr(_follower, "_clock", scene)
    monkeypatch.setattr(_follower, "time", SimpleNamespace(thread_time=lambda: 0))
    asyncio.run(scene.play(steps))
