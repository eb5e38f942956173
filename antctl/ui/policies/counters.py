"""The counts of traffic that each policy has allowed and denied."""

from __future__ import annotations

from typing import Any, NamedTuple

from antctl.ui.cluster.catalog import Policy
from antctl.ui.cluster.states import States

STOPPING = ("Drop", "Reject", "Deny")


class Counters(NamedTuple):
    """A policy's packet counts (connections if it is staged). Drops by Kubernetes policies are None."""

    allowed: int
    dropped: int | None
    rules: dict[str, int]


def read(states: States, policy: Policy) -> Counters | None:
    known = states.within(policy.namespace)
    found = {} if isinstance(known, str) else known.get(policy.uid, {})
    if ("wouldDrop" if policy.staged else "traffic") not in found:
        return None
    if policy.staged:
        allowed, allowing = _counted(found["wouldAllow"], "sessions")
        dropped, dropping = _counted(found["wouldDrop"], "sessions")
        return Counters(allowed, dropped, allowing | dropping)
    total, rules = _counted(found["traffic"], "packets")
    dropped = sum(
        rules.get(name, 0) for name in {rule.name for rule in policy.rules if rule.action in STOPPING}
    )
    return Counters(total - dropped, None if policy.short == "netpol" else dropped, rules)


def _counted(found: dict[str, Any], unit: str) -> tuple[int, dict[str, int]]:
    rules = {each["name"]: each["trafficStats"].get(unit, 0) for each in found.get("ruleTrafficStats") or ()}
    return found.get("trafficStats", {}).get(unit, 0), rules


def why_missing(states: States, policy: Policy) -> str:
    known = states.within(policy.namespace)
    if isinstance(known, str):
        return known
    off = policy.uid in known and "traffic" not in known[policy.uid]
    return "The feature gate NetworkPolicyStats is off." if off else ""
