"""Domain names have the addresses that answers gave them, for the rules that select them."""

from __future__ import annotations

import fnmatch
import ipaddress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from agent.core.policies import fqdn_cache
from agent.core.policies.fqdn_cache import FQDNCache
from apis.wildcards import Wildcard

ip = ipaddress.ip_address
ONE, TWO, SIX = ip("192.0.2.1"), ip("192.0.2.2"), ip("2001:db8::1")


class Clock:
    now = 1000.0

    def __call__(self) -> float:
        return self.now


@pytest.fixture
def clock() -> Clock:
    return Clock()


@pytest.fixture
def cache(clock: Clock) -> FQDNCache:
    return FQDNCache(clock=clock)


def test_who_is_concerned_by_an_answer(cache: FQDNCache) -> None:
    cache.select("exact", ["www.Example.com."])
    cache.select("wildcard", ["*.example.com", "example.org"])
    assert cache.learn("www.example.com", {ONE: 60}) == {"exact", "wildcard"}
    assert cache.learn("www.example.com", {ONE: 60}) == set()
    assert cache.learn("api.example.com", {TWO: 60}) == {"wildcard"}
    assert cache.learn("example.com", {TWO: 60}) == set()
    assert cache.learn("www.example.com.evil.test", {TWO: 60}) == set()
    assert cache.addresses(["www.example.com"]) == {ONE}
    assert cache.addresses(["*.example.com", "example.org"]) == {ONE, TWO}
    cache.select("late", ["api.*"])
    assert cache.addresses(["api.*"]) == {TWO}
    cache.unselect("wildcard")
    cache.unselect("late")
    assert [name for name, _, _ in cache.entries()] == ["www.example.com"]
    cache.unselect("exact")
    assert len(cache) == 0


def test_an_address_counts_until_its_time_is_over_and_an_answer_comes_without_it(
    cache: FQDNCache, clock: Clock
) -> None:
    cache.select("r", ["a.test"])
    cache.learn("a.test", {ONE: 10}, 4)
    cache.learn("a.test", {SIX: 5}, 6)
    clock.now += 5
    assert cache.learn("a.test", {TWO: 10}, 4) == {"r"}
    assert cache.addresses(["a.test"]) == {ONE, TWO, SIX}
    clock.now += 5
    assert cache.addresses(["a.test"]) == {ONE, TWO, SIX}
    assert cache.learn("a.test", {TWO: 10}, 4) == {"r"}
    assert cache.addresses(["a.test"]) == {TWO, SIX}  # an answer about IPv4 says nothing of IPv6
    assert cache.learn("a.test", {}, 6) == {"r"}
    assert cache.addresses(["a.test"]) == {TWO}


def test_the_minimum_ttl(clock: Clock) -> None:
    cache = FQDNCache(minimum_ttl=60, clock=clock)
    cache.select("r", ["a.test", "b.test", "c.test"])
    cache.learn("a.test", {ONE: 1})
    cache.learn("b.test", {ONE: 100})
    assert {name: end for name, _, end in cache.ends()} == {"a.test": 1060.0, "b.test": 1100.0, "c.test": 0.0}


def test_what_wildcards_bring_in_is_bounded(cache: FQDNCache, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(fqdn_cache, "MAX_NAMES_PER_WILDCARD", 3)
    monkeypatch.setattr(fqdn_cache, "MAX_NAMES", 5)
    cache.select("a", ["*.a"])
    cache.select("b", ["*.b"])
    cache.select("exact", ["0.a"])
    assert cache.learn("0.a", {ONE: 60}) == {"a", "exact"}
    for number in range(1, 10):
        cache.learn(f"{number}.a", {TWO: 60})
        cache.learn("1.b", {TWO: 60})  # heard of again and again, so it stays
    assert {name for name, _, _ in cache.entries()} == {"0.a", "8.a", "9.a", "1.b"}
    for number in range(2, 5):
        cache.learn(f"{number}.b", {TWO: 60})
    assert cache.evicted == {"selector_limit": 8, "total_limit": 0}
    cache.select("c", ["*.c"])
    assert cache.learn("1.c", {TWO: 60}) == {"a", "c"}  # 8.a made room, and its rule has to know
    assert cache.evicted["total_limit"] == 1


def test_whoever_invents_addresses_gets_a_bounded_number_of_flows(
    cache: FQDNCache, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(fqdn_cache, "MAX_ADDRESSES_PER_NAME", 10)
    monkeypatch.setattr(fqdn_cache, "MAX_ADDRESSES", 35)
    cache.select("r", ["*.test", "exact.test"])
    for name in ("exact", "1", "2", "3", "4", "5"):
        addresses = {ip(f"192.0.2.{number}"): number for number in range(1, 200)}
        assert cache.learn(f"{name}.test", addresses) == {"r"}
    kept = [(name, str(address)) for name, address, _ in cache.entries()]
    assert kept[0] == ("exact.test", "192.0.2.199")  # those that count the longest
    assert [name for name, _ in kept] == ["exact.test"] * 10 + ["4.test"] * 10 + ["5.test"] * 10
    assert cache.evicted == {"selector_limit": 0, "total_limit": 3}
    assert all(left <= fqdn_cache.LONGEST for _, _, left in cache.entries())
    cache.unselect("r")
    assert (len(cache), cache._addresses, cache._brought_in) == (0, 0, 0)


PATTERN = st.text("ab.*", min_size=1, max_size=8).filter(lambda text: "*" in text)


@given(PATTERN, st.text("ab.", max_size=10))
def test_wildcards(pattern: str, name: str) -> None:
    assert Wildcard(pattern).selects(name) == fnmatch.fnmatchcase(name, pattern)


def test_a_wildcard_with_many_stars_is_quick() -> None:
    assert not Wildcard("*a" * 100 + "*b").selects("a" * 250)
