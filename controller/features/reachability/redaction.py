"""Write the status of a LocalConnectionReview, which shows one Namespace and hides the others.

The status has the verdict, the Namespace's own objects, and the name and tier of a deciding cluster policy.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from apiserver.resources import Object
from computation.native import clusterwide
from computation.reachability import words
from computation.reachability.explaining import FITS, Direction
from computation.reachability.review import DENIED, UNKNOWN
from computation.reachability.rules import Rule
from controller.features.reachability.enforcement import Enforcement
from controller.features.reachability.paths import FixedCheck
from controller.features.reachability.routing import Route
from controller.features.reachability.verdicts import Outcome, Result, StatusWriter

_KUBERNETES_TIERS: Final = {
    clusterwide.ADMIN: "Admin",
    clusterwide.ADMIN_V1ALPHA1: "Admin",
    clusterwide.BASELINE: "Baseline",
}
_HIDDEN_REASONS: Final = {
    True: "no policy stops it",
    False: "a policy of another Namespace denies it",
    None: "it depends on a rule or an address that is not shown: ask a cluster administrator",
}


def unreachable(direction: str) -> Object:
    """Return the status for a Pod or Service of another Namespace that denies the connection or does not
    exist. The two cases are deliberately identical. ``direction`` is that object's side."""
    hidden = {"verdict": UNKNOWN, "reason": "not shown, because the other side decides"}
    reason = "the other Namespace denies it, or has no such Pod (with its own IP), Service or port"
    return {
        "verdict": DENIED,
        "egress": hidden,
        "ingress": hidden,
        direction: {"verdict": DENIED, "reason": reason},
    }


def involves_others(route: Route, namespace: str) -> bool:
    """Return whether the route includes a Pod or Service of another Namespace."""
    involved = {route.source.namespace, *(key[0] for key in route.services)}
    involved.update(path.destination.namespace for path in route.paths)
    return bool(involved - {"", namespace})


class RedactingWriter(StatusWriter):
    def __init__(
        self, enforcement: Enforcement, namespace: str, route: Route, tiers: Mapping[str, int]
    ) -> None:
        super().__init__(enforcement)
        self._namespace = namespace
        self._tiers = _KUBERNETES_TIERS | {priority: name for name, priority in tiers.items()}
        self._involves_others = involves_others(route, namespace)

    def status(self, outcomes: list[Outcome]) -> Object:
        status = super().status(outcomes)
        if self._involves_others:
            status.pop("paths", None)
            status.pop("pathCount", None)
        return status

    def direction(self, result: Result) -> Object:
        check, found = result
        if isinstance(check, FixedCheck):
            return super().direction(result)
        answer: Object = {"verdict": words.VERDICTS[found.allowed], "reason": _HIDDEN_REASONS[found.allowed]}
        decisive = found.decisive if found.allowed is not None else None
        if check.subject.namespace == self._namespace:
            looks = tuple(look for look in found.looks if self._owns(look.rule))
            own = decisive if decisive is not None and self._owns(decisive) else None
            tied = found.tied if all(map(self._owns, found.tied)) else ()
            shown = Direction(found.allowed, looks, own, found.isolating).with_tied(tied)
            if self._involves_others:  # these texts name Nodes and Egresses
                check = check._replace(remark="")
            else:
                shown = shown._replace(depends_on=found.depends_on)
            visible = super().direction(Result(check, shown))
            if own is not decisive:  # the reason would be that of the visible rules alone
                visible.pop("dropReason", None)
            explained = len(looks) == len(found.looks) or (found.allowed is not None and looks)
            answer = visible if explained else visible | answer
        if decisive is not None and not decisive.policy.namespace:
            answer |= self._cluster_decision(decisive, bool(found.allowed))
        if decisive is not None and decisive.layer7 and found.allowed and not self._owns(decisive):
            answer["reason"] += ", but only some HTTP or TLS requests pass"
        if check.subject.namespace == self._namespace and not self._involves_others:
            answer["reason"] += self._pass_remark(found)
        return answer

    def _pass_remark(self, found: Direction) -> str:
        """Name the cluster policy whose Pass rule keeps a team's Antrea NetworkPolicies from deciding."""
        for rule, fit in found.looks:
            if rule.action == "Pass" and fit == FITS and not rule.policy.namespace and rule != found.decisive:
                tier = self._tiers.get(rule.tier or 0, str(rule.tier))
                return (
                    f"; a Pass rule of {rule.policy.type}:{rule.policy.name} in tier {tier} "
                    "skips later Antrea NetworkPolicies, except in the baseline tier"
                )
        return ""

    def _owns(self, rule: Rule) -> bool:
        return rule.policy.namespace == self._namespace

    def _cluster_decision(self, rule: Rule, allowed: bool) -> Object:
        policy, tier = rule.policy, self._tiers.get(rule.tier or 0, str(rule.tier))
        return {
            "reason": f"{policy.type}:{policy.name} in tier {tier} {'allows' if allowed else 'denies'} it",
            "decisive": {"policy": {"type": policy.type, "name": policy.name}, "tier": tier},
        }
