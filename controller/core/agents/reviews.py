"""Keep thousands of agents from costing kube-apiserver two reviews for each of their requests."""

from __future__ import annotations

from collections.abc import Callable

from apiserver.auth import Authorizer, Decision, RequestInfo, User
from runtime.clustersize import period_factor

SECONDS_PER_STEP, MAX_SECONDS = 30.0, 290.0


class AgentReviews:
    """Authorizes all agents with one review, since they share the ServiceAccount ``account``.

    `OwnNodeOnly` then limits each to its Node.
    """

    def __init__(self, account: str, authorizer: Authorizer, cluster_size: Callable[[], int]) -> None:
        self._account = account
        self._authorizer = authorizer
        self._cluster_size = cluster_size

    async def authorize(self, user: User, info: RequestInfo) -> Decision:
        if user.name == self._account:
            user = User(user.name, user.groups, user.uid)  # without its Pod, Node and token ID
        return await self._authorizer.authorize(user, info)

    def extra_token_seconds(self, user: User) -> float:
        """Return how much longer than usual this user's token may be cached."""
        steps = period_factor(self._cluster_size()) - 1 if user.name == self._account else 0
        return min(MAX_SECONDS, SECONDS_PER_STEP * steps)
