"""Explain one connection: each direction's verdict, the rules evaluated, and the deciding rule."""

from __future__ import annotations

from collections.abc import Generator
from typing import Final, NamedTuple

from apis.controlplane.v1beta2_pb2 import AddressGroup as AddressGroupMessage
from apis.controlplane.v1beta2_pb2 import GroupMember
from computation.pods import Endpoint
from computation.querying import DECODING, Membership, Policies, membership_of
from computation.reachability import dimensions
from computation.reachability.ends import Address, End, NamedPort, Traffic, numbered
from computation.reachability.evaluating import Decision, allowed, decisions
from computation.reachability.matching import Peers
from computation.reachability.peermaps import PeerMap
from computation.reachability.rules import EGRESS, INGRESS, Rule, Rules, read
from computation.reachability.sets import Budget, Dimension, TooComplex
from computation.steps import Work, run

FITS: Final = "Fits"
MAY_FIT: Final = "MayFit"
OTHER_PEER: Final = "OtherPeer"  # the rule's peers do not match
OTHER_TRAFFIC: Final = "OtherTraffic"  # the rule's ports or protocols do not match
MAX_STEPS: Final = 30_000  # of set operations for one direction, besides a few for each rule
_TOO_OPEN: Final = "too many things that the question leaves open: name a port, and an address or domain name"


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

    @property
    def tied(self) -> tuple[Rule, ...]:
        """The matching rules of equal priority, if it matters which of them a Node applies."""
        return self.depends_on.rules if isinstance(self.depends_on, _Tie) else ()

    def with_tied(self, rules: tuple[Rule, ...]) -> Direction:
        tie = _Tie("which of several rules with equal priority the Node applies")
        tie.rules = rules
        return self._replace(depends_on=tie) if rules or self.tied else self


class _Tie(str):
    """A value of `Direction.depends_on` that keeps the tied rules."""

    rules: tuple[Rule, ...]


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
        (yield from evaluate(outward, traffic, source.end, destination.end)),
        (yield from evaluate(inward, traffic, destination.end, source.end)),
    )


def direction(rules: Rules, traffic: Traffic, subject: End, other: End) -> Direction:
    """Explain the verdict of the subject's rules on its connection with one peer."""
    return run(evaluate(rules, traffic, subject, other))


def evaluate(rules: Rules, traffic: Traffic, subject: End, other: End) -> Generator[None, None, Direction]:
    """Do the work of `direction`, yielding periodically."""
    peers = Peers((other,), next((stage[0].direction for stage in rules if stage), INGRESS))
    question = (peers.everything or PeerMap.of(1)).where(traffic.connections)
    looks: list[EvaluatedRule] = []

    def match(rule: Rule, subject: End) -> PeerMap:
        found, answer = question & peers.match(rule._replace(ports=()), subject), OTHER_PEER
        if found:
            # Leaving out the other ports keeps the sets small.
            ports = tuple(
                p for p in rule.ports if isinstance(p.port, str) or numbered(p, traffic) is not False
            )
            found &= peers.match(rule._replace(ports=ports or rule.ports[:1]), subject)
            answer = FITS if found == question else MAY_FIT if found else OTHER_TRAFFIC
        if answer != OTHER_PEER or not rule.identities:  # the rule for local peers reports the mismatch
            looks.append(EvaluatedRule(rule, answer))
        return found

    pending = decisions(rules, subject, match, question, requests=False)
    budget, work = Budget(MAX_STEPS + 50 * sum(map(len, rules))), Work()
    verdicts: set[bool] = set()
    decided: list[Decision] = []
    decisive = None
    try:
        while decision := budget.run(lambda: next(pending, None)):
            if decision.connections:
                decided.append(decision)
            if decision.connections and decision.admits is not None:
                decisive, taken = decision.rule, decision.connections[0]
                verdicts |= {bool(taken & decision.admits), taken <= decision.admits}
            if work.done(DECODING):
                yield
        if len(verdicts) > 1 and (tied := (yield from _tied(decided, budget))):
            return Direction(None, tuple(looks), None, ()).with_tied(tied)
    except TooComplex:
        return Direction(None, tuple(looks), None, (), _TOO_OPEN)
    verdict = verdicts.pop() if len(verdicts) == 1 else None
    return Direction(verdict, tuple(looks), decisive, () if verdict or decisive else isolating_rules(rules))


def _tied(decided: list[Decision], budget: Budget) -> Generator[None, None, tuple[Rule, ...]]:
    """Return the rules of the ties that the verdict depends on, yielding periodically."""
    contested: dict[Rule, Dimension] = {}
    work = Work()
    for rule, connections, _ in decided:
        if rule and (tie := dimensions.tie_of(rule)) in dimensions.ties(connections[0]):
            contested[rule] = tie
        if work.done(DECODING):
            yield
    deciding = dimensions.ties(budget.run(lambda: allowed(decided))[0]) if contested else set()
    return tuple(rule for rule, tie in contested.items() if tie in deciding)


def isolating_rules(rules: Rules) -> tuple[Rule, ...]:
    """Return one rule of each Kubernetes policy."""
    return tuple({rule.policy: rule for rule in rules.kubernetes}.values())
