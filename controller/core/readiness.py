"""Reject requests for computed state while it is incomplete or outdated."""

from __future__ import annotations

from collections.abc import Callable

from apis.controlplane import reports
from apiserver.auth import Authorizer, Decision, RequestInfo, User
from apiserver.errors import unavailable


class ReadinessAuthorizer:
    """An authorizer that responds with 503 while the computed state is incomplete.

    A rejected agent keeps its policies and retries. Given a partial list, it would remove the missing ones.
    ``refusal`` returns why the state is outdated, or "".
    """

    GROUPS = ("controlplane.antrea.io", "reachability.antrea.io", "stats.antrea.io")
    PATHS = ("/agentwatch", reports.PATH, "/endpoint")

    def __init__(
        self, ready: Callable[[], bool], then: Authorizer, refusal: Callable[[], str] = lambda: ""
    ) -> None:
        self._refusal = refusal
        self._ready = ready
        self._then = then

    async def authorize(self, user: User, info: RequestInfo) -> Decision:
        concerned = info.group in self.GROUPS if info.is_resource else info.path in self.PATHS
        if concerned and (reason := self._refusal()):  # an access review would only time out
            raise unavailable(reason)
        decision = await self._then.authorize(user, info)
        if decision.allowed and concerned and not self._ready():
            raise unavailable("antrea-controller is still computing its first state; try again.")
        return decision
