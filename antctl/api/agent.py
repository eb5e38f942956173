"""Connect to an agent's API from outside its Pod.

Its port and certificate are in its AntreaAgentInfo. A compromised node could collect the caller's
credentials, so requests instead carry a short-lived token of the ServiceAccount ``antctl``, which the caller
must be allowed to request.
"""

from __future__ import annotations

import asyncio
import base64
import binascii
import ssl
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any
from urllib.parse import urlsplit

from antctl.api.controller import CONTROLLER_INFO
from antctl.api.lookup import AGENT_INFOS, fetch, in_lab, url_at
from antctl.api.session import Session, status_message
from antctl.errors import CommandError
from antctl.output import decode

if TYPE_CHECKING:
    from client.endpoint import Endpoint

SERVER_NAME = "localhost"  # the name in the agents' certificates
PORT = 10350  # where the agent does not say
ACCOUNT = "antctl"
TOKEN_SECONDS = 600
RENEW_BEFORE = 60.0  # seconds before a token's end, or half of its life when that is shorter
AGAIN_SECONDS = 5.0  # until a token is asked for again that could not be had


def direct(session: Session, node: str, insecure: bool = False) -> Endpoint:
    """Return the endpoint of a Node's agent, authenticated with short-lived tokens. Raises CommandError."""
    info = fetch(session, f"{AGENT_INFOS}/{node}", f"error when getting AntreaAgentInfo of Node {node}")
    check_ready(info, node)
    document = fetch(session, f"/api/v1/nodes/{info['nodeRef']['name']}", f"error when getting Node {node}")
    found = endpoint(session, node, info, document, insecure)
    found.headers = tokens(session)
    return found


def check_ready(info: dict[str, Any], node: str) -> None:
    """Raise CommandError if the agent has not filled in its AntreaAgentInfo yet."""
    if not info.get("nodeRef", {}).get("name"):
        raise CommandError(f"AntreaAgentInfo is not ready for Node {node}")


def endpoint(
    session: Session, name: str, info: dict[str, Any], node: dict[str, Any], insecure: bool = False
) -> Endpoint:
    """Return an agent's address and expected certificate, without credentials. Raises CommandError."""
    from client.endpoint import MAX_AGENT_RESPONSE, Endpoint, tls_context

    check_ready(info, name)
    url = url_at(node, info.get("apiPort") or PORT)
    tls = tls_context(insecure=True)
    if not insecure:
        bundle = info.get("apiCABundle")
        if not bundle:
            raise CommandError(
                f"no cert available: AntreaAgentInfo of Node {name} has no apiCABundle; try --insecure"
            )
        try:
            tls = tls_context(ca_data=base64.b64decode(bundle, validate=True))
        except (ssl.SSLError, ValueError, binascii.Error) as error:
            raise CommandError(
                f"the apiCABundle in AntreaAgentInfo of Node {name} is no certificate: {error}; "
                "try --insecure"
            ) from error
    return Endpoint(url, tls, SERVER_NAME, proxy=session.endpoint().proxy, max_response=MAX_AGENT_RESPONSE)


def tokens(session: Session) -> ShortLivedToken:
    """Return the token source for agents. It requests the first token now, to raise CommandError early."""
    _refuse_outside_of_a_lab(session)
    source = TokenSource(session, namespace(session))
    return ShortLivedToken(source.request, source.request())


def namespace(session: Session) -> str:
    """Return the Namespace of the agents' DaemonSet or, as in a lab, of the controller.

    The agents' own reports are not trusted for this. Raises CommandError.
    """
    path, query = "/apis/apps/v1/daemonsets", {"labelSelector": "app=antrea,component=antrea-agent"}
    try:
        answer = fetch(session, path, "error when listing antrea-agent DaemonSets", query)
    except CommandError as error:
        info = fetch(session, CONTROLLER_INFO, f"{error}, and no AntreaControllerInfo")
        if found := info.get("podRef", {}).get("namespace"):
            return str(found)
        raise
    namespaces = sorted({item["metadata"]["namespace"] for item in answer.get("items") or ()})
    if not namespaces:
        raise CommandError(
            "no antrea-agent DaemonSet found, cannot determine the Namespace in which Antrea is installed"
        )
    if len(namespaces) > 1:
        raise CommandError(
            f"antrea-agent DaemonSets are in several Namespaces ({', '.join(namespaces)}): remove those of "
            "old installations"
        )
    return str(namespaces[0])


def _refuse_outside_of_a_lab(session: Session) -> None:
    """Refuse to connect to a lab's node from outside the lab, where its address may belong to
    another host.
    """
    if urlsplit(session.endpoint().url).hostname == "127.0.0.1" and in_lab(session):
        raise CommandError(
            "the agents of a lab are reached from inside: use `antrea-lab antctl` instead of antctl"
        )


@dataclass(frozen=True, slots=True)
class TokenSource:
    """Requests tokens of the ServiceAccount in Antrea's Namespace, as the caller."""

    session: Session
    namespace: str

    def request(self) -> tuple[str, float]:
        """Request a token, and return it with its lifetime in seconds. Blocks. Raises CommandError."""
        path = f"/api/v1/namespaces/{self.namespace}/serviceaccounts/{ACCOUNT}/token"
        body = {
            "apiVersion": "authentication.k8s.io/v1",
            "kind": "TokenRequest",
            "spec": {"expirationSeconds": TOKEN_SECONDS},
        }
        problem = f"error when requesting a token of ServiceAccount {self.namespace}/{ACCOUNT}"
        answer = self.session.request(path, method="POST", body=body)
        if answer.status >= 400:
            raise CommandError(f"{problem}: {status_message(answer)}")
        made = decode(answer.body)
        try:
            # The granted lifetime may differ from the requested one. It is a duration, so clock skew does no
            # harm.
            return str(made["status"]["token"]), float(made["spec"]["expirationSeconds"])
        except (KeyError, TypeError, ValueError) as error:
            raise CommandError(f"{problem}: the answer holds no token") from error


class ShortLivedToken:
    """Provides an Authorization header, and renews its token before it expires. Thread-safe.

    If renewal fails, the old token is used until it expires.
    """

    def __init__(
        self,
        request: Callable[[], tuple[str, float]],
        first: tuple[str, float],
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        """Start with the (token, lifetime in seconds) pair ``first``. ``request`` blocks and returns a new
        pair.
        """
        self._request = request
        self._clock = clock
        self._lock = threading.Lock()
        self._take(first, clock())

    async def __call__(self) -> dict[str, str]:
        """Return the headers. Raises CommandError if the token has expired and cannot be renewed."""
        if self._clock() >= self._renew_at:
            return await asyncio.to_thread(self.now)
        return self._header()

    def now(self) -> dict[str, str]:
        """Return the headers without an event loop. This may block."""
        with self._lock:
            if self._clock() >= self._renew_at:
                self._renew()
            return self._header()

    def _header(self) -> dict[str, str]:
        return {"Authorization": f"Bearer {self._token}"}

    def _renew(self) -> None:
        asked = self._clock()
        try:
            self._take(self._request(), asked)
        except CommandError:
            if self._clock() >= self._ends_at:
                raise
            self._renew_at = self._clock() + AGAIN_SECONDS

    def _take(self, made: tuple[str, float], asked: float) -> None:
        self._token, life = made
        self._ends_at = asked + life
        self._renew_at = self._ends_at - min(RENEW_BEFORE, life / 2)
