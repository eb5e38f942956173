"""Which claims of a peer are accepted, and the topology on disk."""

from __future__ import annotations

from ipaddress import IPv4Address, IPv4Network
from pathlib import Path

import pytest

from agent.features.multicluster import guard, saved
from agent.features.multicluster.claims import resolve_claims
from agent.features.multicluster.model import LocalGateway, Peer, RemoteGateway, Topology

NODE = IPv4Address("192.0.2.1")
LOCAL = (NODE, IPv4Network("10.10.0.0/24"), IPv4Network("10.96.0.0/16"))


def peer(name: str, created: str, gateway: str, *ranges: str, key: str = "") -> Peer:
    remote = RemoteGateway(IPv4Address(gateway), IPv4Address(gateway), key)
    return Peer(name, True, tuple(map(IPv4Network, ranges)), (remote,), created=created)


OLD = peer("old", "2025", "198.51.100.1", "10.11.0.0/16", key="old key")


@pytest.mark.parametrize(
    ("claimed", "owner"),
    [
        ("10.10.0.0/16", "this cluster"),
        ("10.96.255.255/32", "this cluster"),
        ("192.0.2.0/24", "this cluster"),
        ("10.11.0.0/32", "cluster old"),
        ("198.51.100.0/24", "cluster old"),
        ("0.0.0.0/0", "a reserved range"),
    ],
)
def test_an_overlapping_range_is_not_routed(claimed: str, owner: str) -> None:
    new = ("new", "2026", "203.0.113.1", "10.12.0.0/16")
    peers, [problem] = resolve_claims([peer(*new, claimed), OLD], LOCAL)
    assert peers == (OLD, peer(*new))
    assert claimed in problem
    assert problem.endswith(owner)


@pytest.mark.parametrize(
    ("address", "key"), [(str(NODE), ""), ("10.10.0.7", ""), ("198.51.100.1", ""), ("203.0.113.1", "old key")]
)
def test_a_gateway_cannot_take_an_address_or_key_that_is_in_use(address: str, key: str) -> None:
    (old, new), [problem] = resolve_claims([peer("new", "2026", address, key=key), OLD], LOCAL)
    assert (old, new.gateways) == (OLD, ())
    assert address in problem


def test_a_guard_covers_no_range_that_is_in_use() -> None:
    free = IPv4Network("10.12.0.0/16")
    lost = Peer("lost", True, (), (), created="2024", guarded=(LOCAL[2], *OLD.ranges, free))
    (lost, old), problems = resolve_claims([lost, OLD], LOCAL)
    assert (lost.guarded, old, problems) == ((free,), OLD, set())


@pytest.mark.parametrize("encrypted", [False, True])
def test_the_host_is_kept_from_a_connected_peer_only_with_encryption(encrypted: bool) -> None:
    topology = Topology("a", (LocalGateway("a", NODE, NODE),), (OLD,))
    assert ("10.11.0.0/16" in guard.chains(topology, encrypted, "antrea-gw0", [443])) == encrypted


def test_the_saved_topology_is_read_whole_or_not_at_all(tmp_path: Path) -> None:
    path, topology = tmp_path / saved.FILE, Topology("a", (LocalGateway("a", NODE, NODE, LOCAL[2]),), (OLD,))
    saved.save(path, topology)
    assert saved.load(path) == topology
    whole = path.read_bytes()
    for damaged in (b"", b"[]", b"\xff", whole[:-9], whole.replace(b'"192.0.2.1"', b"null")):
        path.write_bytes(damaged)
        assert saved.load(path) is None
    saved.save(path, Topology("a"))
    assert not path.exists()
