"""Require the RBAC verb ``use`` for writing a policy in a restricted Tier."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable
from typing import Final

import msgspec

from apis.antrea.tiers import RESTRICTED_LABEL, tier_name
from apis.kubernetes.enforcement import PolicyMeta
from apis.kubernetes.meta import ObjectMeta
from apiserver.admission import AdmissionRequest, Handler, Verdict, refused
from apiserver.auth import RequestInfo
from apiserver.authorization import access_review_spec
from client.errors import ApiError, ConnectionFailed
from client.resources import TIERS
from client.rest import RestClient
from client.reviews import review_access
from controller.core.informers.tables import Table

TIMEOUT: Final = 3.0  # seconds; kube-apiserver waits 5 for a webhook


class _Tier(msgspec.Struct):
    metadata: ObjectMeta

    def is_restricted(self) -> bool:
        """Whether using the Tier requires permission. Any value but "false" counts, so a typo fails
        closed.
        """
        return (self.metadata.labels or {}).get(RESTRICTED_LABEL, "false") != "false"


class _Spec(msgspec.Struct):
    tier: str | None = None


class _Policy(msgspec.Struct):
    spec: _Spec | None = None


class _Effect(msgspec.Struct):
    """The parts of a policy that affect traffic. kube-apiserver encodes equal specs to equal bytes."""

    metadata: PolicyMeta = msgspec.field(default_factory=PolicyMeta)
    spec: msgspec.Raw = msgspec.Raw()


class RestrictedTiers(Table[bool]):
    """Caches whether each Tier requires the RBAC verb ``use``."""

    def __init__(self) -> None:
        super().__init__(TIERS, "Tier", _Tier, _Tier.is_restricted)


class TierAccess:
    """Wraps the admission handler ``then`` with a check that the requester may use the policy's Tier."""

    def __init__(self, tiers: RestrictedTiers, client: RestClient, then: Handler) -> None:
        self._tiers = tiers
        self._client = client
        self._then = then

    def __call__(self, request: AdmissionRequest) -> Verdict | Awaitable[Verdict]:
        verdict = self._then(request)
        if request.operation not in ("CREATE", "UPDATE") or not request.object:
            return verdict
        spec = msgspec.json.decode(request.object, type=_Policy).spec or _Spec()
        tier = tier_name(spec.tier or "")
        restricted = self._tiers.heard.get(("", tier)) if self._tiers.listed else None
        if restricted is False or (request.old and _same_effect(request.old, request.object)):
            return verdict
        return self._check(request, tier, restricted, verdict)

    async def _check(
        self,
        request: AdmissionRequest,
        tier: str,
        restricted: bool | None,
        earlier: Verdict | Awaitable[Verdict],
    ) -> Verdict:
        verdict = earlier if isinstance(earlier, Verdict) else await earlier
        if not verdict.allowed:
            return verdict
        use = RequestInfo(
            "", "use", True, TIERS.group, TIERS.version, TIERS.plural, namespace=request.namespace, name=tier
        )
        try:
            async with asyncio.timeout(TIMEOUT):
                if restricted is None and not await self._read_restriction(tier):
                    return verdict
                allowed, _ = await review_access(self._client, access_review_spec(request.user, use))
        except (ApiError, ConnectionFailed, TimeoutError) as error:
            return refused(
                f"failed to check access to Tier {tier}: {str(error) or 'timeout'}; try again", 503
            )
        if allowed:
            return verdict
        scope = f"in Namespace {request.namespace}" if request.namespace else "at the cluster scope"
        return refused(
            f'user "{request.user.name}" may not use the restricted Tier {tier} {scope}: choose another '
            f'tier, or ask an administrator for the verb "use" on tiers.crd.antrea.io/{tier}',
            403,
        )

    async def _read_restriction(self, tier: str) -> bool:
        """Query the API server for whether a Tier that is not cached yet is restricted."""
        try:
            return msgspec.json.decode(await self._client.get(TIERS.path(tier)), type=_Tier).is_restricted()
        except ApiError as error:
            if error.status != 404:
                raise
            return False  # a built-in Tier that the controller has not created yet


def _same_effect(old: msgspec.Raw, new: msgspec.Raw) -> bool:
    """Return whether an update changes only metadata, as when the garbage collector removes a finalizer."""
    before, after = (msgspec.json.decode(each, type=_Effect) for each in (old, new))
    return (
        before.spec == after.spec
        and before.metadata.staged == after.metadata.staged
        and before.metadata.ends_connections == after.metadata.ends_connections
    )
