"""Authentication and authorization protocols, and their simplest implementations.

Authenticators run in order. Each returns a user, returns None for credentials it does not recognize, or
raises Unauthorized for invalid ones. The authorizer checks every request except on always-allowed paths.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Protocol

import msgspec
from aiohttp import web


class User(msgspec.Struct, frozen=True):
    """An authenticated user, as Kubernetes' user.Info."""

    name: str
    groups: tuple[str, ...] = ()
    uid: str = ""
    extra: Mapping[str, Sequence[str]] = msgspec.field(default_factory=dict)

    def authenticated(self) -> User:
        """Return the user with the group system:authenticated added, unless it is unauthenticated."""
        if "system:authenticated" in self.groups or "system:unauthenticated" in self.groups:
            return self
        return User(self.name, (*self.groups, "system:authenticated"), self.uid, self.extra)


ANONYMOUS = User("system:anonymous", ("system:unauthenticated",))
MASTERS = "system:masters"


class Authenticator(Protocol):
    async def authenticate(self, request: web.BaseRequest) -> User | None: ...


@dataclass(frozen=True, slots=True)
class RequestInfo:
    """A request's authorization attributes. Non-resource requests use only ``verb`` and ``path``."""

    path: str
    verb: str
    is_resource: bool = False
    group: str = ""
    version: str = ""
    resource: str = ""
    subresource: str = ""
    namespace: str = ""
    name: str = ""
    subpath: tuple[str, ...] = ()  # what follows the subresource (proxy paths)
    prefix: str = ""  # "api" or "apis"


class Decision(msgspec.Struct, frozen=True):
    allowed: bool
    reason: str = ""


class Authorizer(Protocol):
    async def authorize(self, user: User, info: RequestInfo) -> Decision: ...


class AllowAll:
    """Authorizes everything: for tests, and for servers that only the owner of a machine can reach."""

    async def authorize(self, user: User, info: RequestInfo) -> Decision:
        return Decision(True)


class AllowMasters:
    """Allows all requests of the group system:masters and delegates the rest to ``then``."""

    def __init__(self, then: Authorizer) -> None:
        self._then = then

    async def authorize(self, user: User, info: RequestInfo) -> Decision:
        if MASTERS in user.groups:
            return Decision(True)
        return await self._then.authorize(user, info)


class NodeAccess(Protocol):
    """Checks whether a user may access a given node's data. Both methods raise StatusError to deny it."""

    async def check_read(self, user: User, info: RequestInfo, node: str) -> None:
        """Check a read of a node-scoped resource. ``node`` is empty if the request selects no node."""

    async def check_acts_for(self, user: User, node: str) -> None:
        """Check a request that only the node's agent makes, such as a status report."""


class AnyNode:
    """Allows every user to access every node's data, for servers that have no agents as clients."""

    async def check_read(self, user: User, info: RequestInfo, node: str) -> None:
        pass

    async def check_acts_for(self, user: User, node: str) -> None:
        pass
