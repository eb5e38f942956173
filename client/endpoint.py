"""A server's address, TLS settings and credentials."""

from __future__ import annotations

import base64
import ssl
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING

from runtime import userfiles
from runtime.errors import ConfigurationError
from runtime.loopclock import loop_time
from runtime.userfiles import UserFileError

if TYPE_CHECKING:
    import aiohttp

TOKEN_RELOAD_SECONDS = 60.0  # kubelet renews projected tokens long before they expire
MAX_AGENT_RESPONSE = 256 << 20  # bytes; a dump of a million flows fits


class RenewableCredentials(ABC):
    """Cached credentials that are fetched again after a server has rejected them."""

    @abstractmethod
    async def __call__(self) -> dict[str, str]:
        """Return the request headers. Does not block a running event loop."""

    @abstractmethod
    def reject(self, authorization: str | None) -> None:
        """Drop the cached credentials if they are the ones that gave this Authorization header."""


def too_large(limit: int) -> str:
    """Return the reason for refusing a response of more than ``limit`` bytes."""
    return f"the response exceeds {limit / 2**20:g} MiB: ask for less, or check the Node that sends it"


def checked_token(text: str, source: str) -> str:
    """Return a bearer token without surrounding whitespace. Raises ConfigurationError.

    HTTP libraries would quote an invalid token in their errors, and an empty one makes a request anonymous.
    """
    token = text.strip()
    if not (token and token.isascii() and token.isprintable()):
        problem = "is not one line of ASCII text" if token else "is empty"
        raise ConfigurationError(f"the token of {source} {problem}: replace it")
    return token


class TokenFile:
    """A bearer token file that another process renews. It is reread once a minute. Raises OSError."""

    def __init__(self, path: str | Path) -> None:
        self.path = Path(path)
        self._token = ""
        self._read_at = float("-inf")

    async def __call__(self) -> dict[str, str]:
        now = loop_time()
        if now - self._read_at > TOKEN_RELOAD_SECONDS:
            try:
                # A few hundred bytes, on tmpfs.
                self._token = checked_token(userfiles.read(self.path), str(self.path))
            except (UserFileError, ConfigurationError) as error:
                if not self._token:  # otherwise keep it: the file may be missing or empty briefly
                    cause = error.__cause__
                    raise (cause if isinstance(cause, OSError) else OSError(error)) from None
            self._read_at = now
        return {"Authorization": f"Bearer {self._token}"}


Headers = Callable[[], Awaitable[dict[str, str]]]


async def no_headers() -> dict[str, str]:
    return {}


def bearer(token: str) -> Headers:
    async def headers() -> dict[str, str]:
        return {"Authorization": f"Bearer {token}"}

    return headers


def basic(username: str, password: str) -> Headers:
    encoded = base64.b64encode(f"{username}:{password}".encode()).decode()

    async def headers() -> dict[str, str]:
        return {"Authorization": f"Basic {encoded}"}

    return headers


@dataclass(slots=True)
class Endpoint:
    """A server's base URL, how its certificate is checked, and the headers that authenticate a request."""

    url: str  # https://host:port, perhaps with a path; no trailing slash
    tls: ssl.SSLContext | None = None  # None for http://
    server_name: str | None = None  # the name in the server's certificate, if it is not the host of the URL
    headers: Headers = field(default=no_headers)
    # Impersonation headers (``kubectl --as``); a name may repeat.
    acting_as: tuple[tuple[str, str], ...] = ()
    proxy: str | None = None
    session: Callable[[], aiohttp.ClientSession] | None = None  # for other programs that bring their own pool
    max_response: int | None = None  # bytes of a body that is read into memory, if the server is not trusted

    def __post_init__(self) -> None:
        self.url = self.url.rstrip("/")

    def note_response(self, status: int, sent: Mapping[str, str]) -> None:
        """Report the status of a request with the headers ``sent``, so that a 401 renews the credentials."""
        if status == 401 and isinstance(self.headers, RenewableCredentials):
            self.headers.reject(sent.get("Authorization"))


def tls_context(
    ca_data: str | bytes | None = None,
    ca_file: str | None = None,
    insecure: bool = False,
    check_hostname: bool = True,
) -> ssl.SSLContext:
    """A client context that trusts the given CA only (the system's where none is given).

    ``insecure`` checks nothing: only where the user asked for it, or on loopback with a token from a file.
    """
    if isinstance(ca_data, bytes):
        ca_data = ca_data.decode("ascii", "replace")
    if ca_data:  # ssl accepts only ASCII, even in the comments of a bundle
        ca_data = ca_data.encode("ascii", "replace").decode()
    if insecure:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
        return context
    context = ssl.create_default_context(cafile=ca_file, cadata=ca_data)
    context.check_hostname = check_hostname
    # A published bundle may hold both the leaf and its CA, or an intermediate without its root.
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    # CAs of clusters need not follow RFC 5280 to the letter: those of older EKS have no key identifiers. Go's
    # clients take them; Python 3.13 and newer would not.
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    return context
