"""Which node gets which address: the cases of Antrea v2.7, and any others against its rule word by word."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from agent.features.egress.placement import NO_NODE, Claim, Placement, place
from agent.features.egress.ring import Ring

A = Claim("egressA", "1.1.1.1", "pool", "2026-01-01T00:00:00Z")
B = Claim("egressB", "1.1.1.11", "pool", "2026-01-01T00:00:01Z")
C = Claim("egressC", "1.1.1.21", "pool", "2026-01-01T00:00:02Z")
MOVED = Claim("egressA", "1.1.1.5", "pool", A.created)
SHARING = Claim("egressS", A.ip, "pool", C.created)


def placed(claims: list[Claim], members: str, limits: int | dict[str, int]) -> list[str]:
    """The numbers of the nodes; "-" for none."""
    ring = Ring.of([f"node{number}" for number in members])
    result = place(claims, {"pool": ring}, lambda n: limits if isinstance(limits, int) else limits[n])
    assert all(found.problem == ("" if found.node else NO_NODE) for found in result.values())
    return [result[claim.name].node[4:] or "-" for claim in claims]


@pytest.mark.parametrize(
    ("claims", "members", "limits", "expected"),
    [
        ([A, B, C], "123", 3, "131"),
        ([A, B, C], "123", 1, "132"),
        ([A, B, C], "13", 1, "13-"),
        ([A, B, C], "123", {"node1": 0, "node2": 2, "node3": 0}, "22-"),
        ([A, B, C], "123", {"node1": -1, "node2": 300, "node3": 0}, "222"),
        ([A, B, C], "12", 2, "121"),
        ([MOVED, B, C], "12", 2, "221"),  # only A's address has changed, and only it moves
        ([MOVED, B, C], "1", 2, "11-"),  # the older ones have precedence
        ([B, C], "1", 2, "11"),
        ([C, B, A], "13", 1, "-31"),  # whatever their order
        ([A, SHARING], "123", 1, "11"),  # one address counts once
        ([A, B, C], "", 3, "---"),  # no node matches the selector, or none is alive
    ],
)
def test_cases_of_antrea(
    claims: list[Claim], members: str, limits: int | dict[str, int], expected: str
) -> None:
    assert placed(claims, members, limits) == list(expected)


def test_of_the_same_age_the_first_by_name_is_the_older() -> None:
    twins = [Claim(name, ip, "pool", A.created) for name, ip in (("b", A.ip), ("a", C.ip))]
    assert placed(twins, "1", 1) == ["-", "1"]


def test_without_its_pool_an_address_has_no_place() -> None:
    result = place([A], {}, lambda node: 1)
    assert result == {"egressA": Placement(problem="the ExternalIPPool pool does not exist")}


NODES = [f"node{number}" for number in range(6)]
claims = st.builds(
    Claim,
    name=st.text("abc", min_size=1, max_size=3),
    ip=st.integers(0, 12).map(lambda last: f"10.0.0.{last}"),
    pool=st.sampled_from(["some", "others", "all"]),
    created=st.integers(0, 3).map(str),
)


@given(
    st.lists(claims, unique_by=lambda claim: claim.name),
    st.fixed_dictionaries({pool: st.sets(st.sampled_from(NODES)) for pool in ("some", "others", "all")}),
    st.fixed_dictionaries({node: st.integers(0, 3) for node in NODES}),
)
def test_the_rule_word_by_word(
    wanted: list[Claim], pools: dict[str, set[str]], limits: dict[str, int]
) -> None:
    """A node is left out if it would have more different addresses than its limit; the ring chooses."""
    rings = {pool: Ring.of(members) for pool, members in pools.items()}
    expected: dict[str, Placement] = {}
    on: dict[str, set[str]] = {node: set() for node in NODES}
    for claim in sorted(wanted, key=lambda claim: (claim.created, claim.name)):
        fits = [
            node for node in rings[claim.pool].walk(claim.ip) if len(on[node] | {claim.ip}) <= limits[node]
        ]
        expected[claim.name] = Placement(fits[0]) if fits else Placement(problem=NO_NODE)
        if fits:
            on[fits[0]].add(claim.ip)
    assert place(wanted, rings, limits.__getitem__) == expected
