"""What policies have let through and stopped. The API of statistics has no watch."""

from __future__ import annotations

from typing import Any, NamedTuple

from antctl.ui.policies.catalog import Policy
from client.resources import Resource
from client.rest import RestClient

STOPPING = ("Drop", "Reject", "Deny")
_UPSTREAM = {
    "netpol": "networkpolicystats",
    "annp": "antreanetworkpolicystats",
    "acnp": "antreaclusternetworkpolicystats",
}


class Counters(NamedTuple):
    """Packets; of a staged policy, connections. What Kubernetes' policies drop is not counted (None)."""

    allowed: int
    dropped: int | None
    rules: dict[str, int]


async def read(rest: RestClient, policy: Policy) -> Counters:
    """Raises ApiError, ConnectionFailed."""
    found = (await rest.request("GET", _path(policy), timeout=5)).json()
    if policy.staged:
        allowed, allowing = _counted(found["wouldAllow"], "sessions")
        dropped, dropping = _counted(found["wouldDrop"], "sessions")
        return Counters(allowed, dropped, allowing | dropping)
    total, rules = _counted(found, "packets")
    dropped = sum(
        rules.get(name, 0) for name in {rule.name for rule in policy.rules if rule.action in STOPPING}
    )
    return Counters(total - dropped, None if policy.short == "netpol" else dropped, rules)


def _counted(found: dict[str, Any], unit: str) -> tuple[int, dict[str, int]]:
    rules = {each["name"]: each["trafficStats"].get(unit, 0) for each in found.get("ruleTrafficStats") or ()}
    return found.get("trafficStats", {}).get(unit, 0), rules


def _path(policy: Policy) -> str:
    name = policy.value.metadata.name
    if policy.staged:
        plural = "stagedpolicies" if policy.namespace else "stagedclusterpolicies"
    elif policy.short in _UPSTREAM:
        return Resource("stats.antrea.io", "v1alpha1", _UPSTREAM[policy.short]).path(name, policy.namespace)
    else:
        plural = "clusternetworkpolicystats"
    return Resource("reachability.antrea.io", "v1alpha1", plural).path(
        f"{policy.short}:{name}", policy.namespace
    )
