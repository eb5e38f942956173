"""Authenticate the readers of FlowStreamService, and authorize them by Namespace.

Readers send a Kubernetes bearer token and need the same RBAC permissions as for ``flows.flow.antrea.io``.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import Final

from aggregator.redaction import may_see_peers
from apis.flow.query import GROUP, VERSION
from apiserver.auth import Authorizer, RequestInfo, User
from apiserver.authentication import BearerTokens, parse_bearer
from apiserver.errors import StatusError, bad_request

MAX_NAMESPACES: Final = 64  # in one request; each costs SubjectAccessReviews


class StreamAccess:
    def __init__(self, tokens: BearerTokens, authorizer: Authorizer) -> None:
        self._tokens = tokens
        self._authorizer = authorizer

    async def authenticate(self, authorization: str) -> User:
        """Return the user whose bearer token is in the gRPC ``authorization`` header. Raises StatusError."""
        user = await self._tokens.user_of(parse_bearer(authorization))
        if user is None:
            message = 'send a valid Kubernetes token in the metadata "authorization: Bearer TOKEN"'
            raise StatusError(401, "Unauthorized", message)
        return user.authenticated()

    async def authorize(self, user: User, namespaces: Collection[str], *, follow: bool) -> None:
        """Raise StatusError unless the user may read all flows, or those of each of the Namespaces."""
        verbs = ("list", "watch") if follow else ("list",)
        if await self._allowed(user, verbs, ""):
            return
        if len(namespaces) > MAX_NAMESPACES:
            raise bad_request(f"the filter names more than {MAX_NAMESPACES} Namespaces; split the request")
        for namespace in sorted(namespaces) or [""]:
            if not await self._allowed(user, verbs, namespace):
                scope = f"Namespace {namespace[:64]!r}" if namespace else "all Namespaces"
                raise StatusError(
                    403,
                    "Forbidden",
                    f'User "{user.name}" cannot {" and ".join(verbs)} flows.{GROUP} in {scope}: name your '
                    "own Namespaces in a filter, or ask for the role antrea-flow-reader",
                )

    async def may_see_peers(self, user: User, namespaces: Collection[str]) -> bool:
        """Return whether an authorized reader of the Namespaces gets flows without redaction."""
        if await self._allowed(user, ("list",), ""):
            return True
        return all([await may_see_peers(self._authorizer, user, each) for each in namespaces])

    async def _allowed(self, user: User, verbs: Sequence[str], namespace: str) -> bool:
        for verb in verbs:
            info = RequestInfo("", verb, True, GROUP, VERSION, "flows", namespace=namespace)
            if not (await self._authorizer.authorize(user, info)).allowed:
                return False
        return True
