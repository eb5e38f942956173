"""Format policies, rules and verdicts with the same names as audit logs and Traceflows."""

from __future__ import annotations

from apis.antrea.drops import DropReason
from apis.multicluster.identities import UNKNOWN_ID
from computation.querying import Source
from computation.reachability.explaining import Direction
from computation.reachability.peers import listed
from computation.reachability.rules import INGRESS, Rule

VERDICTS = {True: "Allowed", False: "Denied", None: "Unknown"}
CLUSTER_WIDE = frozenset({"AntreaClusterNetworkPolicy", "K8sClusterNetworkPolicy"})


def policy(source: Source) -> str:
    place = "" if source.type in CLUSTER_WIDE else f"{source.namespace}/"
    return f"{source.type}:{place}{source.name}"


def rule(asked: Rule) -> str:
    """Return the rule's name, or its position in the policy."""
    return asked.name or f"{'ingress' if asked.direction == INGRESS else 'egress'}[{asked.position}]"


def drop_reason(found: Direction) -> DropReason | None:
    if found.allowed is not False:
        return None
    if found.decisive is None:
        return DropReason.POLICY_ISOLATION
    # A layer 7 Allow rule rejects other protocols.
    drops = found.decisive.action == "Drop" or UNKNOWN_ID in found.decisive.identities
    return DropReason.POLICY_DROP if drops else DropReason.POLICY_REJECT


def reason(found: Direction, who: str) -> str:
    """Return a clause that gives the reason for the verdict. ``who`` names the endpoint."""
    names = {f"{rule(each)} of {policy(each.policy)}": 0 for each in found.tied if each != found.decisive}
    if not names:
        return _reason(found, who)
    tie = (
        f"{listed(names, ' and ')} {'have' if len(names) > 1 else 'has'} the same tier, priority and position"
    )
    if found.allowed is None:
        return f"it depends on which rule the Node applies: {tie}; give the policies different priorities"
    return f"{_reason(found, who)}, but {tie}"


def _reason(found: Direction, who: str) -> str:
    if found.allowed is None:
        return f"it depends on {found.depends_on}"
    if found.decisive is not None and found.decisive.layer7 and found.decisive.action == "Allow":
        named = f"the layer 7 rule {rule(found.decisive)} of {policy(found.decisive.policy)}"
        if not found.allowed:
            return f"{named} rejects it: only TCP can be the HTTP or TLS that it allows"
        return f"{named} has the last word: the connection opens, and carries only the HTTP or TLS it allows"
    if found.decisive is not None and UNKNOWN_ID in found.decisive.identities:
        named = f"the rule {rule(found.decisive)} of {policy(found.decisive.policy)}"
        return f"{named} drops it, because the source's label identity is unknown in this cluster"
    if found.decisive is not None:
        word = "allows" if found.allowed else "rejects" if found.decisive.action == "Reject" else "drops"
        return f"the rule {rule(found.decisive)} of {policy(found.decisive.policy)} {word} it"
    if found.isolating:
        policies = ", ".join(policy(each.policy) for each in found.isolating)
        return f"{who} is isolated by {policies}, and no rule allows it"
    if not found.looks:
        return f"no policy applies to {who} in this direction"
    return "no rule stops it"
