"""Egresses with several addresses, destinations and strict enforcement, as agents see them."""

import functools
import operator
from collections import Counter
from ipaddress import ip_address, ip_network

import pytest
from hypothesis import given
from hypothesis import strategies as st

from agent.datapath.pipeline import registers as r
from agent.features.egress.mark_flows import port_shares
from agent.features.egress.marks import AddressNumbers
from agent.features.egress.placement import Claim, Topology, choose_standbys, place
from agent.features.egress.ring import Ring
from apis.antrea.egresses import MAX_ADDRESSES
from apis.labels import ZONE_LABEL
from tests.agent.egress.world import NAMES, World

A, B = "192.0.2.100", "192.0.2.101"
LISTS = {"egressIPs": [A, B], "externalIPPools": ["a", "b"]}
PODS = {"node1": "pod1", "node2": "pod2", "node3": "pod3"}


@pytest.fixture
async def world():
    """Each Node has its own zone. The first two have a pool."""
    made = World(excepted=[ip_network("169.254.0.0/16")])
    await made.begin()
    for number, (name, zone) in enumerate(zip(NAMES, "abc", strict=True), 1):
        await made.node(name, number, {ZONE_LABEL: zone})
    for zone in "ab":
        await made.pool(zone, nodeSelector={"matchLabels": {ZONE_LABEL: zone}})
    return made


def preferred(world, node):
    [route] = world.hosts[node].declared[1]
    return [str(choice.ip) for choice in route.choices if choice.preferred]


def number_of(ip):
    return AddressNumbers(None).get_or_zero(f"e/{ip}")


def assignments(world):
    return [tuple(each.values()) for each in world.objects["e"]["status"].get("assignments") or ()]


def used(world, destination):
    found = world.controllers["node3"].used_by(ip_address("10.0.0.1"), 0, ip_address(destination))
    return found and (found.name, found.ip)


async def test_pods_prefer_their_zone_and_the_status_follows_each_address(world):
    await world.egress("e", LISTS, **PODS)
    await world.settle()
    assert [preferred(world, node) for node in NAMES] == [[A], [B], [A, B]]
    assert assignments(world) == [(A, "node1"), (B, "node2")]
    assert world.status("e") == f"{A} node1 Assigned"

    await world.lose("node1")
    await world.settle()
    assert preferred(world, "node3") == [B]
    assert assignments(world) == [(A, "no Node available"), (B, "node2")]
    assert world.status("e") == f"{B} node2 PartiallyAssigned"

    await world.egress("e", {"egressIP": B, "externalIPPool": "b"})
    await world.settle()
    assert (world.status("e"), assignments(world)) == (f"{B} node2 Assigned", [])


async def test_a_removed_address_is_still_named_for_its_connections(world):
    for spec in (LISTS, {"egressIPs": [B], "externalIPPools": ["b"]}):
        await world.egress("e", spec, **PODS)
        await world.settle()
    assert world.controllers["node3"].by_number(number_of(A)).ip == A


async def test_emptied_entries_keep_their_allocated_addresses(world):
    world.objects["e"] = {"status": {"allocatedIPs": [A, B]}}
    await world.egress("e", LISTS | {"egressIPs": ["", ""]}, **PODS)
    await world.settle()
    assert preferred(world, "node3") == [A, B]


async def test_a_released_address_is_avoided_until_its_next_node_takes_it(world):
    await world.egress("e", LISTS, **PODS)
    await world.settle()
    await world.pool("a", nodeSelector={"matchLabels": {ZONE_LABEL: "b"}})
    await world.controllers["node1"].reconcile()
    await world._write()
    await world.controllers["node3"].reconcile()
    assert preferred(world, "node3") == [B]


async def test_a_new_address_is_not_used_before_its_node_reports_it(world):
    await world.egress("e", {"egressIP": A, "externalIPPool": "a"}, **PODS)
    await world.settle()
    await world.egress("e", LISTS)
    await world.controllers["node3"].reconcile()
    assert preferred(world, "node3") == [A]


async def test_a_refused_address_is_not_used_but_the_others_are(world):
    world.objects["e"] = {
        "status": {"allocatedIPs": [B], "conditions": [{"type": "IPAllocated", "status": "False"}]}
    }
    await world.egress("e", LISTS, **PODS)
    await world.settle()
    assert (world.holders(A), preferred(world, "node1")) == ([], [B])
    assert assignments(world) == [(A, "it is not allocated; see the IPAllocated condition"), (B, "node2")]


@pytest.mark.parametrize("address", [{"externalIPPool": "missing"}, {"egressIP": B}])
async def test_a_strict_egress_without_an_address_does_not_yield_to_a_newer_one(world, address):
    await world.egress("strict", address | {"strictEnforcement": True}, **PODS)
    await world.egress("e", {"egressIP": A, "externalIPPool": "a"}, age=1, **PODS)
    await world.settle()
    assert used(world, "203.0.113.1") == ("strict", "")


async def test_addresses_without_a_pool_are_used_while_their_node_is_alive(world):
    await world.egress("e", {"egressIPs": ["192.0.2.1", "192.0.2.2", A]}, **PODS)
    await world.settle()
    assert assignments(world) == [("192.0.2.1", "node1"), ("192.0.2.2", "node2"), (A,)]
    assert preferred(world, "node3") == ["192.0.2.1", "192.0.2.2"]
    await world.lose("node1")
    await world.settle()
    assert preferred(world, "node3") == ["192.0.2.2"]


def test_numbers_survive_a_restart_even_if_hashes_collide(tmp_path):
    keys, results = [f"e/10.0.{n // 256}.{n % 256}" for n in range(500)], []
    for step in (1, -1):
        numbers = AddressNumbers(tmp_path / "egress-numbers")
        results.append({key: numbers.get_or_zero(key) for key in keys[::step]})
        numbers.save()
        numbers.close()
    assert results[0] == results[1]
    assert len(set(results[0].values())) == len(keys)


async def test_an_agent_without_its_file_keeps_the_numbers_of_a_reordered_list(world):
    for step in (1, -1):
        controller = world.controllers["node3"] = world.controller("node3")
        await world.egress("e", {key: value[::step] for key, value in LISTS.items()}, **PODS)
        await world.settle()
        assert [controller.by_number(number_of(ip)).ip for ip in (A, B)] == [A, B]


async def test_without_numbers_pods_use_the_first_address(world, monkeypatch, caplog):
    monkeypatch.setattr(AddressNumbers, "numbers", range(1, 1))
    await world.egress("e", LISTS, **PODS)
    await world.settle()
    assert world.leaves() == [A] * 3
    assert "numbers of Egress IPs are in use" in caplog.text


@pytest.mark.parametrize(("strict", "afterwards"), [(False, ("e", A)), (True, ("partner", ""))])
async def test_the_egress_of_a_destination_before_and_after_its_node_is_lost(world, strict, afterwards):
    blocks = [{"cidr": "198.51.100.0/24", "except": ["198.51.100.128/25"]}]
    partner = {"egressIP": B, "externalIPPool": "b", "destinations": blocks, "strictEnforcement": strict}
    await world.egress("e", {"egressIP": A, "externalIPPool": "a"}, **PODS)
    await world.egress("partner", partner, age=1, **PODS)
    await world.settle()
    assert used(world, "198.51.100.1") == ("partner", B)
    assert used(world, "198.51.100.200") == used(world, "203.0.113.1") == ("e", A)
    assert used(world, "192.0.2.1") is used(world, "169.254.20.10") is None
    assert world.controllers["node3"].may_be_strict("") is strict
    await world.lose("node2")
    await world.settle()
    assert used(world, "198.51.100.1") == afterwards


@given(
    st.lists(st.sampled_from("abc"), min_size=2, max_size=9),
    st.sets(st.ip_addresses(v=4), min_size=1, max_size=5),
)
def test_addresses_are_spread_and_a_loss_moves_only_its_own(node_zones, ips):
    zones = {f"node{index}": zone for index, zone in enumerate(node_zones)}
    topology = Topology(zones, {"pool": Ring.of(zones)})
    claims = [Claim(f"e/{ip}", str(ip), "pool", "") for ip in sorted(ips)]

    def without(lost):
        return place(claims, {"pool": Ring.of(zones.keys() - lost)}, lambda _: 255, topology=topology)

    before = without(set())
    nodes = {each.node for each in before.values()}
    assert len(nodes) == min(len(ips), len(zones))
    assert len({zones[node] for node in nodes}) == min(len(ips), len(set(node_zones)))
    for lost in [*({node} for node in zones), *({n for n in zones if zones[n] == zone} for zone in "abc")]:
        after = without(lost)
        assert all((after[key] == each) == (each.node not in lost) for key, each in before.items())
    standbys = choose_standbys(claims, before, topology.rings, lambda _: 255, topology=topology)
    if len(nodes) == len(ips):
        assert standbys == {key: without({each.node})[key].node for key, each in before.items()}


@pytest.mark.parametrize("count", range(1, MAX_ADDRESSES + 1))
def test_each_port_has_one_share_and_shares_are_similar(count):
    shares = list(port_shares(count))
    owners = [[index for index, value, mask in shares if port & mask == value] for port in range(0, 128, 2)]
    sizes = Counter(index for [index] in owners)
    assert len(sizes) == count
    assert max(sizes.values()) - min(sizes.values()) <= 1


def test_every_number_survives_the_connection_mark_and_touches_no_other_mark():
    masks = [each.mask for each in vars(r).values() if isinstance(each, r.Bits) and each.field is r.f.CT_MARK]
    others = functools.reduce(operator.or_, masks)
    for number in r.EGRESS_NUMBERS:
        value = int.from_bytes(r.EGRESS_NUMBER_MARK.match(number)[4:8])
        assert not value & others
        assert r.EGRESS_NUMBER_MARK.extract(value | others) == number
