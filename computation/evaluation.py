"""Which rule decides about the traffic from one pod to another.

Each direction is decided for itself, egress at the source and ingress at the destination, and traffic passes
if both let it. Where one does not, its verdict is the answer; where both do, that of the first rule.

In each direction three stages are asked, and the first that has an opinion decides (Antrea v2.7):

1. Antrea's own policies, by their tiers, then their priorities, then their rules. Where the first that fits
   says Pass, the others of this stage are not asked.
2. Policies of Kubernetes, which add up: a pod that one of them isolates is reached by what any rule allows.
3. Antrea's own policies of the baseline tier.

The traffic is any that goes from the one pod's first address to the other's: ports do not count, and a rule
for some ports allows. Of a pod that counts in no group the address is not known: only "any address" fits it.
"""

from __future__ import annotations

from collections.abc import Generator
from typing import Final, NamedTuple

from apis.controlplane.v1beta2_pb2 import NetworkPolicy, NetworkPolicyPeer, NetworkPolicyRule
from computation.querying import DECODING, Source, Standing, in_block, numbered, peer_of, source_of
from computation.steps import Work

ISOLATION: Final = 2**31 - 1  # stands for "isolated, and no rule fits" (Antrea v2.7)
BASELINE: Final = 253  # the priority of the tier that comes after the policies of Kubernetes


class Verdict(NamedTuple):
    """The rule that decides, by its position among the policy's rules of its direction (In, Out).

    At the position `ISOLATION`, without an action, is no rule but the policy itself: it isolates the pod.
    ``tier`` is the priority of the policy's tier, and None for policies of Kubernetes.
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
        """What nobody decides passes, also after a Pass."""
        return self.action in ("Allow", "Pass")

    @property
    def stage(self) -> int:
        return 2 if self.tier is None else 1 if self.tier < BASELINE else 3


def evaluate(source: Standing, destination: Standing) -> Generator[None, None, Verdict | None]:
    """The verdict on traffic between two pods, in steps; None: no policy has a say, and it passes."""
    egress = yield from _decide("Out", source, destination)
    ingress = yield from _decide("In", destination, source)
    verdicts = [verdict for verdict in (egress, ingress) if verdict is not None]
    for verdict in verdicts:
        if not verdict.allows:
            return verdict
    # Who passes something on decides only where nobody else does.
    deciding = [verdict for verdict in verdicts if verdict.action != "Pass"] or verdicts
    return min(deciding, key=_precedence, default=None)


def _decide(direction: str, pod: Standing, other: Standing) -> Generator[None, None, Verdict | None]:
    """The verdict of the policies that apply to a pod, on traffic with another."""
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


def _verdicts(policy: NetworkPolicy, direction: str, pod: Standing, other: Standing) -> list[Verdict]:
    """That of the first rule that fits, and that a policy of Kubernetes isolates."""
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


def _applies(policy: NetworkPolicy, rule: NetworkPolicyRule, pod: Standing) -> bool:
    """A rule whose own groups do not exist names none, nor does its policy: it applies to nobody."""
    return not pod.targets.isdisjoint(rule.appliedToGroups or policy.appliedToGroups)


def _fits(peer: NetworkPolicyPeer, pod: Standing) -> bool:
    """Whether the pod is one of those at the other end of a rule."""
    if not pod.groups.isdisjoint(peer.addressGroups):
        return True
    address = pod.address
    if address is None:
        return any(not block.cidr.prefixLength for block in peer.ipBlocks)
    return any(in_block(block, address) for block in peer.ipBlocks)


def _precedence(verdict: Verdict) -> tuple[int, int, float, int, str]:
    return verdict.stage, verdict.tier or 0, verdict.priority, verdict.position, verdict.policy.uid
