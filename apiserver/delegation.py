"""Delegate an aggregated API's authentication and authorization to the Kubernetes API.

Accepted credentials are a bearer token (agents use their ServiceAccount's), front proxy headers (from
kube-apiserver's aggregation layer), a client certificate of the cluster's CA, and the loopback token, stored
in a file that only the machine's administrator can read.
"""

from __future__ import annotations

import asyncio
import secrets
from collections.abc import Callable, Sequence
from pathlib import Path

import msgspec

from apiserver.auth import AllowMasters, Authenticator, Authorizer, Decision, RequestInfo, User
from apiserver.authentication import LOOPBACK, BearerTokens, StaticTokens
from apiserver.authorization import ReviewedAccess, access_review_spec
from apiserver.certificates import write_for_local_clients
from apiserver.clientcertificates import AuthorityPool, ClientCertificates, RequestHeaders
from apiserver.errors import unavailable
from client.errors import ApiError, ConnectionFailed
from client.reflector import Reflector
from client.resources import CONFIG_MAPS
from client.rest import RestClient
from client.reviews import review_access, review_token
from client.watch import WatchFrame
from runtime import log
from runtime.errors import ConfigurationError

logger = log.get(__name__)

LOOPBACK_TOKEN = "apiserver/loopback-client-token"  # below the run directory; antctl in the Pod reads it
FILE_SECONDS = 60.0  # polling interval for clientCAFile
CONFIG_NAMESPACE, CONFIG_MAP = "kube-system", "extension-apiserver-authentication"


class Access:
    """Holds the server's authenticators and authorizer, and keeps their configuration up to date.

    ``trust`` receives the client CAs (PEM), for a TLS handshake that cannot accept arbitrary certificates.
    """

    def __init__(
        self, client: RestClient, run_dir: str | Path, client_ca_file: str, trust: Callable[[bytes], None]
    ) -> None:
        self._client = client
        self._trust = trust
        self._client_ca_file = client_ca_file
        self._proxies = AuthorityPool()
        self._clients = AuthorityPool()
        if client_ca_file:
            try:
                self._clients.replace(Path(client_ca_file).read_bytes())
            except OSError as error:
                raise ConfigurationError(
                    f"The clientCAFile {client_ca_file} cannot be read: {error}."
                ) from error
            if self._clients.problem:
                raise ConfigurationError(f"The clientCAFile {client_ca_file}: {self._clients.problem}.")
            trust(self._clients.pem)
        self._headers = RequestHeaders(self._proxies, known=False)
        # Aggregated requests all carry the proxy's certificate, so its headers are checked first.
        self._token = secrets.token_urlsafe(32)
        self._token_file = Path(run_dir) / LOOPBACK_TOKEN
        self.tokens = BearerTokens(self._review_token)
        self.authenticators: list[Authenticator] = [
            self._headers,
            ClientCertificates(self._clients),
            StaticTokens({self._token: LOOPBACK}),
            self.tokens,
        ]
        self.authorizer: Authorizer = AllowMasters(ReviewedAccess(self._review_access))

    def is_proxy(self, address: str) -> bool:
        """Whether a kube-apiserver has authenticated from this address."""
        return self._headers.seen(address)

    def write_token(self) -> None:
        """Write the loopback token for antctl. Bind the port first, or a second process may overwrite it."""
        write_for_local_clients(self._token_file, self._token.encode())

    async def _review_token(self, token: str) -> User | None:
        try:
            user = await review_token(self._client, token)
        except (ApiError, ConnectionFailed) as error:
            logger.warning("Cannot review a token: %s", error)
            raise unavailable("The Kubernetes API cannot review tokens at the moment; try again.") from error
        if user is None:
            return None
        return User(user.username, tuple(user.groups or ()), user.uid, user.extra or {})

    async def _review_access(self, user: User, info: RequestInfo) -> Decision:
        try:
            allowed, reason = await review_access(self._client, access_review_spec(user, info))
        except (ApiError, ConnectionFailed) as error:
            logger.warning("Cannot review the access of %s: %s", user.name, error)
            raise unavailable("The Kubernetes API cannot review access at the moment; try again.") from error
        return Decision(allowed, reason)

    async def run(self) -> None:
        """Watch the front proxy configuration and the client CAs until cancelled."""
        path = CONFIG_MAPS.path(namespace=CONFIG_NAMESPACE)
        reflector = Reflector(self._client, path, self, field_selector=f"metadata.name={CONFIG_MAP}")
        async with asyncio.TaskGroup() as group:
            group.create_task(reflector.run())
            if self._client_ca_file:
                group.create_task(self._follow_file(Path(self._client_ca_file)))

    async def _follow_file(self, path: Path) -> None:
        """Poll clientCAFile and reload it when it changes."""
        complaint = ""
        while True:
            await asyncio.sleep(FILE_SECONDS)
            try:
                pem = await asyncio.to_thread(path.read_bytes)
                if pem == self._clients.pem:
                    continue
                problem = AuthorityPool(pem).problem
            except OSError as error:
                problem = str(error)
            if not problem:
                self._clients.replace(pem)
                self._trust(pem)
                logger.info("Reloaded clientCAFile %s", path)
            elif problem != complaint:
                logger.warning(
                    "Failed to reload clientCAFile %s, keeping the previous CAs: %s", path, problem
                )
            complaint = problem

    # Reflector callbacks. If the ConfigMap is deleted, its last settings remain in effect.

    async def list_started(self) -> None:
        pass

    async def list_page(self, items: Sequence[msgspec.Raw]) -> None:
        for item in items:
            self._read(item)

    async def list_finished(self) -> None:
        if not self._headers.known:
            logger.warning(
                "There is no ConfigMap %s/%s: no front proxy is trusted, %s",
                CONFIG_NAMESPACE,
                CONFIG_MAP,
                "and client CAs come from clientCAFile"
                if self._client_ca_file
                else "nor any client certificate",
            )
            self._headers.known = True

    async def events(self, events: Sequence[WatchFrame]) -> None:
        for event in events:
            if event.type != "DELETED":
                self._read(event.object)

    def _read(self, raw: bytes | msgspec.Raw) -> None:
        try:
            self._apply(msgspec.json.decode(raw, type=_ConfigMap).data or {})
        except msgspec.MsgspecError as error:
            logger.warning("Cannot read the ConfigMap %s/%s: %s", CONFIG_NAMESPACE, CONFIG_MAP, error)

    def _apply(self, data: dict[str, str]) -> None:
        headers = self._headers
        # Parse all lists first, so that an error keeps the previous settings. Without the allowed names, any
        # certificate signed by the proxy CA could impersonate users.
        allowed_names = _names(data, "requestheader-allowed-names")
        user_headers = _names(data, "requestheader-username-headers")
        group_headers = _names(data, "requestheader-group-headers")
        extra_prefixes = _names(data, "requestheader-extra-headers-prefix")
        uid_headers = _names(data, "requestheader-uid-headers")
        self._replace(self._proxies, data, "requestheader-client-ca-file")
        headers.allowed_names = frozenset(allowed_names)
        headers.user_headers = user_headers or ("X-Remote-User",)
        headers.group_headers = group_headers or ("X-Remote-Group",)
        headers.extra_prefixes = extra_prefixes or ("X-Remote-Extra-",)
        headers.uid_headers = uid_headers
        if not self._client_ca_file:
            self._replace(self._clients, data, "client-ca-file")
        headers.known = True

    def _replace(self, pool: AuthorityPool, data: dict[str, str], key: str) -> None:
        pem = data.get(key, "").encode()
        if pem != pool.pem:
            pool.replace(pem)
            self._trust(pem)
            logger.info("The cluster's %s has been read", key)
            if pool.problem:
                logger.warning("%s of ConfigMap %s/%s: %s", key, CONFIG_NAMESPACE, CONFIG_MAP, pool.problem)


class _ConfigMap(msgspec.Struct):
    data: dict[str, str] | None = None


def _names(data: dict[str, str], key: str) -> tuple[str, ...]:
    """Decode a ConfigMap value that is a JSON list of strings. Raises MsgspecError."""
    try:
        return msgspec.json.decode(data.get(key) or "[]", type=tuple[str, ...])
    except msgspec.MsgspecError as error:
        raise msgspec.MsgspecError(f"the key {key} is not a list of names ({error})") from error
