"""Chooses the proxy for a node from the environment.

aiohttp can do that too, but it ignores `ALL_PROXY` and ranges in `NO_PROXY`, and starts a thread
for each request.
"""

import re
from contextlib import suppress
from ipaddress import ip_address, ip_network
from typing import NamedTuple
from urllib.request import getproxies

from yarl import URL


class Proxy(NamedTuple):
    url: str
    variable: str

    @property
    def is_socks(self) -> bool:
        return self.url.startswith(("socks5://", "socks5h://"))

    def __str__(self) -> str:
        return f"the proxy {re.sub(r'//.*@', '//', self.url)} from {self.variable}"


def proxy_for(node: str) -> Proxy | None:
    url, settings = URL(node), getproxies()
    # A proxy would look for a loopback address on its own machine, and see the token.
    exceptions = ["localhost", "127.0.0.0/8", "::1", *re.split(r"[,\s]+", settings.get("no", ""))]
    if any(_matches(entry.lower(), url) for entry in exceptions if entry):
        return None
    for scheme in (url.scheme, "all"):
        if address := settings.get(scheme):
            address = address if "://" in address else f"http://{address}"
            return Proxy(address, f"{scheme.upper()}_PROXY")
    return None


def _matches(entry: str, url: URL) -> bool:
    """Whether an entry of `NO_PROXY` covers a URL. An entry that makes no sense covers nothing."""
    scheme, _, host = entry.rpartition("://")
    if scheme not in ("", "all", url.scheme):
        return False
    host = host.rstrip("/")
    if with_port := re.fullmatch(r"(\[.*\]|[^:]*):([0-9]+)", host):
        host, port = with_port.groups()
        if int(port) != url.port:
            return False
    if host in ("", "*"):
        return True
    with suppress(ValueError):
        return ip_address(url.host or "") in ip_network(re.sub(r"[][]", "", host), strict=False)
    name, domain = (url.host or "").rstrip("."), host.removeprefix("*").rstrip(".")
    # A leading dot leaves out the domain itself, as in Go.
    return name == domain or name.endswith("." + domain.removeprefix("."))
