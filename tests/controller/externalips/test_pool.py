"""Which address of a pool is given out, and how many it has (Antrea v2.7, "ExternalIPPool")."""

from __future__ import annotations

import ipaddress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from apis.addresses import IPAddress
from apis.ippools import PoolRange, parse
from controller.features.egress.externalips.pool import AddressPool, PoolError


def written(text: str) -> PoolRange:
    first, dash, last = text.partition("-")
    return parse("", first, last) if dash else parse(text, "", "")


def pool(*ranges: str) -> AddressPool:
    return AddressPool(map(written, ranges))


def given_out(found: AddressPool, most: int = 70000) -> list[str]:
    """Everything that it has, in the order in which it is given out."""
    taken = []
    while len(taken) < most:
        try:
            address = found.lowest_free()
        except PoolError:
            break
        found.take(address)
        taken.append(str(address))
    return taken


@pytest.mark.parametrize(
    ("text", "total", "first", "last"),
    [
        ("10.0.0.0/24", 254, "10.0.0.1", "10.0.0.254"),
        ("10.0.0.0/28", 14, "10.0.0.1", "10.0.0.14"),
        ("10.0.0.1/30", 2, "10.0.0.1", "10.0.0.2"),
        ("10.0.0.0/31", 0, None, None),
        ("10.0.0.0/32", 0, None, None),
        ("10.0.0.0/16", 65534, "10.0.0.1", "10.0.255.254"),
        ("10.0.0.0/15", 65535, "10.0.0.1", "10.0.255.255"),
        ("2021:2::aaa0/124", 15, "2021:2::aaa1", "2021:2::aaaf"),
        ("2021:2::/127", 1, "2021:2::1", "2021:2::1"),
        ("2021:2::/128", 0, None, None),
        ("2021:2::/64", 65536, "2021:2::1", "2021:2::1:0"),
        ("10.10.0.11-10.10.0.20", 10, "10.10.0.11", "10.10.0.20"),
        ("10.0.0.0-10.9.0.0", 65536, "10.0.0.0", "10.0.255.255"),
        ("10.0.0.9-10.0.0.9", 1, "10.0.0.9", "10.0.0.9"),
        ("::fffe-::1:0001", 4, "::fffe", "::1:1"),
    ],
)
def test_what_a_range_has_to_give(text: str, total: int, first: str | None, last: str | None) -> None:
    found = pool(text)
    assert (found.total, found.used) == (total, 0)
    taken = given_out(found)
    assert len(taken) == found.used == total
    assert (taken[0] if taken else None, taken[-1] if taken else None) == (first, last)


def test_an_empty_range_takes_nothing_from_the_others() -> None:
    """Upstream counts a /32 as -1."""
    assert pool("10.0.0.0/32", "10.1.0.0/30").total == 2


def test_ranges_follow_one_another_whatever_their_family() -> None:
    found = pool("2001:db8::/126", "1.1.1.0/30", "1.1.2.10-1.1.2.11")
    assert given_out(found) == [
        "2001:db8::1", "2001:db8::2", "2001:db8::3", "1.1.1.1", "1.1.1.2", "1.1.2.10", "1.1.2.11",
    ]  # fmt: skip
    with pytest.raises(PoolError, match=r"^cannot allocate IP in any range$"):
        found.lowest_free()


@pytest.mark.parametrize(
    "address", ["10.0.0.0", "10.0.0.15", "10.0.1.1", "10.0.0.3", "2001:db8:0:1::5", "::1"]
)
def test_an_address_that_is_not_to_be_had(address: str) -> None:
    """The network's own, the broadcast, another network's, one that is taken; and of IPv6 all bits count."""
    found = pool("10.0.0.0/28", "2001:db8::/64")
    found.take(ipaddress.ip_address("10.0.0.3"))
    with pytest.raises(PoolError) as refused:
        found.take(ipaddress.ip_address(address))
    assert str(refused.value) == f"cannot allocate IP {address} in any range"
    assert found.used == 1


# --- any sequence, against a model that goes through all addresses ---

RANGES = [
    "10.0.0.0/29",
    "10.0.0.16-10.0.0.18",
    "10.0.0.32/31",
    "2001:db8::/126",
    "2001:db8:1::9-2001:db8:1::9",
]
ADDRESSES = [
    *(ipaddress.ip_address("10.0.0.0") + n for n in range(36)),
    *(ipaddress.ip_address("2001:db8::") + n for n in range(5)),
    ipaddress.ip_address("2001:db8:1::9"),
    ipaddress.ip_address("2001:db8:2::1"),
]


def model(ranges: list[str]) -> list[IPAddress]:
    """All addresses that are given out, in their order."""
    found: list[IPAddress] = []
    for text in ranges:
        first, dash, last = text.partition("-")
        if dash:
            found += [each for each in ADDRESSES if text_between(each, first, last)]
            continue
        network = ipaddress.ip_network(text)
        found += list(network)[1 : -1 if network.version == 4 else None]
    return found


def text_between(address: IPAddress, first: str, last: str) -> bool:
    low, high = ipaddress.ip_address(first), ipaddress.ip_address(last)
    return address.version == low.version and int(low) <= int(address) <= int(high)


STEPS = st.lists(st.tuples(st.sampled_from(["next", "take", "release"]), st.sampled_from(ADDRESSES)))


@given(st.permutations(RANGES), STEPS)
def test_it_does_what_the_model_does(ranges: list[str], steps: list[tuple[str, IPAddress]]) -> None:
    found, everything, taken = pool(*ranges), model(ranges), set[IPAddress]()
    assert found.total == len(everything)
    for verb, address in steps:
        free = [each for each in everything if each not in taken]
        try:
            if verb == "release":
                found.release(address)
                taken.discard(address)
                continue
            expected = free[0] if verb == "next" and free else address
            wanted = found.lowest_free() if verb == "next" else address
            found.take(wanted)
        except PoolError:
            assert free == [] if verb == "next" else address not in free
        else:
            assert wanted == expected
            assert wanted in free
            taken.add(wanted)
        assert found.used == len(taken)
        assert all((each in found) == (each in everything) for each in ADDRESSES)


@given(st.lists(st.sampled_from([*RANGES, "10.0.0.3-10.0.0.17"])), st.lists(st.sampled_from(ADDRESSES)))
def test_what_is_taken_from_the_beginning_is_not_given_out(ranges: list[str], taken: list[IPAddress]) -> None:
    found, everything = AddressPool(map(written, ranges), taken), dict.fromkeys(model(ranges))
    assert found.used == len(everything.keys() & taken)
    assert given_out(found) == [str(each) for each in everything if each not in taken]
