"""The HTTPS server of the agent's local API.

Like upstream's, it listens on every Node address, for kubelet, Prometheus and ``antctl proxy``, so any Pod
can reach it too. antctl in agent mode uses the loopback token, which only root can read and which changes at
each start. Other clients are checked by TokenReview and a SubjectAccessReview of the path. Anonymous requests
are always rejected, except on the health paths that kubelet probes. The self-signed certificate is published
in the Node's AntreaAgentInfo.
"""

from __future__ import annotations

import asyncio
import functools
import secrets
import ssl
import time
from collections.abc import Callable, Mapping
from pathlib import Path

from agent.core.api import certificate
from agent.core.api.handlers import NOT_ENABLED, Handler, not_enabled, register
from apiserver.auth import ANONYMOUS, AllowMasters, Authorizer, Decision, RequestInfo, User
from apiserver.authentication import LOOPBACK, BearerTokens, StaticTokens
from apiserver.authorization import ReviewedAccess, access_review_spec
from apiserver.certificates import ServingTLS, write_for_local_clients
from apiserver.errors import unavailable
from apiserver.listener import Limits, Listener
from apiserver.server import ApiServer
from client.errors import ApiError, ConnectionFailed
from client.rest import RestClient
from client.reviews import review_access, review_token
from runtime import log, version
from runtime.tls import KeyType

logger = log.get(__name__)

CLOCK_SECONDS = 30.0
SERVED_SECONDS = 270 * 86400  # a certificate is valid for a year
ALWAYS_ALLOWED = ("/healthz", "/livez", "/readyz")
# Enough for kubelet, Prometheus and a few users, while bounding memory use.
LIMITS = Limits(connections=512, connections_per_peer=128, handshakes=128, handshakes_per_peer=32)


class RefuseAnonymous:
    """Rejects anonymous requests and delegates the others to ``then``.

    Anonymous clients thus put no load on the Kubernetes API, and roles bound to system:unauthenticated (such
    as system:public-info-viewer) grant no access to the agent.
    """

    def __init__(self, then: Authorizer) -> None:
        self._then = then

    async def authorize(self, user: User, info: RequestInfo) -> Decision:
        if user.name == ANONYMOUS.name:
            return Decision(False)
        return await self._then.authorize(user, info)


class LocalServer:
    """An ApiServer with its certificate, its access rules and its socket."""

    def __init__(
        self,
        kube: RestClient,
        token_file: Path,
        apply_tls: Callable[[ssl.SSLContext], None] = lambda context: None,
        key_type: KeyType | None = None,
    ) -> None:
        """Create the server, and start loading its certificate in a thread.

        ``apply_tls`` applies the TLS settings. ``key_type`` is the key type that the cipher suites require.
        """
        self._kube = kube
        self._token_file = token_file
        self._token = secrets.token_urlsafe(32)
        self._apply_tls = apply_tls
        kept = token_file.with_name("self-signed-rsa.pem" if key_type == "RSA" else "self-signed.pem")
        self._load = functools.partial(certificate.load_or_generate, kept, key_type)
        self._loaded_at = time.time()
        self._pair = asyncio.get_running_loop().run_in_executor(None, self._load)
        self._tls: ServingTLS
        self.api = ApiServer(
            title="Antrea agent",
            version=version.document(),
            authenticators=[StaticTokens({self._token: LOOPBACK}), BearerTokens(self._review_token)],
            authorizer=AllowMasters(RefuseAnonymous(ReviewedAccess(self._review_access))),
            always_allow=ALWAYS_ALLOWED,
        )
        self._listener = Listener(self.api, LIMITS)
        self.offer({path: not_enabled(reason) for path, reason in NOT_ENABLED.items()})

    @property
    def certificate(self) -> bytes:
        """The PEM certificate that clients must trust. Available after ``listen``."""
        return self._tls.pair.certificate

    def offer(self, answers: Mapping[str, Handler]) -> None:
        """Register handlers by path."""
        for path, answer in answers.items():
            register(self.api, path, answer)

    def accept_audience(self, audience: str) -> None:
        """Also accept tokens with this audience, which the Kubernetes API itself rejects."""
        self.api.authenticators.append(BearerTokens(lambda token: self._review_token(token, audience)))

    async def listen(self, address: str | None, port: int) -> tuple[str, int]:
        """Open the socket (IPv4 and IPv6 if no address is given) and write the token file. Raises
        ConfigurationError if the address is in use.
        """
        self._tls = ServingTLS(await self._pair)
        tls = self._tls.context
        self._apply_tls(tls)
        bound = await self._listener.listen(address, port, tls=tls)
        write_for_local_clients(self._token_file, self._token.encode())
        logger.info("The local API listens on %s port %d", *bound)
        return bound

    async def renew_certificate(self) -> None:
        """Replace the certificate when it gets old or the clock is set back, until cancelled."""
        while True:
            await asyncio.sleep(CLOCK_SECONDS)
            if not -CLOCK_SECONDS < time.time() - self._loaded_at < SERVED_SECONDS:
                pair = await asyncio.to_thread(self._load)
                self._tls.reload(pair)
                self._loaded_at = time.time()

    async def close(self) -> None:
        await self._listener.close(grace=1.0)

    async def _review_token(self, token: str, audience: str = "") -> User | None:
        try:
            user = await review_token(self._kube, token, audience)
        except (ApiError, ConnectionFailed) as error:
            raise unavailable("The Kubernetes API cannot review tokens at the moment; try again.") from error
        if user is None:
            return None
        return User(user.username, tuple(user.groups or ()), user.uid, user.extra or {})

    async def _review_access(self, user: User, info: RequestInfo) -> Decision:
        try:
            allowed, reason = await review_access(self._kube, access_review_spec(user, info))
        except (ApiError, ConnectionFailed) as error:
            raise unavailable("The Kubernetes API cannot review access at the moment; try again.") from error
        return Decision(allowed, reason)
