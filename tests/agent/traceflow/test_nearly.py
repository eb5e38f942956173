"""Which rules nearly allow a packet. What they are said to allow, they do allow."""

from __future__ import annotations

import dataclasses
import ipaddress

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from agent.features.traceflow.near_matches import Refused, nearly
from agent.net.model import Direction, PolicyRule, ServicePort
from tests.agent.pipeline.nodes import rule

POD, PEER = ipaddress.ip_address("10.0.0.1"), ipaddress.ip_address("10.0.1.7")
TCP80 = Refused(Direction.EGRESS, POD, PEER, "TCP", 80)
UDP = ServicePort("UDP")
PING = Refused(Direction.EGRESS, POD, PEER, "ICMP", 0)


def allow(peers: object, *services: ServicePort) -> PolicyRule:
    return rule("r", Direction.EGRESS, [str(POD)], peers, services, isolated=[str(POD)])


@pytest.mark.parametrize(
    ("refused", "far", "services", "told"),
    [
        (TCP80, ["10.0.1.7"], [ServicePort("TCP", 443)], "allows 10.0.1.7 only TCP 443"),
        (TCP80, ["10.0.1.0/24"], [ServicePort("TCP", 8, 9), UDP], "allows 10.0.1.7 only TCP 8-9, UDP"),
        (PING, ["10.0.1.7"], [ServicePort("TCP", 80)], "allows 10.0.1.7 only TCP 80"),
        (TCP80, ["10.0.2.0/24"], [ServicePort("TCP", 79, 80)], "allows TCP 80 for others, not for 10.0.1.7"),
        (PING, ["10.0.2.0/24"], [], "allows ICMP for others, not for 10.0.1.7"),
        (TCP80, [], [], "allows TCP 80 for no current peer, not for 10.0.1.7"),
        (TCP80, ["10.0.2.0/24"], [ServicePort("TCP", 443)], None),
    ],
)  # fmt: skip
def test_one_rule(refused: Refused, far: list[str], services: list[ServicePort], told: str | None) -> None:
    found = [text for _, text in nearly(refused, [allow(far, *services)])]
    assert found == ([told] if told else [])


def test_other_pods_and_directions_do_not_count() -> None:
    fits = allow(["10.0.1.7"], ServicePort("TCP", 443))
    other = dataclasses.replace(fits, isolated=frozenset({PEER}))
    assert nearly(TCP80, [other, dataclasses.replace(fits, direction=Direction.INGRESS)]) == []
    assert len(nearly(TCP80, [other, fits])) == 1


def allowed(refused: Refused, one: PolicyRule) -> bool:
    """By one rule, as Open vSwitch reads it: all combinations of the clauses, written out."""
    numbers = {
        (service.protocol, port)
        for service in one.services
        for port in range(service.port or 0, (service.end_port or service.port or 0) + 1)
    }
    hosts = {
        host
        for far in one.destinations
        for host in (far if isinstance(far, ipaddress.IPv4Network) else [far])
    }
    return refused.peer in hosts and (not one.services or (refused.protocol, refused.port) in numbers)


SERVICES = st.builds(
    lambda protocol, port, more: ServicePort(protocol, port, port + more if more else None),
    st.sampled_from(["TCP", "UDP"]), st.integers(78, 82), st.integers(0, 3),
)  # fmt: skip
PEERS = st.lists(st.sampled_from(["10.0.1.7", "10.0.1.0/29", "10.0.2.1", "10.0.1.8/29"]), max_size=2)


@given(
    st.lists(st.builds(lambda far, services: allow(far, *services), PEERS, st.lists(SERVICES, max_size=2)))
)
def test_a_rule_that_is_told_allows_what_it_says(rules: list[PolicyRule]) -> None:
    if any(allowed(TCP80, one) for one in rules):
        return  # then the packet is not dropped
    for one, text in nearly(TCP80, rules):
        if " only " in text:
            service = one.services[0]
            changed = msgspec.structs.replace(TCP80, protocol=str(service.protocol), port=service.port or 0)
            assert allowed(changed, one)
        elif far := next(iter(one.destinations), None):
            peer = far[0] if isinstance(far, ipaddress.IPv4Network) else far
            assert allowed(msgspec.structs.replace(TCP80, peer=peer), one)  # type: ignore[arg-type]
        else:
            assert "no current peer" in text
