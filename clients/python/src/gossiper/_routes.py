"""How the client reaches each node: its credentials, proxy, and trusted certificates."""

import os
import ssl
from collections.abc import Sequence
from contextlib import suppress

import httpx

from ._arguments import header, split_login
from ._errors import log
from ._proxies import Proxy, proxy_for
from ._transport import Transport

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
        self.logins = dict(map(split_login, urls))
        if not self.logins:
            raise ValueError("expected at least one URL")
        if token is not None and token_file is not None:
            raise ValueError("use token or token_file, not both")
        if (token is not None or token_file is not None) and any(self.logins.values()):
            raise ValueError("use a token or a password in the URL, not both")
        if ca_file is not None and verify is not True:
            raise ValueError("use ca_file or verify, not both")
        # The program may change its working directory.
        self._token_file = None if token_file is None else os.path.abspath(token_file)
        self._ca_file = None if ca_file is None else os.path.abspath(ca_file)
        self.headers = _read_token(self._token_file) if self._token_file else _authorization(token)
        self.can_get_new_token = bool(self._token_file and os.path.isfile(self._token_file))
        self._ca = _read_ca(self._ca_file) if self._ca_file else None
        self._verify, self._trust_env = verify, trust_env
        self.proxies = {url: proxy_for(url) if trust_env else None for url in self.logins}
        self._tls, self._tls_class = self._new_tls(), ssl.SSLContext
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

    @property
    def credentials(self) -> object:
        """It changes when `reload` finds another token or other certificates."""
        return self.headers, self._ca

    def reload(self) -> None:
        """Reads the files again. A pipe, or a file that is half written, keeps its last content."""
        with suppress(ValueError):
            if self._token_file and os.path.isfile(self._token_file):
                self.headers = _read_token(self._token_file)
        with suppress(ValueError):
            path = self._ca_file
            if path and os.path.isfile(path) and (ca := _read_ca(path)) != self._ca:
                self._tls, self._ca = _trusting(ca), ca

    def new_client(self, proxy: Proxy | None) -> httpx.AsyncClient:
        transport = Transport(self._current_tls, proxy)
        return httpx.AsyncClient(timeout=None, transport=transport, trust_env=False)

    def describe(self, url: str) -> str:
        proxy = self.proxies[url]
        return url if proxy is None else f"{url} (through {proxy})"

    def _current_tls(self) -> ssl.SSLContext:
        if self._tls_class is not ssl.SSLContext:
            # gevent has replaced that class since, and httpx 0.27 refuses the old one.
            self._tls, self._tls_class = self._new_tls(), ssl.SSLContext
        return self._tls

    def _new_tls(self) -> ssl.SSLContext:
        if self._ca is not None:
            return _trusting(self._ca)
        if any(url.startswith("https:") for url in self.logins):
            return httpx.create_ssl_context(verify=self._verify, trust_env=self._trust_env)
        # Loading the default certificates is slow, and fails if `SSL_CERT_FILE` is stale.
        return ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)


def _authorization(token: str | None) -> dict[bytes, bytes]:
    if token is None:
        return {}
    token = token.strip() if isinstance(token, str) else token
    return {b"Authorization": b"Bearer " + header("a token", token)}


def _read_token(path: str) -> dict[bytes, bytes]:
    try:
        with open(path, encoding="utf-8-sig") as file:
            return _authorization(file.read())
    except OSError as error:
        raise ValueError(f"token_file: can't read {path}: {error}") from error
    except ValueError:
        # The error may show the token.
        raise ValueError(f"token_file: {path} must have a token as one line of UTF-8") from None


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
