"""Answers are read as servers write them, and nothing that a pod is sent can do harm."""

from __future__ import annotations

import ipaddress
import struct

import pytest
from hypothesis import given
from hypothesis import strategies as st

from agent.net import dns
from tests.agent.packets.dnsserver import encoded, record, reply

ip = ipaddress.ip_address


POINTER = b"\xc0\x0c"  # to the name in the question
CHAIN = reply(
    "WWW.Example.com",
    [
        record(POINTER, 5, encoded("edge.example.net")),
        record(encoded("edge.example.net"), dns.A, bytes((192, 0, 2, 1)), 30),
        record(b"\x04EDGE\xc0\x32", dns.A, bytes((192, 0, 2, 2)), 0xFFFFFFFF),
        record(POINTER, 16, b"text"),
    ],
)


def test_an_answer_through_an_alias() -> None:
    found = {ip("192.0.2.1"): 30, ip("192.0.2.2"): 0}
    assert dns.read(CHAIN) == dns.Answer(7, "www.example.com", 4, found, aliases={"edge.example.net": found})


def cname(owner: str, target: str, ttl: int = 60) -> bytes:
    return record(encoded(owner), dns.CNAME, encoded(target), ttl)


def address(owner: str, last: int, ttl: int = 60) -> bytes:
    return record(encoded(owner), dns.A, bytes((192, 0, 2 + last // 256, last % 256)), ttl)


@given(st.lists(st.integers(0, 1000), min_size=1, max_size=6), st.randoms())
def test_each_name_of_a_chain_has_the_lowest_ttl_between_it_and_the_address(ttls, random) -> None:
    names = [f"n{number}.test" for number in range(len(ttls))]
    records = [*map(cname, names, names[1:], ttls), address(names[-1], 1, ttls[-1])]
    records += [address("other.test", 2), cname("before.test", names[-1])]  # these are not on the chain
    random.shuffle(records)
    answer = dns.read(reply(names[0], records))
    assert {answer.name: answer.addresses} | answer.aliases == {
        name: {ip("192.0.2.1"): min(ttls[number:])} for number, name in enumerate(names)
    }


@pytest.mark.parametrize(
    "records",
    [
        [cname("n0.test", "n0.test")],
        [cname("n0.test", "n1.test"), cname("n1.test", "n0.test")],
        [cname(f"n{number}.test", f"n{number + 1}.test") for number in range(99)],
        [],
    ],
    ids=["itself", "a loop", "too long", "no chain"],
)
def test_a_chain_that_does_not_reach_an_address_gives_none(records: list[bytes]) -> None:
    answer = dns.read(reply("n0.test", [*records, address("n99.test", 1)]))
    assert not any((answer.addresses, *answer.aliases.values()))


def test_a_long_chain_does_not_multiply_a_large_response() -> None:
    records = [cname(f"n{number}", f"n{number + 1}") for number in range(20)]
    answer = dns.read(reply("n0", records + [address("n20", last) for last in range(3000)]))
    assert (len(answer.addresses), list(answer.aliases)) == (3000, ["n20", "n19"])


def test_names_are_text_whatever_their_bytes() -> None:
    """No label can pass for two, and none reaches the terminal of whoever looks at the cache."""
    odd = reply("www_example-com.a;b.test", []).replace(b"_", b".").replace(b";", b"\x1b")
    assert dns.read(odd).name == r"www\046example-com.a\027b.test"


def test_ipv6_and_nothing() -> None:
    six = reply("a.test", [record(POINTER, dns.AAAA, ip("2001:db8::1").packed)], dns.AAAA)
    assert dns.read(six) == dns.Answer(7, "a.test", 6, {ip("2001:db8::1"): 60})
    assert dns.read(reply("a.test", [], flags=0x8183)) == dns.Answer(7, "a.test", 4, {})


def test_what_was_cut_says_what_it_has() -> None:
    whole = dns.read(CHAIN)
    part = dns.read(CHAIN[:-30], partly=True)
    assert (part.addresses, part.cut) == ({ip("192.0.2.1"): 30}, True)
    assert whole.addresses.items() > part.addresses.items()
    with pytest.raises(dns.NotDNS, match="ends inside of an answer"):
        dns.read(CHAIN[:-30])


@pytest.mark.parametrize(
    "message",
    [
        b"",
        dns.question(1, "a.test", dns.A),
        reply("a.test", [], flags=0x8182),
        struct.pack("!HHHHHH", 7, 0x8180, 1, 1, 0, 0) + b"\xc0\x0c",
        struct.pack("!HHHHHH", 7, 0x8180, 1, 1, 0, 0) + b"\x01a" * 200,
        CHAIN[:20],
        reply("a.test", [record(b"\xc0\x18", dns.A, bytes(4))]),
    ],
    ids=[
        "empty",
        "a question",
        "the server failed",
        "a name that is itself",
        "an endless name",
        "cut",
        "an owner that is itself",
    ],
)
def test_what_is_no_answer(message: bytes) -> None:
    with pytest.raises(dns.NotDNS):
        dns.read(message)


@given(st.binary(max_size=80), st.integers(0, len(CHAIN)), st.booleans())
def test_anything_is_read_or_refused(noise: bytes, offset: int, partly: bool) -> None:
    try:
        dns.read(CHAIN[:offset] + noise, partly=partly)
    except dns.NotDNS:
        pass


def test_a_question_is_answered_under_its_name() -> None:
    question = dns.question(7, "www.example.com.", dns.AAAA)
    assert (
        question == struct.pack("!HHHHHH", 7, 0x0100, 1, 0, 0, 0) + encoded("www.example.com") + b"\0\x1c\0\1"
    )
    for name in ("", "a..b", "x" * 64, ".".join(["x" * 60] * 5)):
        with pytest.raises(dns.NotDNS):
            dns.question(7, name, dns.A)
