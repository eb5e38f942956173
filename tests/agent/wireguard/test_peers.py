"""Which node gets what, and which cannot be reached."""

from __future__ import annotations

import ipaddress

from msgspec.structs import replace

from agent.core.nodes.objects import NodeFacts
from agent.features.encryption.wireguard.peers import peers_of
from agent.net.model import IPNetwork

A, B, C = (f"{letter * 42}A=" for letter in "abc")


def node(number: int, key: str) -> NodeFacts:
    address = ipaddress.ip_address(f"192.0.2.{number}")
    return NodeFacts(f"n{number}", (address,), (address,), (), wireguard_key=key)


def inside(*texts: str) -> frozenset[IPNetwork]:
    return frozenset(map(ipaddress.ip_network, texts))


def test_a_node_gets_what_is_for_its_addresses_and_for_its_egress_ips() -> None:
    owners = {ipaddress.ip_address("192.0.2.100"): "n2", ipaddress.ip_address("192.0.2.101"): "n1"}
    peers, problems = peers_of("n1", [node(1, A), node(2, B), node(3, C)], owners)
    assert {key: peer.inside for key, peer in peers.items()} == {
        B: inside("192.0.2.2/32", "192.0.2.100/32"),
        C: inside("192.0.2.3/32"),
    }
    assert str(peers[B].endpoint) == "192.0.2.2"
    assert problems == {}


def test_a_node_without_a_key_of_its_own_gets_nothing() -> None:
    peers, problems = peers_of("n1", [node(1, A), node(2, ""), node(4, C), node(3, C)], {})
    assert list(peers) == [C]
    assert peers[C].inside == inside("192.0.2.3/32")
    assert "no key" in problems["n2"]
    assert "same key as Node n3" in problems["n4"]


def test_an_address_of_both_families_is_for_one_peer() -> None:
    both = replace(
        node(2, B), transport_ips=(ipaddress.ip_address("192.0.2.2"), ipaddress.ip_address("2001:db8::2"))
    )
    assert peers_of("n1", [both], {})[0][B].inside == inside("192.0.2.2/32", "2001:db8::2/128")


def test_an_annotation_that_is_no_key_concerns_its_node_alone() -> None:
    peers, problems = peers_of("n1", [node(2, "nonsense"), node(3, C)], {})
    assert list(peers) == [C]
    assert "is no key" in problems["n2"]
