"""Delegated authorization, with cached decisions."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Any

from apiserver.auth import ANONYMOUS, Decision, RequestInfo, User
from apiserver.caching.singleflight import PATIENCE, SingleFlight
from apiserver.caching.slowstart import SlowStart
from apiserver.caching.ttlcache import TTLCache
from apiserver.errors import StatusError, internal, unavailable

AccessReviewer = Callable[[User, RequestInfo], Awaitable[Decision]]
"""Returns the authorization decision. Raises on a temporary failure."""

_MAX_CACHED = 8192  # denials
_MAX_ALLOWED = 32_768
# Concurrent reviews; more wait, so that anonymous requests for many paths cannot starve other clients.
_MAX_REVIEWS = 64
_MAX_ANONYMOUS = 16
_MAX_KEY = 10_000  # characters; longer keys are not cached, as in kube-apiserver


class ReviewedAccess:
    """Authorizes requests with a SubjectAccessReview and caches the decisions.

    Denials are cached separately, so a flood of them evicts no permission. While the reviewer is unavailable,
    a cached permission stays valid for ``outage_seconds`` (see BearerTokens).
    """

    def __init__(
        self,
        review: AccessReviewer,
        cache_seconds: float = 10.0,
        timeout: float = 10.0,
        deny_seconds: float | None = None,
        outage_seconds: float = 3600.0,
    ) -> None:
        self._review = review
        self._timeout = timeout
        self._allowed: TTLCache[tuple[Any, ...], Decision] = TTLCache(
            _MAX_ALLOWED, cache_seconds, outage_seconds
        )
        self._denied: TTLCache[tuple[Any, ...], Decision] = TTLCache(
            _MAX_CACHED, cache_seconds if deny_seconds is None else deny_seconds
        )
        self._reviews: SingleFlight[tuple[Any, ...], Decision] = SingleFlight()
        self._slots = SlowStart(_MAX_REVIEWS)
        self._anonymous_slots = SlowStart(_MAX_ANONYMOUS)

    async def authorize(self, user: User, info: RequestInfo) -> Decision:
        key = _key(user, info)
        if key is None:
            return await self._ask(user, info)
        known = self._allowed.get(key) or self._denied.get(key)
        if known is not None:
            return known
        before = self._allowed.stale(key)
        patience = None if before is None else PATIENCE
        try:
            return await self._reviews.answer(key, lambda: self._ask_for(key, user, info), patience)
        except (StatusError, TimeoutError):
            if before is None:
                raise
            return before

    async def _ask_for(self, key: tuple[Any, ...], user: User, info: RequestInfo) -> Decision:
        decision = await self._ask(user, info)
        if decision.allowed:
            self._allowed.put(key, decision)
        else:
            self._allowed.forget(key)
            self._denied.put(key, decision)
        return decision

    async def _ask(self, user: User, info: RequestInfo) -> Decision:
        try:
            slots = self._anonymous_slots if user == ANONYMOUS else self._slots
            async with slots.turn(self._timeout):
                return await self._review(user, info)
        except StatusError:
            raise
        except TimeoutError:
            raise unavailable(f"The access of {user.name!r} was not reviewed in time; try again.") from None
        except Exception as error:
            raise internal(f"the access of {user.name!r} could not be reviewed: {error}") from error


def _key(user: User, info: RequestInfo) -> tuple[Any, ...] | None:
    """Return the cache key of a decision, or None if it is too long to cache."""
    what: tuple[str, ...] = (info.verb, info.path)
    if info.is_resource:
        what = (
            info.verb, info.group, info.version, info.resource, info.subresource, info.namespace, info.name,
        )  # fmt: skip
    size = sum(map(len, what)) + len(user.name) + sum(map(len, user.groups))
    size += sum(len(key) + sum(map(len, values)) for key, values in user.extra.items())
    if size > _MAX_KEY:
        return None
    extra = tuple(sorted((key, tuple(values)) for key, values in user.extra.items()))
    return (user.name, user.groups, user.uid, extra, info.is_resource, *what)


def access_review_spec(user: User, info: RequestInfo) -> dict[str, Any]:
    """The spec of a SubjectAccessReview for a request."""
    spec: dict[str, Any] = {"user": user.name, "groups": list(user.groups)}
    if user.uid:
        spec["uid"] = user.uid
    if user.extra:
        spec["extra"] = {key: list(values) for key, values in user.extra.items()}
    if not info.is_resource:
        spec["nonResourceAttributes"] = {"path": info.path, "verb": info.verb}
        return spec
    attributes = {
        "namespace": info.namespace,
        "verb": info.verb,
        "group": info.group,
        "version": info.version,
        "resource": info.resource,
        "subresource": info.subresource,
        "name": info.name,
    }
    spec["resourceAttributes"] = {key: value for key, value in attributes.items() if value}
    return spec
