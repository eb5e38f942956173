"""Count the policies that reference each Tier, without caching whole policies (there may be 75,000)."""

from __future__ import annotations

import sys
from collections import Counter

import msgspec

from apis.kubernetes.meta import IdentityMeta
from client.resources import Resource
from controller.core.informers.inputs import Key
from controller.core.informers.tables import Table


class _Spec(msgspec.Struct):
    tier: str | None = None


class _Policy(msgspec.Struct):
    metadata: IdentityMeta
    spec: _Spec | None = None


class TierReferences(Table[str]):
    """Caches the ``spec.tier`` of each policy of one kind, to count the references to a Tier."""

    def __init__(self, resource: Resource, kind: str) -> None:
        self._counts: Counter[str] = Counter()
        super().__init__(resource, kind, _Policy, _tier)

    def changed(self, key: Key, old: str | None, new: str | None) -> None:
        if old is not None:
            self._counts[old] -= 1
        if new is not None:
            self._counts[new] += 1

    def count(self, tier: str) -> int:
        """Return how many policies reference the Tier. Raises StatusError (503) until the cache syncs."""
        return self._counts[tier] if self.objects else 0


def _tier(policy: _Policy) -> str:
    return sys.intern((policy.spec.tier or "") if policy.spec else "")
