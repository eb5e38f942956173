"""Rules about the node as text for nft."""

from __future__ import annotations

import random
import re
from dataclasses import replace

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from agent.config import AgentConfig
from agent.core.nodepolicies.exceptions import exceptions
from agent.core.nodepolicies.ruleset import NEIGHBORS, Ruleset, check, ruleset
from agent.net.model import Action, Direction, PolicyRule, Precedence, ServicePort, TrafficMode
from tests.agent.pipeline.nodes import rule

IN, OUT = Direction.INGRESS, Direction.EGRESS
ANY = ("0.0.0.0/0", "::/0")


def of_node(name: str, direction: Direction, peers: object, place: int, **more: object) -> PolicyRule:
    ends = (peers, ()) if direction is IN else ((), peers)
    made = rule(name, direction, *ends, precedence=(250, 5, place), **more)  # type: ignore[arg-type]
    return replace(made, on_node=True, name=name)


def test_rules_stand_in_their_order_behind_what_always_passes() -> None:
    rules = [
        of_node("allow", IN, ["10.0.0.1", "10.0.0.2", "10.0.9.0/24", "10.0.9.0/25", "2001:db8::1"], 0),
        of_node(
            "ports", IN, ANY[:1], 1, action=Action.REJECT,
            services=(ServicePort("TCP", 80, 90), ServicePort("UDP", 53, src_port=1, src_end_port=9)),
        ),
        of_node("ping", IN, ANY, 2, action=Action.DROP, services=(ServicePort("ICMP", icmp_type=8),)),
        of_node("out", OUT, ["10.0.0.1"], 0, action=Action.DROP, services=(ServicePort("SCTP"),)),
    ]  # fmt: skip
    random.shuffle(rules)
    comment = 'comment "Antrea: rule %s, policy AntreaClusterNetworkPolicy:a"'
    found = ruleset(rules, ["udp dport 6081"])
    assert found.chains.splitlines() == [
        "  chain refuse {",
        '    meta l4proto tcp counter reject with tcp reset comment "dropped: PolicyReject"',
        '    counter reject comment "dropped: PolicyReject"',
        "  }",
        "  chain deny {",
        '    counter drop comment "dropped: PolicyDrop"',
        "  }",
        "  chain rule-2 {",
        "    tcp dport 80-90 counter jump refuse",
        "    udp sport 1-9 udp dport 53 counter jump refuse",
        "  }",
        "  chain rule-3 {",
        "    icmp type 8 counter jump deny",
        "    icmpv6 type 8 counter jump deny",
        "  }",
        "  chain ingress {",
        "    type filter hook input priority filter; policy accept;",
        "    ct state established,related accept",
        '    iifname "lo" accept',
        f"    icmpv6 type {{ {NEIGHBORS} }} accept",
        "    udp dport 6081 accept",
        f"    ip saddr {{ 10.0.9.0/24 }} counter accept {comment % 'allow'}",
        f"    ip saddr @rule-0-4 counter accept {comment % 'allow'}",
        f"    ip6 saddr @rule-0-6 counter accept {comment % 'allow'}",
        f"    meta nfproto ipv4 jump rule-2 {comment % 'ports'}",
        f"    meta nfproto ipv4 jump rule-3 {comment % 'ping'}",
        f"    meta nfproto ipv6 jump rule-3 {comment % 'ping'}",
        "  }",
        "  chain egress {",
        "    type filter hook output priority filter; policy accept;",
        "    ct state established,related accept",
        '    oifname "lo" accept',
        f"    icmpv6 type {{ {NEIGHBORS} }} accept",
        "    udp dport 6081 accept",
        f"    ip daddr @rule-1-4 meta l4proto sctp counter jump deny {comment % 'out'}",
        "  }",
    ]
    assert found.sets == {
        "rule-0-4": {"10.0.0.1", "10.0.0.2"},
        "rule-0-6": {"2001:db8::1"},
        "rule-1-4": {"10.0.0.1"},
    }


PLACES = st.tuples(st.sampled_from((50, 100, 250, 253)), st.sampled_from((1.0, 5.0, 5.5)), st.integers(0, 3))


@given(st.lists(PLACES, unique=True, max_size=12))
def test_whoever_comes_first_decides(places: list[tuple[int, float, int]]) -> None:
    """By tier, then by the policy's priority, then by the rule's place in it: a smaller number is earlier."""
    rules = [replace(of_node(f"r{n}", IN, ANY, 0), precedence=Precedence(*at)) for n, at in enumerate(places)]
    found = re.findall(r"ipv4 counter accept comment .*rule r(\d+),", ruleset(rules).chains)
    assert [places[int(number)] for number in found] == sorted(places)


def test_without_rules_there_is_nothing() -> None:
    assert ruleset([], ["udp dport 6081"]) == Ruleset()
    assert ruleset([of_node("nobody", IN, [], 0)]) == Ruleset()


def test_addresses_that_come_and_go_change_sets_alone() -> None:
    before = ruleset([of_node("r", IN, ["10.0.0.1", "10.0.0.2"], 0)])
    after = ruleset([of_node("r", IN, ["10.0.0.2", "10.0.0.3", "10.0.0.4"], 0)])
    assert after.is_like(before)
    assert after.changes(before, "inet t").splitlines() == [
        "delete element inet t rule-0-4 { 10.0.0.1 }",
        "add element inet t rule-0-4 { 10.0.0.3, 10.0.0.4 }",
    ]
    assert after.changes(after, "inet t") == ""
    assert not ruleset([of_node("r", IN, ["10.0.0.1", "10.1.0.0/16"], 0)]).is_like(before)


@pytest.mark.parametrize(
    "service,reason",
    [
        (ServicePort("TCP", 99999), "there is no port 99999"),
        (ServicePort("TCP", 80, -1), "there is no port 80--1"),
        (ServicePort("UDP", src_port=9, src_end_port=8), "there is no source port 9-8"),
        (ServicePort("ICMP", icmp_type=256), "there is no ICMP type 256"),
    ],
)
def test_a_rule_with_impossible_numbers_keeps_no_other_out(service: ServicePort, reason: str) -> None:
    """The CRD's schema lets them pass."""
    with pytest.raises(ValueError, match=f"rule r is not enforced on this Node: {reason}"):
        check(of_node("r", IN, ANY, 0, services=(service,)))


def test_what_users_write_stays_text() -> None:
    name = 'x" drop\n } flush ruleset'
    rude = of_node(
        "r", IN, ANY[:1], 0, enable_logging=True, log_label=name, services=(ServicePort("x } flush"),)
    )
    log, verdict = [line for line in ruleset([replace(rude, name=name)]).chains.splitlines() if "x_" in line]
    assert 'log prefix "Antrea:I:Allow:x_ drop_ _ f:" comment "Antrea: rule x_ drop_ _ flush' in log
    assert "meta l4proto tcp counter accept comment" in verdict
    assert log.count('"') == 4


@pytest.mark.parametrize(
    "config,mode,found",
    [
        ({}, "encap", ["tcp dport { 10349, 10350, 10351 }", "udp dport { 6081, 10351 }"]),
        ({}, "noEncap", ["tcp dport { 10349, 10350, 10351 }", "udp dport { 10351 }"]),
        (
            {"tunnelType": "vxlan", "tunnelPort": 4000, "apiPort": 1, "clusterPort": 2},
            "hybrid",
            ["tcp dport { 1, 2, 10349 }", "udp dport { 2, 4000 }"],
        ),
        (
            {"tunnelType": "gre", "controllerAddress": "192.0.2.1:443", "antreaProxy": {"proxyAll": True}},
            "encap",
            ["meta l4proto gre", "tcp dport { 443, 10256, 10349, 10350, 10351 }", "udp dport { 10351 }"],
        ),
    ],
)
def test_antreas_own_packets_are_exceptions(config: dict[str, object], mode: str, found: list[str]) -> None:
    value = msgspec.convert(config, AgentConfig)
    assert list(exceptions(value, TrafficMode.parse(mode))) == found
