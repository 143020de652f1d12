"""Decides which certificates the client trusts."""

import os
import ssl
from collections.abc import Collection
from typing import Any, cast

from yarl import URL


class Trust:
    """Stands in for an `ssl.SSLContext`, and starts each handshake with the present context.

    aiohttp turns verification off unless its context is an instance of `ssl.SSLContext`. gevent's
    patch replaces that class, possibly while a view connects, and the older contexts then fail the
    test. This object claims to be of whichever class has that name.
    """

    def __init__(
        self,
        verify: ssl.SSLContext | bool,
        ca_file: str | None,
        trust_env: bool,
        nodes: Collection[URL],
        proxies: Collection[URL],
    ) -> None:
        if not isinstance(verify, bool) and not hasattr(verify, "wrap_bio"):
            raise TypeError("verify takes a bool or an ssl.SSLContext: for a file, pass ca_file")
        self.certificates = _read_ca(ca_file) if ca_file else None
        self._ca_file = ca_file
        self._contexts: dict[str | None, ssl.SSLContext] = {}
        """By the host name of a proxy. The context of the nodes has the key `None`."""
        # Loading the public certificates is slow, and fails if `SSL_CERT_FILE` is stale.
        if any(node.scheme == "https" for node in nodes):
            ca = self.certificates
            self._contexts[None] = _trusting(ca) if ca else _context_of(verify, trust_env)
        secure = {node.raw_host for node in nodes if node.scheme == "https"}
        for proxy in proxies:
            if proxy.scheme == "https" and proxy.raw_host not in secure:
                self._contexts[proxy.raw_host] = _context_of(True, trust_env)

    @property  # type: ignore[misc]
    def __class__(self) -> type:
        return ssl.SSLContext

    def as_context(self) -> ssl.SSLContext:
        return cast(ssl.SSLContext, self)

    def wrap_bio(self, *args: Any, **options: Any) -> ssl.SSLObject:
        """An event loop calls only this method of a context."""
        context = self._contexts.get(options["server_hostname"]) or self._contexts[None]
        return context.wrap_bio(*args, **options)

    def reload(self) -> None:
        """Reads `ca_file` again, unless it is a pipe. Raises `ValueError` if it is invalid."""
        path = self._ca_file
        if path and os.path.isfile(path) and (text := _read_ca(path)) != self.certificates:
            self._contexts[None], self.certificates = _trusting(text), text


def _context_of(verify: ssl.SSLContext | bool, trust_env: bool) -> ssl.SSLContext:
    if not isinstance(verify, bool):
        return verify
    if not verify:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        return context
    if trust_env and (file := os.environ.get("SSL_CERT_FILE")):
        return ssl.create_default_context(cafile=file)
    if trust_env and (folder := os.environ.get("SSL_CERT_DIR")):
        return ssl.create_default_context(capath=folder)
    import certifi  # Programs that need no public certificates save its import.

    return ssl.create_default_context(cafile=certifi.where())


def _read_ca(path: str) -> str:
    try:
        with open(path, "rb") as file:
            # This drops a byte order mark and comments, which `ssl` refuses unless they are ASCII.
            text = file.read().decode("ascii", errors="ignore")
        _trusting(text)
    except (OSError, ValueError) as error:
        raise ValueError(f"ca_file: can't read PEM certificates from {path}: {error}") from error
    return text


def _trusting(certificates: str) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.load_verify_locations(cadata=certificates)
    return context
