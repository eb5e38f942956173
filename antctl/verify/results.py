"""The result of an expectation, with one connection that breaks it and the rules that decide."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Final, NamedTuple

import msgspec

from antctl.repository.kinds import PODS
from antctl.repository.state import State
from antctl.verify.expectations import Expectation
from antctl.verify.selecting import UNNAMED, Catalog, address_of
from computation.reachability import describing, dimensions, words
from computation.reachability.dimensions import DESTINATION, SOURCE
from computation.reachability.explaining import Direction
from computation.reachability.members import OTHER_ADDRESSES, Member, in_words
from computation.reachability.rules import Net
from computation.reachability.sets import ALL, ConnectionSet, Dimension
from computation.reachability.snapshot import declared_ports

PASSED, FAILED, UNKNOWN = STATUSES = "Passed", "Failed", "Unknown"
_DOCUMENTATION: Final = (Net(4, 0xC0000201, 0xC0000201),)  # 192.0.2.1, the preferred example of an address
_USUAL: Final = (
    (dimensions.FROM_CLIENT_PORTS, dimensions.SOURCE_PORT),
    *((dimensions.unset(each), each) for each in (dimensions.SERVICE, dimensions.DOMAIN_NAME)),
)


class RuleReference(msgspec.Struct, omit_defaults=True):
    """A deciding rule or, without ``rule``, an isolating policy. Only manifests have a file and line."""

    policy: str
    rule: str = ""
    file: str = ""
    line: int = 0


class Reason(msgspec.Struct):
    direction: str
    text: str
    rules: list[RuleReference]


class Connection(msgspec.Struct, rename="camel"):
    source: str
    destination: str
    traffic: str
    ip_family: str
    condition: str
    reasons: list[Reason]


class Result(NamedTuple):
    expectation: Expectation
    status: str
    connection: Connection | None = None
    remedy: str = ""  # for an unknown result


def describe(catalog: Catalog, source: Member, destination: Member, broken: ConnectionSet) -> Connection:
    """Return one of the connections, which are either all allowed or all denied."""
    model = catalog.model
    pod = catalog.state.objects[PODS, *destination[1:3]] if destination.is_known_pod else None
    usual_port = 443 if broken <= catalog.external_services else 80
    for protocol, port in (*(declared_ports(pod) if pod else ()), ("TCP", usual_port), ("TCP", None)):
        broken = broken & dimensions.traffic(protocol, port) or broken
    narrowed, egress, ingress = model.witness(model.class_of[source], model.class_of[destination], broken)
    outside = SOURCE if source == OTHER_ADDRESSES else DESTINATION if destination == OTHER_ADDRESSES else ""
    for usual, dimension in _USUAL:
        narrowed = _without_condition(narrowed, usual, {dimension}.__contains__)
    located = outside if narrowed & UNNAMED else ""
    for role, member in ((SOURCE, source), (DESTINATION, destination)):
        if role == located:
            narrowed = narrowed & dimensions.in_networks(role, _DOCUMENTATION) or narrowed
        else:
            narrowed = _without_condition(narrowed, catalog.address_range(member, role), address_of(role))
    # An unknown address keeps its whole range, which is the condition.
    example = describing.example(narrowed).for_some(address_of(*{SOURCE, DESTINATION} - {located})) & narrowed
    from_any_port = example.for_some(lambda each: each == dimensions.SOURCE_PORT)
    part = describing.parts(from_any_port if from_any_port <= narrowed else example, outside)[0]
    names = [
        part.outside[0].removesuffix("/32").removesuffix("/128") if each == OTHER_ADDRESSES else str(each)
        for each in (source, destination)
    ]
    directions = [("egress", egress, source), ("ingress", ingress, destination)]
    exempt = source in catalog.node_of(destination)
    if exempt:
        del directions[1]
    denying = [each for each in directions if not each[1].allowed]
    reasons = [
        Reason(
            section,
            words.reason(found, in_words(member, one=True)),
            list(_references(catalog.state, section, found)),
        )
        for section, found, member in denying or directions
        if member != OTHER_ADDRESSES
    ]
    if exempt and not denying:
        reasons.append(Reason("ingress", "a Node always reaches its own Pods", []))
    traffic = describing.traffic_text(part.traffic)
    return Connection(names[0], names[1], traffic, f"IPv{part.versions[0]}", part.condition, reasons)


def _without_condition(
    found: ConnectionSet, usual: ConnectionSet, on: Callable[[Dimension], bool]
) -> ConnectionSet:
    """Drop the condition on some dimensions if all ``usual`` connections meet it."""
    return (found | (ALL - usual)).for_all(on) & found.for_some(on) or found


def _references(state: State, section: str, found: Direction) -> Iterator[RuleReference]:
    for rule in [found.decisive] if found.decisive else found.isolating:
        key = state.policy_key(rule.policy)
        name, path = (words.rule(rule), ("spec", section, rule.position)) if found.decisive else ("", ())
        location = state.location(key, path) if key else None
        yield RuleReference(words.policy(rule.policy), name, *location or ("", 0))
