"""How the client reaches each node: its credentials, proxy, and trusted certificates."""

import os
import ssl
from collections.abc import Sequence
from functools import partial

import httpx

from ._arguments import header, split_login
from ._errors import log
from ._proxies import Proxy, proxy_for


class Routes:
    """Reads the environment and the files once, so that a mistake fails in the constructor."""

    def __init__(
        self,
        urls: Sequence[str],
        token: str | None,
        verify: ssl.SSLContext | bool,
        ca_file: str | os.PathLike[str] | None,
        trust_env: bool,
    ) -> None:
        self.logins = dict(map(split_login, urls))
        if not self.logins:
            raise ValueError("expected at least one URL")
        self._headers = {}
        if token is not None:
            if any(self.logins.values()):
                raise ValueError("use a token or a password in the URL, not both")
            token = token.strip() if isinstance(token, str) else token
            self._headers[b"Authorization"] = b"Bearer " + header("a token", token)
        self.proxies = {url: proxy_for(url) if trust_env else None for url in self.logins}
        is_needed = ca_file is not None or any(url.startswith("https:") for url in self.logins)
        self._new_tls = partial(_tls_context, verify, ca_file, trust_env) if is_needed else _no_tls
        self._tls = self._new_tls()
        for url, proxy in self.proxies.items():
            if ca_file is not None and url.startswith("http:"):
                log.warning("%s doesn't use TLS, although ca_file is set: write https://", url)
            try:
                self.new_client(proxy)
            except (ImportError, ValueError, httpx.InvalidURL) as error:
                # The error of httpx may show the proxy's password.
                reason = "install httpx[socks]" if isinstance(error, ImportError) else "correct it"
                raise ValueError(
                    f"can't use {proxy} for {url}: {reason}, add the node to NO_PROXY, "
                    "or pass trust_env=False"
                ) from None

    def new_client(self, proxy: Proxy | None) -> httpx.AsyncClient:
        if type(self._tls) is not ssl.SSLContext:
            # gevent may have replaced that class since, and httpx 0.27 refuses the old one.
            self._tls = self._new_tls()
        transport = httpx.AsyncHTTPTransport(
            verify=self._tls,
            limits=httpx.Limits(max_connections=None),
            proxy=None if proxy is None else httpx.Proxy(proxy.url),
        )
        return httpx.AsyncClient(
            headers=self._headers, timeout=None, transport=transport, trust_env=False
        )

    def describe(self, url: str) -> str:
        proxy = self.proxies[url]
        return url if proxy is None else f"{url} (through {proxy})"


def _no_tls() -> ssl.SSLContext:
    """Loading the default certificates is slow, and fails if `SSL_CERT_FILE` is stale."""
    return ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)


def _tls_context(
    verify: ssl.SSLContext | bool, ca_file: str | os.PathLike[str] | None, trust_env: bool
) -> ssl.SSLContext:
    if ca_file is None:
        return httpx.create_ssl_context(verify=verify, trust_env=trust_env)
    if verify is not True:
        raise ValueError("use ca_file or verify, not both")
    try:
        with open(ca_file, "rb") as file:
            # This drops a byte order mark and comments, which `ssl` refuses unless they are ASCII.
            text = file.read().decode("ascii", errors="ignore")
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.load_verify_locations(cadata=text)
    except (OSError, ValueError) as error:
        raise ValueError(f"ca_file: can't read PEM certificates from {ca_file}: {error}") from error
    return context
