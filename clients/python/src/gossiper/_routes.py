"""How the client reaches each node: its credentials, proxy, and trusted certificates."""

import os
import ssl
from collections.abc import Sequence
from contextlib import suppress
from typing import TYPE_CHECKING

from yarl import URL

from ._arguments import header, split_login
from ._errors import log
from ._forks import Step
from ._proxies import Proxy, proxy_for
from ._tls import Trust

if TYPE_CHECKING:
    from ._session import Session

File = str | os.PathLike[str]


class Routes:
    """Reads the environment and the files at once, so that a mistake fails in the constructor."""

    def __init__(
        self,
        urls: Sequence[str],
        token: str | None,
        token_file: File | None,
        verify: ssl.SSLContext | bool,
        ca_file: str | os.PathLike[str] | None,
        trust_env: bool,
    ) -> None:
        self._session_class = _import_session()
        self._logins = dict(map(split_login, urls))
        if not self._logins:
            raise ValueError("expected at least one URL")
        if token is not None and token_file is not None:
            raise ValueError("use token or token_file, not both")
        if (token is not None or token_file is not None) and any(self._logins.values()):
            raise ValueError("use a token or a password in the URL, not both")
        if ca_file is not None and verify is not True:
            raise ValueError("use ca_file or verify, not both")
        # The program may change its working directory.
        self._token_file = None if token_file is None else os.path.abspath(token_file)
        self._token = _read_token(self._token_file) if self._token_file else _authorization(token)
        self.can_get_new_token = bool(self._token_file and os.path.isfile(self._token_file))
        self.proxies = {url: proxy_for(url) if trust_env else None for url in self._logins}
        for url, proxy in self.proxies.items():
            if ca_file is not None and url.startswith("http:"):
                log.warning("%s doesn't use TLS, although ca_file is set: write https://", url)
            if proxy and (remedy := _remedy_for(proxy)):
                raise ValueError(
                    f"can't use {proxy} for {url}: {remedy}, add the node to NO_PROXY, "
                    "or pass trust_env=False"
                )
        ca_path = None if ca_file is None else os.path.abspath(ca_file)
        proxies = {URL(proxy.url) for proxy in self.proxies.values() if proxy}
        self._trust = Trust(verify, ca_path, trust_env, [*map(URL, self._logins)], proxies)

    @property
    def credentials(self) -> object:
        """It changes when `reload` finds another token or other certificates."""
        return self._token, self._trust.certificates

    def headers_for(self, url: str) -> dict[str, str]:
        return self._logins[url] or self._token

    def reload(self) -> None:
        """Reads the files again. A pipe, or a file that is half written, keeps its last content."""
        with suppress(ValueError):
            if self._token_file and os.path.isfile(self._token_file):
                self._token = _read_token(self._token_file)
        with suppress(ValueError):
            self._trust.reload()

    def new_session(self, proxy: Proxy | None) -> "Session":
        return self._session_class(self._trust.as_context(), proxy)

    def describe(self, url: str) -> str:
        proxy = self.proxies[url]
        return url if proxy is None else f"{url} (through {proxy})"


def _import_session() -> "type[Session]":
    """Only a program that creates a client pays for aiohttp, whose import loads certificates.

    The first request would be too late, because the import would count toward its timeout.
    """
    step = Step()
    step.begin()
    try:
        from ._session import Session

        return Session
    finally:
        step.end()


def _remedy_for(proxy: Proxy) -> str | None:
    """Returns what to do about a proxy that the client can't use."""
    from ._session import socks_connector

    try:
        url = URL(proxy.url)
        if not url.host or not (proxy.is_socks or url.scheme in ("http", "https")):
            return "correct it"
        if proxy.is_socks:
            socks_connector()
    except ValueError:  # Its text may show the proxy's password.
        return "correct it"
    except ImportError:
        return "install aiohttp-socks"
    return None


def _authorization(token: str | None) -> dict[str, str]:
    if token is None:
        return {}
    token = token.strip() if isinstance(token, str) else token
    return {"Authorization": "Bearer " + header("a token", token)}


def _read_token(path: str) -> dict[str, str]:
    try:
        with open(path, encoding="utf-8-sig") as file:
            return _authorization(file.read())
    except OSError as error:
        raise ValueError(f"token_file: can't read {path}: {error}") from error
    except ValueError:
        # The error may show the token.
        raise ValueError(f"token_file: {path} must have a token as one line of UTF-8") from None
