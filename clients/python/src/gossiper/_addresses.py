"""Races the addresses of a host name, as in RFC 8305.

asyncio's own race leaves the winning socket open if the caller is cancelled just as it connects.
"""

import asyncio
import ipaddress
import socket
from collections import deque
from itertools import zip_longest
from typing import Any

from ._tasks import cancel

# The delay between the attempts for a host's addresses, from RFC 8305.
NEXT_ADDRESS_AFTER = 0.25

Address = tuple[Any, ...]
"""An item of the result of `getaddrinfo`, which begins with the family."""


def is_name(host: str) -> bool:
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return True
    return False


async def connect_first(host: str, port: int) -> socket.socket:
    """Returns the first socket that connects. However the call ends, it closes the others."""
    loop = asyncio.get_running_loop()
    addresses = await loop.getaddrinfo(host, port, type=socket.SOCK_STREAM)
    opened: list[socket.socket] = []
    try:
        winner = await _race(_alternating(addresses), opened)
        opened.remove(winner)
        return winner
    finally:
        for loser in opened:
            loser.close()


def _alternating(addresses: list[Address]) -> deque[Address]:
    """The families take turns, so that a broken IPv6 route costs only one delay."""
    families: dict[int, list[Address]] = {}
    for address in addresses:
        families.setdefault(address[0], []).append(address)
    return deque(address for turn in zip_longest(*families.values()) for address in turn if address)


async def _race(waiting: deque[Address], opened: list[socket.socket]) -> socket.socket:
    """Begins the next attempt after the delay, or as soon as an attempt fails."""
    running: set[asyncio.Task[socket.socket]] = set()
    errors: list[OSError] = []
    try:
        while waiting or running:
            if waiting:
                running.add(asyncio.create_task(_attempt(waiting.popleft(), opened)))
            delay = NEXT_ADDRESS_AFTER if waiting else None
            done, _ = await asyncio.wait(
                running, timeout=delay, return_when=asyncio.FIRST_COMPLETED
            )
            for attempt in done:
                running.remove(attempt)
                try:
                    return attempt.result()
                except OSError as error:
                    errors.append(error)
    finally:
        await cancel(*running)
    if len({str(error) for error in errors}) == 1:
        raise errors[0]
    raise OSError("; ".join(map(str, errors)) or "the host has no address")


async def _attempt(address: Address, opened: list[socket.socket]) -> socket.socket:
    family, kind, protocol, _, target = address
    opened.append(candidate := socket.socket(family, kind, protocol))
    candidate.setblocking(False)
    await asyncio.get_running_loop().sock_connect(candidate, target)
    return candidate
