"""Explain one connection: each direction's verdict, the rules evaluated, and the deciding rule."""

from __future__ import annotations

from collections.abc import Generator
from typing import Final, NamedTuple

from apis.controlplane.v1beta2_pb2 import AddressGroup as AddressGroupMessage
from apis.controlplane.v1beta2_pb2 import GroupMember
from computation.pods import Endpoint
from computation.querying import DECODING, Membership, Policies, membership_of
from computation.reachability.deciding import decide
from computation.reachability.ends import Address, End, Ends, Match, NamedPort, Traffic
from computation.reachability.rules import EGRESS, INGRESS, Rule, Rules, read
from computation.steps import Work

FITS: Final = "Fits"
MAY_FIT: Final = "MayFit"
OTHER_PEER: Final = "OtherPeer"  # the rule's peers do not match
OTHER_TRAFFIC: Final = "OtherTraffic"  # the rule's ports or protocols do not match


class EvaluatedRule(NamedTuple):
    """An evaluated rule and whether it matched."""

    rule: Rule
    answer: str


class Direction(NamedTuple):
    """Explains a connection's egress or ingress verdict. ``allowed`` is None if the verdict is unknown.

    If no rule is ``decisive``, ``isolating`` has one rule of each Kubernetes policy that isolates the Pod.
    """

    allowed: bool | None
    looks: tuple[EvaluatedRule, ...]
    decisive: Rule | None
    isolating: tuple[Rule, ...]
    depends_on: str = "something that is not known: see the rules that may fit"  # where ``allowed`` is None


class Side(NamedTuple):
    """An endpoint with the policies that apply to it."""

    end: End
    policies: Policies


OUTSIDE: Final[Policies] = {}


def side(endpoint: Endpoint) -> Generator[None, None, Side]:
    """Query the graph for an endpoint's groups and policies, yielding periodically."""
    found = yield from membership_of(endpoint)
    return Side(end_of(endpoint, found), found.applied)


def end_of(endpoint: Endpoint, found: Membership) -> End:
    if endpoint.address is None:
        return End(inside=True)
    member: GroupMember = AddressGroupMessage.FromString(endpoint.address).groupMembers[0]
    return End(
        frozenset(found.targets),
        frozenset(found.groups),
        tuple(map(Address.of, member.ips)),
        tuple(NamedPort(port.name, port.protocol, port.port) for port in member.ports if port.name),
        inside=True,
    )


def rules_of(side: Side, direction: str, staged: bool = False) -> Generator[None, None, Rules]:
    """Decode the endpoint's rules for one direction, yielding periodically."""
    found: list[Rule] = []
    work = Work()
    for body in side.policies:
        found += read(body, staged)
        if work.done(DECODING):
            yield
    return Rules.of(found, direction, side.end.targets)


def explain(
    source: Side, destination: Side, traffic: Traffic, staged: bool = False
) -> Generator[None, None, tuple[Direction, Direction]]:
    """Explain egress at the source and ingress at the destination, yielding periodically.

    With ``staged``, treat staged policies as enforced.
    """
    outward = yield from rules_of(source, EGRESS, staged)
    inward = yield from rules_of(destination, INGRESS, staged)
    return (
        direction(outward, traffic, source.end, destination.end),
        direction(inward, traffic, destination.end, source.end),
    )


def direction(rules: Rules, traffic: Traffic, subject: End, other: End) -> Direction:
    """Explain the verdict of the subject's rules on its connection with one peer."""
    looks: list[EvaluatedRule] = []

    def asked(rule: Rule, peers: Match, whole: Match) -> None:
        if rule.identities and not peers.possible:  # the rule for local peers reports the mismatch
            return
        answer = FITS if whole.sure else MAY_FIT if whole.possible else OTHER_TRAFFIC
        looks.append(EvaluatedRule(rule, answer if peers.possible else OTHER_PEER))

    outcome = decide(rules, traffic, subject, Ends((other,)), 1, asked)
    allowed = None if outcome.passes and outcome.stops else bool(outcome.passes)
    # Evaluation stops at the deciding rule, so that rule is the last.
    last = looks[-1] if looks else None
    # A Pass rule in the last stage allows the connection, because no stage follows.
    decides = last is not None and (last.rule.action != "Pass" or last.rule in rules.baseline)
    if last is not None and last.answer == FITS and decides:
        return Direction(allowed, tuple(looks), last.rule, ())
    return Direction(allowed, tuple(looks), None, () if allowed else isolating_rules(rules))


def isolating_rules(rules: Rules) -> tuple[Rule, ...]:
    """Return one rule of each Kubernetes policy."""
    return tuple({rule.policy: rule for rule in rules.kubernetes}.values())
