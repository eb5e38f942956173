"""Compare the routing table of a Pod's Egresses with an oracle that decides each address separately."""

from __future__ import annotations

from ipaddress import ip_address, ip_network

from hypothesis import given
from hypothesis import strategies as st

from apis.antrea.egresses import EgressSpec
from apis.egress_routes import Candidate, lookup, parse_destinations, routing_table
from apis.kubernetes.networking import IPBlock

BLOCKS = [ip_network("192.0.2.0/29"), ip_network("2001:db8::/125")]
PREFIXES = [ip_network("0.0.0.0/0"), ip_network("::/0")]
PREFIXES += [each for bits in range(4) for block in BLOCKS for each in block.subnets(bits)]
ADDRESSES = [*BLOCKS[0], *BLOCKS[1], *map(ip_address, ("192.0.1.255", "192.0.2.8", "::1", "2001:db8::8"))]

cidrs = st.sampled_from(PREFIXES[:8]) | st.sampled_from(PREFIXES)  # short prefixes make ties likely
blocks = st.builds(IPBlock, cidr=cidrs.map(str), except_=st.lists(cidrs.map(str), max_size=3).map(tuple))
destinations = st.lists(blocks, max_size=3).map(
    lambda each: parse_destinations(EgressSpec(destinations=each))
)
address_states = st.sampled_from([(True, True), (True, False), (False, False)])


def longest_match(candidate, address):
    matches = [
        cidr
        for cidr, exceptions in candidate.destinations
        if address in cidr and not any(address in each for each in exceptions)
    ]
    return max(matches, key=lambda cidr: cidr.prefixlen, default=None)


def winner(candidates, address):
    ranked = [
        (-cidr.prefixlen, not each.has_address, age, each.name)
        for age, each in enumerate(candidates)
        if (each.usable or each.strict) and (cidr := longest_match(each, address))
    ]
    return min(ranked)[-1] if ranked else ""


@given(st.lists(st.tuples(destinations, st.booleans(), address_states), max_size=5), st.permutations("abcde"))
def test_each_address_gets_the_egress_that_the_oracle_chooses(egresses, names):
    candidates = [Candidate(names[at], to, strict, *state) for at, (to, strict, state) in enumerate(egresses)]
    tables = {version: routing_table(candidates, version) for version in (4, 6)}
    assert all(prefix.version == version for version, table in tables.items() for prefix in table)
    for address in ADDRESSES:
        assert lookup(tables[address.version], address) == winner(candidates, address)


def test_destinations_default_to_everywhere_and_lose_their_host_bits():
    assert [str(each.cidr) for each in parse_destinations(EgressSpec())] == ["0.0.0.0/0", "::/0"]
    spec = EgressSpec(destinations=(IPBlock(cidr="10.1.2.3/8", except_=("10.1.2.3/16",)),))
    assert parse_destinations(spec) == ((ip_network("10.0.0.0/8"), {ip_network("10.1.0.0/16")}),)
