"""Agents share access reviews, and large clusters review their tokens less often."""

from __future__ import annotations

import pytest

from apiserver.auth import Decision, User
from apiserver.authentication import BearerTokens
from apiserver.authorization import ReviewedAccess
from apiserver.server import parse_path
from controller.core.agents.reviews import AgentReviews


@pytest.mark.parametrize(("name", "expected"), [("agent", 1), ("other", 3)])
async def test_only_agents_share_an_access_review(name, expected):
    reviewed = []

    async def review(user, info):
        reviewed.append(user.name)
        return Decision(True)

    agents = AgentReviews("agent", ReviewedAccess(review, cache_seconds=3600), lambda: 3)
    for node in "abc":
        await agents.authorize(User(name, extra={"node": [node]}), parse_path("GET", "/agentwatch", {}))
    assert reviewed == [name] * expected


@pytest.mark.parametrize(
    ("name", "nodes", "cached"), [("agent", 5000, True), ("agent", 999, False), ("other", 5000, False)]
)
async def test_only_agents_of_large_clusters_have_their_tokens_cached_longer(name, nodes, cached):
    users = [User(name)]

    async def review(token):
        return users.pop() if users else None

    tokens = BearerTokens(review, cache_seconds=0, outage_seconds=0)
    tokens.extra_seconds = AgentReviews("agent", None, lambda: nodes).extra_token_seconds
    assert await tokens.user_of("token") == User(name)
    assert (await tokens.user_of("token") is not None) == cached
