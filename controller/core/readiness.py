"""Reject requests for computed state until the initial computation is complete."""

from __future__ import annotations

from collections.abc import Callable

from apis.controlplane import reports
from apiserver.auth import Authorizer, Decision, RequestInfo, User
from apiserver.errors import unavailable


class ReadinessAuthorizer:
    """An authorizer that responds with 503 while the computed state is incomplete.

    A rejected agent keeps its policies and retries. Given a partial list, it would remove the missing ones.
    """

    GROUPS = ("controlplane.antrea.io", "reachability.antrea.io", "stats.antrea.io")
    PATHS = ("/agentwatch", reports.PATH, "/endpoint")

    def __init__(self, ready: Callable[[], bool], then: Authorizer) -> None:
        self._ready = ready
        self._then = then

    async def authorize(self, user: User, info: RequestInfo) -> Decision:
        decision = await self._then.authorize(user, info)
        concerned = info.group in self.GROUPS if info.is_resource else info.path in self.PATHS
        if decision.allowed and concerned and not self._ready():
            raise unavailable("antrea-controller is still computing its first state; try again.")
        return decision
