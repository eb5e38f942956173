"""One connection: whether it passes in each direction, which rules were asked, and which one decided."""

from __future__ import annotations

from collections.abc import Generator, Iterable
from typing import Final, NamedTuple

from apis.controlplane.v1beta2_pb2 import AddressGroup as AddressGroupMessage
from apis.controlplane.v1beta2_pb2 import GroupMember
from computation.pods import Endpoint
from computation.querying import DECODING, Policies, Standing, standing
from computation.reachability.deciding import decide
from computation.reachability.ends import Address, End, Ends, Match, NamedPort, Traffic
from computation.reachability.rules import EGRESS, INGRESS, Rule, Rules, read
from computation.steps import Work

FITS: Final = "Fits"
MAY_FIT: Final = "MayFit"
OTHER_PEER: Final = "OtherPeer"  # the rule is about others
OTHER_TRAFFIC: Final = "OtherTraffic"  # it is about other ports or protocols


class Look(NamedTuple):
    """A rule that was asked, and its answer."""

    rule: Rule
    answer: str


class Direction(NamedTuple):
    """``allowed`` is None where it is not known. ``decisive`` is the rule that decides. Where there is none,
    no rule fits, and ``isolating`` has a rule of each policy of Kubernetes that then stops the connection."""

    allowed: bool | None
    looks: tuple[Look, ...]
    decisive: Rule | None
    isolating: tuple[Rule, ...]
    depends_on: str = "something that is not known: see the rules that may fit"  # where ``allowed`` is None


class Side(NamedTuple):
    """An end with what applies to it."""

    end: End
    policies: Policies


OUTSIDE: Final[Policies] = {}


def side(endpoint: Endpoint) -> Generator[None, None, Side]:
    """An endpoint of the graph; a question to it (see computation.querying)."""
    found = yield from standing(endpoint)
    return Side(end_of(endpoint, found), found.applied)


def end_of(endpoint: Endpoint, found: Standing) -> End:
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
    """In steps."""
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
    """What the source's policies say about it, and what the destination's; in steps. ``staged``: as if staged
    policies were enforced."""
    outward = yield from rules_of(source, EGRESS, staged)
    inward = yield from rules_of(destination, INGRESS, staged)
    return (
        direction(outward, traffic, source.end, destination.end),
        direction(inward, traffic, destination.end, source.end),
    )


def direction(rules: Rules, traffic: Traffic, subject: End, other: End) -> Direction:
    """What the rules that apply to the subject say about its connection with another."""
    looks: list[Look] = []

    def asked(rule: Rule, peers: Match, whole: Match) -> None:
        answer = FITS if whole.sure else MAY_FIT if whole.possible else OTHER_TRAFFIC
        looks.append(Look(rule, answer if peers.possible else OTHER_PEER))

    outcome = decide(rules, traffic, subject, Ends((other,)), 1, asked)
    allowed = None if outcome.passes and outcome.stops else bool(outcome.passes)
    # Asking ends with the rule that decides, so it is the last.
    last = looks[-1] if looks else None
    # Behind the last stage nobody is left to decide: a rule that passes on there lets through.
    decides = last is not None and (last.rule.action != "Pass" or last.rule in rules.baseline)
    if last is not None and last.answer == FITS and decides:
        return Direction(allowed, tuple(looks), last.rule, ())
    return Direction(allowed, tuple(looks), None, () if allowed else _policies(rules.kubernetes))


def _policies(rules: Iterable[Rule]) -> tuple[Rule, ...]:
    """One rule of each policy."""
    return tuple({rule.policy: rule for rule in rules}.values())
