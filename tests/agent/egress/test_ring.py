"""Who has a key: the values that Antrea v2.7 computes, and what a ring promises."""

from __future__ import annotations

from zlib import crc32

import pytest
from hypothesis import given
from hypothesis import strategies as st

from agent.features.egress.ring import Ring

TENS = [f"10.1.1.{last}" for last in range(10)]


def nodes(*numbers: int, prefix: str = "node") -> list[str]:
    return [f"{prefix}{number}" for number in numbers]


@pytest.mark.parametrize(
    ("members", "owners"),
    [
        (
            nodes(1, 2, 3),
            {
                "1.1.1.1": "node1", "1.1.1.11": "node3", "1.1.1.21": "node1", "10.10.0.2": "node1",
                "10.10.0.3": "node2", "10.10.0.4": "node3", "2021:1::aaa1": "node1",
            },
        ),
        (nodes(1, 2), {"1.1.1.1": "node1", "1.1.1.5": "node2", "1.1.1.11": "node2", "1.1.1.21": "node1"}),
        (
            nodes(2, 3),
            {
                "1.1.1.1": "node2", "1.1.1.11": "node3", "1.1.1.21": "node2", "10.10.0.2": "node2",
                "10.10.0.3": "node2", "10.10.0.4": "node3",
            },
        ),
        (nodes(0, 1, 2), dict(zip(TENS, nodes(1, 0, 1, 2, 0, 1, 2, 2, 1, 0), strict=True))),
        (nodes(1, 2), dict(zip(TENS, nodes(1, 2, 1, 2, 1, 1, 2, 2, 1, 1), strict=True))),
        (nodes(0, 1, 2, 3), dict(zip(TENS, nodes(1, 0, 3, 2, 0, 1, 2, 3, 1, 0), strict=True))),
        (nodes(*range(10), prefix="node-"), {"1.1.1.1": "node-1"}),
        (
            nodes(*range(1, 7), prefix="node-"),
            {
                f"10.10.0.{11 + index}": f"node-{owner}"
                for index, owner in enumerate((4, 4, 5, 2, 4, 3, 1, 2, 6, 2))
            },
        ),
        ([f"k8s-node-vm-{n}-cl-02" for n in (1, 2, 3)], {"172.18.181.40": "k8s-node-vm-2-cl-02"}),
        (nodes(1, 2, prefix="k8santrean"), {"10.105.18.100": "k8santrean1", "10.105.18.101": "k8santrean1"}),
    ],
)  # fmt: skip
def test_the_owners_are_those_of_antrea(members: list[str], owners: dict[str, str]) -> None:
    ring = Ring.of(members)
    assert {key: ring.owner(key) for key in owners} == owners


def test_nobody_has_a_key_where_nobody_is() -> None:
    assert Ring.of([]).owner("1.1.1.1") is None
    assert list(Ring.of([]).walk("1.1.1.1")) == []


def recipe(members: set[str], key: str) -> list[str]:
    """The contract word by word."""
    points: dict[int, str] = {}
    for name in sorted(members):
        for index in range(50):
            points[crc32(f"{index}{name}".encode())] = name
    order = sorted(points)
    start = next((place for place, point in enumerate(order) if point >= crc32(key.encode())), 0)
    return list(dict.fromkeys(points[point] for point in order[start:] + order[:start]))


names = st.sets(st.sampled_from(nodes(*range(40))))


@given(names, names, st.ip_addresses().map(str))
def test_a_ring_that_has_changed_is_the_ring_of_its_members(
    before: set[str], after: set[str], key: str
) -> None:
    ring = Ring.of(before).changed(after)
    assert list(ring.walk(key)) == list(Ring.of(after).walk(key)) == recipe(after, key)


def test_a_point_that_two_members_share_is_that_of_the_last_by_name() -> None:
    first, last, key = "ip-10-0-2-19", "ip-10-1-28-107", "10.10.0.22"
    assert crc32(f"29{first}".encode()) == crc32(f"14{last}".encode())
    for begun_with in ({first}, {last}, {first, last}):
        assert Ring.of(begun_with).changed({first, last}).owner(key) == last == recipe({first, last}, key)[0]
    assert Ring.of({first, last}).changed({first}).owner(key) == first
