"""Validate Tiers: their maximum number, available priorities and deletion."""

from __future__ import annotations

from typing import Final

import msgspec

from apis.antrea.tiers import BUILT_IN
from apis.gojson import Int32, unmarshal
from apis.gojson.objects import ObjectMeta, V1Beta1
from apis.kubernetes.meta import IdentityMeta
from apiserver.admission import ALLOWED, AdmissionRequest, Verdict, refused
from client.errors import ApiError, ConnectionFailed
from client.resources import TIERS
from client.rest import RestClient
from computation.admission.tiers import priority_refusal
from controller.core.informers.tables import Table
from controller.features.antreapolicy.admission.references import TierReferences

MAXIMUM: Final = 20  # built-in ones included
UPSTREAM_PRIORITY: Final = 220  # used by policy.networking.k8s.io policies in the Admin tier

LOOK_UP_SECONDS: Final = 2.0  # kube-apiserver waits 5 s for a webhook


class TierSpec(V1Beta1):
    priority: Int32 | None = None
    description: str | None = None


class Tier(V1Beta1):
    metadata: ObjectMeta | None = None
    spec: TierSpec | None = None

    @property
    def name(self) -> str:
        return (self.metadata.name or "") if self.metadata else ""

    @property
    def priority(self) -> int:
        return (self.spec.priority or 0) if self.spec else 0


class _ListedSpec(msgspec.Struct):
    priority: int = 0


class _Listed(msgspec.Struct):
    metadata: IdentityMeta
    spec: _ListedSpec | None = None


class Tiers(Table[int]):
    """Caches the priority of each Tier."""

    def __init__(self) -> None:
        super().__init__(TIERS, "Tier", _Listed, lambda tier: tier.spec.priority if tier.spec else 0)

    def has(self, name: str) -> bool:
        return ("", name) in self.objects

    def priorities(self) -> set[int]:
        return set(self.objects.values())


async def look_up(client: RestClient, name: str) -> bool:
    """Query the API server for whether the Tier exists. Return False if the request fails."""
    try:
        await client.request("GET", TIERS.path(name), timeout=LOOK_UP_SECONDS)
    except (ApiError, ConnectionFailed):
        return False
    return True


class TierRules:
    """Checks writes of Tiers. ``account`` is the controller's user name: it may change priorities."""

    def __init__(
        self,
        tiers: Tiers,
        cluster_policies: TierReferences,
        policies: TierReferences,
        *,
        account: str,
        upstream_policies: bool,
    ) -> None:
        self._tiers = tiers
        self._cluster_policies = cluster_policies
        self._policies = policies
        self._account = account
        self._upstream_policies = upstream_policies

    def __call__(self, request: AdmissionRequest) -> Verdict:
        new = unmarshal(request.object, Tier) if request.object else Tier()
        old = unmarshal(request.old, Tier) if request.old else Tier()
        refusal = None
        if request.operation == "CREATE":
            refusal = self.create(new)
        elif request.operation == "UPDATE":
            refusal = self.update(new, old, request.user.name)
        elif request.operation == "DELETE":
            refusal = self.delete(old.name or request.name)
        return refused(refusal) if refusal else ALLOWED

    def create(self, new: Tier) -> str | None:
        taken = self._tiers.priorities()
        if len(taken) >= MAXIMUM:
            return f"maximum number of Tiers supported: {MAXIMUM}"
        if self._upstream_policies and new.priority == UPSTREAM_PRIORITY:
            return (
                f"tier {new.name} priority {new.priority} is reserved for upstream ClusterNetworkPolicy "
                "when the ClusterNetworkPolicy feature gate is enabled; choose a different priority"
            )
        return priority_refusal(new.name, new.priority, taken)

    def update(self, new: Tier, old: Tier, user: str) -> str | None:
        if new.priority != old.priority and user != self._account:
            return "update to Tier priority is not allowed"
        return None

    def delete(self, name: str) -> str | None:
        if name in BUILT_IN:
            return f"cannot delete reserved tier {name}"
        if number := self._cluster_policies.count(name):
            return f"tier {name} is referenced by {number} Antrea ClusterNetworkPolicies"
        if number := self._policies.count(name):
            return f"tier {name} is referenced by {number} Antrea NetworkPolicies"
        return None
