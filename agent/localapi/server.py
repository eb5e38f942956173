"""The HTTPS server of the agent's local API.

It listens on every address of the node, as upstream's does: kubelet, Prometheus and ``antctl proxy`` come
from elsewhere, and so can any Pod. Who may: the loopback token in a file that only this machine's
administrator can read (antctl in agent mode; new at each start), else whom the Kubernetes API lets, asked by
TokenReview and SubjectAccessReview on the path. Whoever shows no credentials is refused without asking,
whatever roles the cluster gives to everybody; only the health paths are open, as kubelet needs. The
certificate is self-signed, and published in the node's AntreaAgentInfo.
"""

from __future__ import annotations

import asyncio
import secrets
import ssl
from collections.abc import Callable, Mapping
from pathlib import Path

from agent.localapi import certificate
from agent.localapi.answers import NOT_ENABLED, Answer, not_enabled, register
from apiserver.auth import ANONYMOUS, AllowMasters, Authorizer, Decision, User
from apiserver.authentication import LOOPBACK, BearerTokens, StaticTokens
from apiserver.authorization import ReviewedAccess, access_review_spec
from apiserver.certificates import ServingTLS, write_private
from apiserver.errors import unavailable
from apiserver.listener import Limits, Listener
from apiserver.request import RequestInfo
from apiserver.server import ApiServer
from client.errors import ApiError, ConnectionFailed
from client.rest import RestClient
from client.reviews import review_access, review_token
from runtime import log, version

logger = log.get(__name__)

ALWAYS_ALLOWED = ("/healthz", "/livez", "/readyz")
# Kubelet, Prometheus, a few people: nobody of them needs more, and the node's memory is for its Pods.
LIMITS = Limits(connections=512, connections_per_peer=128, handshakes=128, handshakes_per_peer=32)


class RefuseAnonymous:
    """Refuses whoever has shown no credentials, and asks ``then`` about the others.

    Strangers then cost the Kubernetes API nothing, and a role that a cluster binds to
    system:unauthenticated (Kubernetes' own system:public-info-viewer is one) opens nothing on the nodes."""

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
    ) -> None:
        """``apply_tls`` makes the TLS context as strict as the configuration wants it."""
        self._kube = kube
        self._token_file = token_file
        self._token = secrets.token_urlsafe(32)
        self._apply_tls = apply_tls
        kept = token_file.with_name("self-signed.pem")
        self._pair = asyncio.get_running_loop().run_in_executor(None, certificate.kept_or_new, kept)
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
        """What clients have to trust, in PEM; once it listens."""
        return self._pair.result().certificate

    def offer(self, answers: Mapping[str, Answer]) -> None:
        """Answers these paths from now on."""
        for path, answer in answers.items():
            register(self.api, path, answer)

    async def listen(self, address: str | None, port: int) -> tuple[str, int]:
        """Open the socket (without an address: one for IPv4 and one for IPv6) and write the token. Raises
        ConfigurationError where the address is taken."""
        tls = ServingTLS(await self._pair).context
        self._apply_tls(tls)
        bound = await self._listener.listen(address, port, tls=tls)
        try:
            write_private(self._token_file, self._token.encode())
        except OSError as error:
            logger.error(
                "%s cannot be written: %s. antctl on this node has no access until the agent is restarted",
                self._token_file,
                error,
            )
        logger.info("The local API listens on %s port %d", *bound)
        return bound

    async def close(self) -> None:
        await self._listener.close(grace=1.0)

    async def _review_token(self, token: str) -> User | None:
        try:
            user = await review_token(self._kube, token)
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
