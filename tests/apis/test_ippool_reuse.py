"""An IPPool reuses an address as late as possible, because a Node may still have it as an endpoint."""

from __future__ import annotations

from typing import Any

import msgspec
from hypothesis import given
from hypothesis import strategies as st

from apis.antrea.ippools import Allocations, IPPool, PodOwner, PoolExhausted, StatefulSetOwner
from tests.support.ippools import ip_pool

POD, REPLICA = PodOwner("default", "web", "sandbox", "", "node"), StatefulSetOwner("default", "db")
FIRST = 0x0A000002  # 10.0.0.2


def read(size: int, status: Any) -> Allocations:
    document = ip_pool("pool", "10.0.0.2", size, "10.0.0.1/16")
    return Allocations(msgspec.convert(document | {"status": msgspec.to_builtins(status)}, IPPool))


def use(pool: Allocations, number: int) -> None:
    pool.assign(number, POD, None)
    pool.assign(number, None, None)


@given(st.lists(st.integers(0, 7), max_size=40), st.integers(1, 3), st.sets(st.integers(0, 7), max_size=2))
def test_the_addresses_that_have_been_free_longest_are_chosen(
    toggled: list[int], count: int, skipped: set[int]
) -> None:
    pool, released_at = read(8, {}), {}
    for time, number in enumerate((FIRST + each for each in toggled), 1):
        pool.assign(number, None if number in pool.entries else POD, None)
        released_at[number] = time
        pool = read(8, pool.status())
    excluded = {FIRST + each for each in skipped}
    runs = [range(first, first + count) for first in range(FIRST, FIRST + 9 - count)]
    free = [run for run in runs if not set(run) & {*pool.entries, *excluded}]
    try:
        found = pool.find_free(count, excluded)
    except PoolExhausted:
        found = None
    assert found == min(free, key=lambda run: max(released_at.get(n, 0) for n in run), default=None)


def test_only_the_latest_releases_are_stored() -> None:
    pool = read(2000, {})
    for number in range(FIRST, FIRST + 1500):
        use(pool, number)
    assert pool.status().released_ips == tuple(str(pool.address(FIRST + n)) for n in range(1500 - 1024, 1500))


def test_a_reservation_counts_as_released_only_if_a_pod_has_used_it() -> None:
    pool = read(3, {})
    pool.preallocate(FIRST, REPLICA)
    pool.assign(FIRST + 1, None, REPLICA)
    for number in (FIRST, FIRST + 1):
        pool.assign(number, None, None)
    assert pool.status().released_ips == ("10.0.0.3",)


def test_listed_addresses_that_are_allocated_or_invalid_are_not_chosen() -> None:
    """An earlier release allocates without reading the list."""
    taken = {"ipAddress": "10.0.0.3", "phase": "Allocated", "owner": {"pod": {"name": "old"}}}
    listed = ["10.0.0.3", "x", "fd00::2", "10.9.9.9", "10.0.0.4", "10.0.0.2"]
    pool = read(3, {"ipAddresses": [taken, {"ipAddress": "y"}], "releasedIPs": listed})
    pool.assign(-2, None, None)
    assert str(pool.address(pool.find_free()[0])) == "10.0.0.4"
    assert pool.status().released_ips == ("10.0.0.3", "10.9.9.9", "10.0.0.4", "10.0.0.2")
