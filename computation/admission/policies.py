"""Run the checks of an Antrea-native policy in order, and name its rules."""

from __future__ import annotations

import hashlib
from typing import Final

from apis.gojson import marshal
from computation.admission import applied_to, peers, traffic
from computation.admission.objects import PASS, Rule, Spec

HASH_LENGTH: Final = 7


def policy_refusal(spec: Spec, *, layer7: bool) -> str | None:
    """Return the policy's first validation error. ``layer7`` is the feature gate L7NetworkPolicy."""
    rules = [*(spec.ingress or ()), *(spec.egress or ())]
    egress = spec.egress or ()
    return (
        _pass_refusal(spec.tier or "", rules)
        or _names_refusal(rules)
        or applied_to.refusal(spec)
        or peers.refusal(spec)
        or peers.services_refusal(spec)
        or peers.names_refusal(egress)
        or traffic.multicast_refusal(egress)
        or traffic.igmp_refusal(rules)
        or traffic.layer7_refusal(rules, enabled=layer7)
        or traffic.ports_refusal(rules)
    )


def _pass_refusal(tier: str, rules: list[Rule]) -> str | None:
    if tier.lower() == "baseline" and any(rule.action == PASS for rule in rules):
        return "`Pass` action should not be set for Baseline Tier policy rules"
    return None


def _names_refusal(rules: list[Rule]) -> str | None:
    if len({rule.name or "" for rule in rules}) < len(rules):
        return "rules names must be unique within the policy"
    return None


def rule_name(direction: str, rule: Rule) -> str:
    """Return the name that the mutating webhook gives an unnamed rule."""
    digest = hashlib.sha1(marshal(rule).encode("utf-8", "replace"), usedforsecurity=False).hexdigest()
    return f"{direction}-{(rule.action or '').lower()}-{digest[:HASH_LENGTH]}"
