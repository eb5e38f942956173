"""While nobody can be asked: who was let in before stays in for a while, and nobody else comes in."""

from __future__ import annotations

import asyncio
import json
import time
from base64 import urlsafe_b64encode

import pytest
from aiohttp.test_utils import make_mocked_request

from apiserver import authentication, authorization
from apiserver.auth import Decision, User
from apiserver.authentication import BearerTokens
from apiserver.authorization import ReviewedAccess
from apiserver.errors import StatusError, unavailable
from apiserver.request import RequestInfo, parse_path
from tests.support.virtualtime import sleep_until, takes

pytestmark = pytest.mark.usefixtures("virtual_time")

CACHE_SECONDS, OUTAGE_SECONDS = 10, 3600
AWAY = (unavailable("away"), OSError("away"), 30.0)  # a number: seconds of silence


class Reviewers:
    """Knows alice, whom it lets do everything, and bob, whom it lets do nothing; or is away."""

    def __init__(self) -> None:
        self.away: Exception | float | None = None

    async def _answer(self) -> None:
        if isinstance(self.away, Exception):
            raise self.away
        if self.away is not None:
            await asyncio.sleep(self.away)

    async def token(self, token: str) -> User | None:
        await self._answer()
        return User(token) if token in ("alice", "bob") else None

    async def access(self, user: User, info: RequestInfo) -> Decision:
        await self._answer()
        return Decision(user.name == "alice", "")


async def who(tokens: BearerTokens, token: str) -> str | None:
    user = await tokens.authenticate(
        make_mocked_request("GET", "/", headers={"Authorization": f"Bearer {token}"})
    )
    return user.name if user is not None else None


@pytest.mark.parametrize("away", AWAY, ids=["503", "broken", "silent"])
async def test_expired_token_review_is_used_during_outage(away: Exception | float) -> None:
    reviewers = Reviewers()
    tokens = BearerTokens(reviewers.token)
    assert (await who(tokens, "alice"), await who(tokens, "stranger")) == ("alice", None)
    reviewers.away = away
    await asyncio.sleep(CACHE_SECONDS)
    assert await who(tokens, "alice") == "alice"
    assert await who(tokens, "alice") == "alice"
    for never_seen_good in ("stranger", "bob"):
        with pytest.raises(StatusError):
            await who(tokens, never_seen_good)


def jwt(end: float) -> str:
    claims = urlsafe_b64encode(json.dumps({"exp": end, "aud": ["x"]}).encode()).rstrip(b"=").decode()
    return f"e30.{claims}.c2ln"


async def test_a_token_that_has_ended_is_not_good_for_want_of_a_reviewer() -> None:
    asked: list[str] = []
    away = False

    async def review(token: str) -> User | None:
        asked.append(token)
        if away:
            raise unavailable("away")
        return User("alice")

    tokens = BearerTokens(review)
    living, ended = jwt(time.time() + 1000), jwt(time.time() - 1)
    for token in (living, ended, living, ended):
        assert await who(tokens, token) == "alice"
    assert asked == [living, ended, ended]  # what has ended is asked for again each time
    away = True
    assert await who(tokens, living) == "alice"
    with pytest.raises(StatusError):
        await who(tokens, ended)


async def test_known_client_waits_only_briefly_for_silent_reviewer() -> None:
    reviewers = Reviewers()
    tokens = BearerTokens(reviewers.token)
    access = ReviewedAccess(reviewers.access)
    info = parse_path("GET", "/api/v1/pods", {})
    assert await who(tokens, "alice") == "alice"
    assert (await access.authorize(User("alice"), info)).allowed
    reviewers.away = 3600
    await asyncio.sleep(CACHE_SECONDS)
    with takes(authentication.PATIENCE):
        assert await who(tokens, "alice") == "alice"
    with takes(authorization.PATIENCE):
        assert (await access.authorize(User("alice"), info)).allowed


async def test_late_denial_replaces_expired_permission() -> None:
    answers, asked = [Decision(True), Decision(False)], asyncio.Event()

    async def review(user: User, info: RequestInfo) -> Decision:
        if len(answers) == 1:
            await asyncio.sleep(9)
            asked.set()
        return answers.pop(0)

    access = ReviewedAccess(review)
    info = parse_path("GET", "/api/v1/pods", {})
    assert (await access.authorize(User("alice"), info)).allowed
    await asyncio.sleep(CACHE_SECONDS)
    assert (await access.authorize(User("alice"), info)).allowed  # by the older answer
    await asyncio.wait_for(asked.wait(), 60)
    await asyncio.sleep(0)
    assert not (await access.authorize(User("alice"), info)).allowed


async def test_expired_token_review_is_dropped_after_an_hour_of_outage() -> None:
    reviewers = Reviewers()
    tokens = BearerTokens(reviewers.token)
    assert await who(tokens, "alice") == "alice"
    reviewers.away = unavailable("away")
    await sleep_until(CACHE_SECONDS + OUTAGE_SECONDS - 1)
    assert await who(tokens, "alice") == "alice"
    await asyncio.sleep(1)
    with pytest.raises(StatusError):
        await who(tokens, "alice")


@pytest.mark.parametrize("away", AWAY, ids=["503", "broken", "silent"])
async def test_expired_permission_is_used_during_outage(away: Exception | float) -> None:
    reviewers = Reviewers()
    access = ReviewedAccess(reviewers.access)
    seen, new = (parse_path("GET", path, {}) for path in ("/api/v1/pods", "/api/v1/nodes"))
    assert (await access.authorize(User("alice"), seen)).allowed
    assert not (await access.authorize(User("bob"), seen)).allowed
    reviewers.away = away
    await asyncio.sleep(CACHE_SECONDS)
    assert (await access.authorize(User("alice"), seen)).allowed
    for user, info in (("bob", seen), ("alice", new)):
        with pytest.raises(StatusError):
            await access.authorize(User(user), info)


async def test_expired_permission_is_dropped_after_an_hour_of_outage() -> None:
    reviewers = Reviewers()
    access = ReviewedAccess(reviewers.access)
    info = parse_path("GET", "/api/v1/pods", {})
    assert (await access.authorize(User("alice"), info)).allowed
    reviewers.away = unavailable("away")
    await sleep_until(CACHE_SECONDS + OUTAGE_SECONDS - 1)
    assert (await access.authorize(User("alice"), info)).allowed
    await asyncio.sleep(1)
    with pytest.raises(StatusError):
        await access.authorize(User("alice"), info)


async def test_all_of_5000_agents_keep_their_access_during_an_outage() -> None:
    away = False

    async def review_token(token: str) -> User:
        if away:
            raise unavailable("away")
        return User("agent", extra={"node": [token]})

    async def review_access(user: User, info: RequestInfo) -> Decision:
        if away:
            raise unavailable("away")
        return Decision(True, "")

    tokens, access = BearerTokens(review_token), ReviewedAccess(review_access)

    async def connect(node: int) -> None:
        user = await tokens.user_of(str(node))
        for path in ("/agentwatch", "/agentreports", "/statistics"):
            assert (await access.authorize(user, RequestInfo(path, "get"))).allowed

    for node in range(5000):
        await connect(node)
    away = True
    await connect(0)  # the oldest entries
