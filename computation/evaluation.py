"""Find the rule that decides the traffic from one Pod to another.

Egress is evaluated at the source and ingress at the destination, and traffic passes if both allow it. The
result is the verdict that denies, or the first rule's if both allow.

Each direction has three stages, and the first that gives a verdict decides (Antrea v2.7):

1. Antrea-native policies, by tier, priority and rule. A matching Pass rule skips the rest of this stage.
2. Kubernetes policies, which are additive: an isolated Pod accepts what any rule allows.
3. Antrea-native policies of the baseline tier.

Only each Pod's first address is considered. Ports are ignored, so a rule for some ports allows. The address
of a Pod that is in no group is unknown, and matches only "any address".
"""

from __future__ import annotations

from collections.abc import Generator
from typing import Final, NamedTuple

from apis.controlplane.v1beta2_pb2 import NetworkPolicy, NetworkPolicyPeer, NetworkPolicyRule
from computation.querying import DECODING, Membership, Source, in_block, numbered, peer_of, source_of
from computation.steps import Work

ISOLATION: Final = 2**31 - 1  # rule position for "isolated, and no rule matches" (Antrea v2.7)
BASELINE: Final = 253  # the priority of the tier that comes after the policies of Kubernetes


class Verdict(NamedTuple):
    """The deciding rule, identified by its position among the policy's rules of its direction (In, Out).

    The position `ISOLATION`, without an action, means that the policy isolates the Pod and no rule matches.
    ``tier`` is the priority of the policy's tier, or None for a Kubernetes policy.
    """

    policy: Source
    direction: str
    position: int
    name: str = ""
    action: str | None = None
    tier: int | None = None
    priority: float = 0

    @property
    def allows(self) -> bool:
        """Whether the traffic passes. A Pass verdict that no later rule overrides allows it."""
        return self.action in ("Allow", "Pass")

    @property
    def stage(self) -> int:
        return 2 if self.tier is None else 1 if self.tier < BASELINE else 3


def evaluate(source: Membership, destination: Membership) -> Generator[None, None, Verdict | None]:
    """Return the verdict on traffic between two Pods, or None if no policy restricts it."""
    egress = yield from _decide("Out", source, destination)
    ingress = yield from _decide("In", destination, source)
    verdicts = [verdict for verdict in (egress, ingress) if verdict is not None]
    for verdict in verdicts:
        if not verdict.allows:
            return verdict
    # A Pass rule is reported only if no other rule decides.
    deciding = [verdict for verdict in verdicts if verdict.action != "Pass"] or verdicts
    return min(deciding, key=_precedence, default=None)


def _decide(direction: str, pod: Membership, other: Membership) -> Generator[None, None, Verdict | None]:
    """Return the verdict of a Pod's policies on its traffic with another Pod."""
    first: dict[int, Verdict] = {}  # by stage
    work = Work()
    for body in pod.applied:
        policy = NetworkPolicy.FromString(body)
        for verdict in _verdicts(policy, direction, pod, other):
            known = first.get(verdict.stage)
            if known is None or _precedence(verdict) < _precedence(known):
                first[verdict.stage] = verdict
        if work.done(DECODING):
            yield
    passed = first.get(1)
    if passed is not None and passed.action != "Pass":
        return passed
    return first.get(2) or first.get(3) or passed


def _verdicts(policy: NetworkPolicy, direction: str, pod: Membership, other: Membership) -> list[Verdict]:
    """Return a verdict for the first matching rule and, for a Kubernetes policy, for its default deny."""
    rules = list(numbered(policy, direction))
    if not rules:
        return []
    source = source_of(policy)
    native = policy.HasField("tierPriority")
    tier, priority = (policy.tierPriority, policy.priority) if native else (None, 0)
    found = [] if native else [Verdict(source, direction, ISOLATION)]
    for position, rule in rules:
        if _applies(policy, rule, pod) and _fits(peer_of(rule), other):
            found.append(Verdict(source, direction, position, rule.name, rule.action, tier, priority))
            break
    return found


def _applies(policy: NetworkPolicy, rule: NetworkPolicyRule, pod: Membership) -> bool:
    """Return whether the rule applies to the Pod. A rule whose groups do not exist applies to no Pod."""
    return not pod.targets.isdisjoint(rule.appliedToGroups or policy.appliedToGroups)


def _fits(peer: NetworkPolicyPeer, pod: Membership) -> bool:
    """Return whether the Pod matches the rule's peer."""
    if not pod.groups.isdisjoint(peer.addressGroups):
        return True
    address = pod.address
    if address is None:
        return any(not block.cidr.prefixLength for block in peer.ipBlocks)
    return any(in_block(block, address) for block in peer.ipBlocks)


def _precedence(verdict: Verdict) -> tuple[int, int, float, int, str]:
    return verdict.stage, verdict.tier or 0, verdict.priority, verdict.position, verdict.policy.uid
