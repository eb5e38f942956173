"""Tier of crd.antrea.io/v1beta1, and which tier a policy is in."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

import msgspec

from apis.kubernetes.meta import ObjectMeta

DEFAULT_TIER: Final = "application"
DEFAULT_PRIORITY: Final = 250  # of the default tier, and of policies whose tier does not exist
RESTRICTED_LABEL: Final = "policy.antrea.io/restricted"  # on a Tier: its policies need the RBAC verb "use"
BUILT_IN: Final[Mapping[str, int]] = {
    "emergency": 50,
    "securityops": 100,
    "networkops": 150,
    "platform": 200,
    "application": 250,
    "baseline": 253,
}

# Policies of old name the built-in tiers with capitals.
_CAPITALISED: Final = frozenset(
    {"Emergency", "SecurityOps", "NetworkOps", "Platform", "Application", "Baseline"}
)


class TierSpec(msgspec.Struct, gc=False, omit_defaults=True):
    priority: int = 0


class Tier(msgspec.Struct, gc=False, omit_defaults=True):
    metadata: ObjectMeta = msgspec.field(default_factory=ObjectMeta)
    spec: TierSpec = msgspec.field(default_factory=TierSpec)


def tier_name(written: str) -> str:
    """The name of the Tier that a policy's ``spec.tier`` means."""
    return written.lower() if written in _CAPITALISED else written or DEFAULT_TIER
