"""The flows and groups of ports of Services, as texts."""

from __future__ import annotations

import heapq
import ipaddress
from collections import Counter
from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from agent.datapath.openflow.codec.messages import Group
from agent.datapath.openflow.codec.text import format_actions
from agent.datapath.pipeline.building import Builder
from agent.datapath.pipeline.cookies import Category
from agent.datapath.pipeline.tables import Layout
from agent.datapath.pipeline.templates import ByteTemplate
from agent.features.proxy.load_balancer_flows import LARGEST, PROTOCOLS, LoadBalancerFlows, groups_needed
from agent.features.proxy.model import BalancedPort, Endpoint, Frontend, FrontendType
from agent.features.proxy.service_nat import ServiceNAT
from tests.agent.pipeline.nodes import DUAL, ip

NODE = replace(DUAL, proxy=True)
LAYOUT = Layout.for_node(NODE)
BUILD = Builder(LAYOUT, 1, Category.SERVICE)
BALANCING = LoadBalancerFlows(BUILD, ServiceNAT(BUILD, NODE))


def test_a_form_is_filled_in_wherever_its_marks_are() -> None:
    form = ByteTemplate(b"ab-XX-cd-YYY", b"YYY", b"XX")
    assert form.fill(b"123", b"45") == b"ab-45-cd-123"
    for sample in (b"ab", b"XX-XX"):
        with pytest.raises(ValueError, match=r"the mark 5858 is there \d times, not once"):
            ByteTemplate(sample, b"XX")


@given(st.sampled_from(sorted(PROTOCOLS)), st.ip_addresses(), st.integers(1, 65535))
def test_packets_are_given_the_address_that_was_chosen(
    protocol: str, address: ipaddress.IPv4Address | ipaddress.IPv6Address, port: int
) -> None:
    endpoint = Endpoint(address, port)
    (flow,) = BALANCING.endpoint(PROTOCOLS[protocol], endpoint)
    (group,) = BALANCING.groups([7], [endpoint], affinity=False)
    match, actions = flow.format(LAYOUT.names).split(" actions=")
    if address.version == 4:
        target, register = f"{address}:{port}", f"reg3={int(address):#x}"
        assert register.replace("0x0", "0") in match
    else:
        target = f"[{address}]:{port}"
    assert f"nat(dst={target})" in actions
    assert f"reg4={0x20000 | port:#x}/0x7ffff" in match
    assert f"set_field:{port:#x}/0xffff->reg4" in format_actions(group.buckets[0].actions)


def many(version: int, count: int) -> list[Endpoint]:
    first = ip({4: "10.0.0.0", 6: "fd00::"}[version])
    return [Endpoint(first + number, 80, remote=True) for number in range(count)]


@pytest.mark.parametrize("version", [4, 6])
@pytest.mark.parametrize("count", [1, LARGEST, LARGEST + 1, 5000])
def test_any_number_of_endpoints_is_balanced(version: int, count: int) -> None:
    """In groups that OVS can describe; each client's port leads to exactly one of them."""
    endpoints = many(version, count)
    numbers = range(10, 10 + groups_needed(endpoints))
    groups = list(BALANCING.groups(numbers, endpoints, affinity=True))
    assert [group.number for group in groups] == list(numbers)
    assert all(group.is_describable for group in groups)
    served = [{bucket.actions for bucket in group.buckets} for group in groups]
    assert sum(map(len, served)) == count == len(set().union(*served))

    frontend = Frontend(FrontendType.CLUSTER_IP, endpoints[0].ip, 80)
    port = BalancedPort("TCP", (frontend,), tuple(endpoints))
    flows = list(BALANCING.frontend(port, version, frontend, numbers, ()))
    assert len({flow.key for flow in flows}) == len(flows) == len(groups)


def hash_values(group: Group) -> Counter[bytes]:
    """How many values of its hash lead to each endpoint: what Open vSwitch makes of the buckets' weights
    (3.1, group_setup_dp_hash_table). Where it needed more than 256 it would choose otherwise."""
    weights = [bucket.weight or 0 for bucket in group.buckets]
    needed = -(-sum(weights) // min(weights))
    values = max(16, 1 << (needed - 1).bit_length())
    assert values <= 256
    # Webster's method: the next value goes to whoever has the fewest for his weight.
    waiting = [(-weight, number, 1) for number, weight in enumerate(weights)]
    found: Counter[bytes] = Counter()
    for _ in range(values):
        _, number, divisor = heapq.heappop(waiting)
        found[group.buckets[number].actions] += 1
        heapq.heappush(waiting, (-weights[number] / (divisor + 2), number, divisor + 2))
    return found


@pytest.mark.parametrize(
    "count", [*range(1, 20), 63, 65, 100, 127, 128, 129, 255, 256, 257, 300, 700, 1023, 5000]
)
def test_endpoints_get_about_equal_parts_whatever_their_number(count: int) -> None:
    endpoints = many(4, count)
    shares: list[float] = []
    for group in BALANCING.groups(range(10, 10 + groups_needed(endpoints)), endpoints, affinity=False):
        found = hash_values(group)
        shares += [each / found.total() for each in found.values()]
    assert len(shares) == count
    assert max(shares) <= min(shares) * (1.1 if count < 20 else 1.5)
