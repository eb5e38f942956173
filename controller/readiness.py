"""What the controller does not answer before its first state is computed."""

from __future__ import annotations

from collections.abc import Callable

from apis.controlplane import reports
from apiserver.auth import Authorizer, Decision, User
from apiserver.errors import unavailable
from apiserver.request import RequestInfo


class UntilReady:
    """Turns away what would be answered from an incomplete state: 503 until everything is computed.

    An agent that is turned away keeps what it has and comes back; one that was shown half of the policies
    would take the others out of force.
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
