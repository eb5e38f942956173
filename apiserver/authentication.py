"""Bearer token authenticators. For client certificates, see apiserver.clientcertificates."""

from __future__ import annotations

import hashlib
import hmac
import math
import time
from base64 import urlsafe_b64decode
from collections.abc import Awaitable, Callable, Mapping

import msgspec
from aiohttp import web

from apiserver.auth import MASTERS, User
from apiserver.caching.singleflight import PATIENCE, SingleFlight
from apiserver.caching.slowstart import SlowStart
from apiserver.caching.ttlcache import TTLCache
from apiserver.errors import StatusError, unauthorized, unavailable

TokenReviewer = Callable[[str], Awaitable[User | None]]
"""Returns the token's user, or None if it is invalid. Raises on a temporary failure."""

_MAX_TOKEN = 64 * 1024
_MAX_GOOD, _MAX_BAD = 16_384, 1024  # each agent has its own token, and two while it is rotated
_BAD_SECONDS = 2.0
_MAX_REVIEWS = 64  # concurrent; more wait, so that a flood of fake tokens cannot overload the cluster


def bearer_token(request: web.BaseRequest) -> str:
    """Return the token in the Authorization header, or ""."""
    return parse_bearer(request.headers.get("Authorization", ""))


def parse_bearer(authorization: str) -> str:
    """Return the token in the value of an Authorization header, or "" if it has none."""
    scheme, _, token = authorization.partition(" ")
    token = token.strip()
    return token if scheme.lower() == "bearer" and 0 < len(token) <= _MAX_TOKEN else ""


class _Claims(msgspec.Struct):
    exp: float = math.inf


def _end(token: str) -> float:
    """Return the expiry (RFC 7519, exp) of an already validated token, as Unix time."""
    try:
        claims = token.split(".")[1]
        return msgspec.json.decode(urlsafe_b64decode(claims + "=" * (-len(claims) % 4)), type=_Claims).exp
    except (IndexError, ValueError):
        return math.inf


class _Good(msgspec.Struct, frozen=True):
    """A valid token's user and expiry. An outage does not extend the expiry."""

    user: User
    end: float

    @property
    def over(self) -> bool:
        return time.time() >= self.end


class BearerTokens:
    """Authenticates tokens with a reviewer, and caches valid ones for ``cache_seconds``.

    Invalid tokens have a separate, shorter cache, so a flood of them evicts no valid one. While the reviewer
    is unavailable, a cached token stays valid for ``outage_seconds``: agents must be able to reconnect
    without the Kubernetes API, and no token can be revoked without it.
    """

    def __init__(
        self,
        review: TokenReviewer,
        cache_seconds: float = 10.0,
        timeout: float = 10.0,
        bad_seconds: float | None = None,
        outage_seconds: float = 3600.0,
    ) -> None:
        self.extra_seconds: Callable[[User], float] = lambda user: 0.0  # added to ``cache_seconds``
        self._review = review
        self._timeout = timeout
        self._good: TTLCache[bytes, _Good] = TTLCache(_MAX_GOOD, cache_seconds, outage_seconds)
        self._bad: TTLCache[bytes, bool] = TTLCache(
            _MAX_BAD, min(_BAD_SECONDS, cache_seconds) if bad_seconds is None else bad_seconds
        )
        self._reviews: SingleFlight[bytes, User | None] = SingleFlight()
        self._slots = SlowStart(_MAX_REVIEWS)

    async def authenticate(self, request: web.BaseRequest) -> User | None:
        return await self.user_of(bearer_token(request))

    async def user_of(self, token: str) -> User | None:
        """Return the token's user, or None if it is invalid. Raises StatusError if the review fails."""
        if not token:
            return None
        digest = hashlib.sha256(token.encode("utf-8", "surrogatepass")).digest()
        known = self._good.get(digest)
        if known is not None and not known.over:
            return known.user
        if self._bad.get(digest):
            return None
        before = self._good.stale(digest)
        if before is not None and before.over:
            before = None
        patience = None if before is None else PATIENCE
        try:
            return await self._reviews.answer(digest, lambda: self._ask(digest, token), patience)
        except (StatusError, TimeoutError):
            if before is None:
                raise
            return before.user

    async def _ask(self, digest: bytes, token: str) -> User | None:
        try:
            async with self._slots.turn(self._timeout):
                user = await self._review(token)
        except StatusError:
            raise
        except TimeoutError:
            raise unavailable("The token could not be reviewed in time; try again.") from None
        except Exception as error:
            # Fail closed. The reviewer logs the cause.
            raise unauthorized() from error
        if user is not None:
            self._good.put(digest, _Good(user, _end(token)), self.extra_seconds(user))
        else:
            self._good.forget(digest)
            self._bad.put(digest, True)
        return user


class StaticTokens:
    """Fixed tokens, such as the loopback token in a file of mode 0600."""

    def __init__(self, tokens: Mapping[str, User] | None = None) -> None:
        self._tokens = dict(tokens or {})

    def add(self, token: str, user: User) -> None:
        self._tokens[token] = user

    def remove(self, token: str) -> None:
        self._tokens.pop(token, None)

    async def authenticate(self, request: web.BaseRequest) -> User | None:
        given = bearer_token(request).encode("utf-8", "surrogateescape")
        if not given:
            return None
        for token, user in self._tokens.items():
            if hmac.compare_digest(token.encode(), given):
                return user
        return None


LOOPBACK = User("system:apiserver", (MASTERS,))
