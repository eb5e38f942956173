"""ARP and neighbour discovery: questions that are understood, answers, and what is no question."""

from __future__ import annotations

import ipaddress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from agent.net.neighbors import NeighborRequest, announcement, answer, question, read_question, solicited_node

MAC, ASKER = bytes.fromhex("020000000001"), bytes.fromhex("020000000009")


def packed(text: str) -> bytes:
    return ipaddress.ip_address(text).packed


# As Linux sends them: who has 192.0.2.100? Tell 192.0.2.9. And the same for 2001:db8::100.
ARP_REQUEST = bytes.fromhex(
    "ffffffffffff 020000000009 0806 0001 0800 06 04 0001 020000000009 c0000209 000000000000 c0000264"
)
SOLICITATION = bytes.fromhex(
    "3333ff000100 020000000009 86dd 60000000 0020 3a ff 20010db8000000000000000000000009"
    "ff0200000000000000000001ff000100 87 00 1a1b 00000000 20010db8000000000000000000000100 0101020000000009"
)


@pytest.mark.parametrize(
    ("frame", "target", "source"),
    [(ARP_REQUEST, "192.0.2.100", "192.0.2.9"), (SOLICITATION, "2001:db8::100", "2001:db8::9")],
    ids=["ARP", "neighbour discovery"],
)
def test_a_question_and_its_answer(frame: bytes, target: str, source: str) -> None:
    question = read_question(frame)
    assert question == NeighborRequest(packed(target), packed(source), ASKER)
    found = answer(question, MAC)
    assert found[:14] == ASKER + MAC + frame[12:14]
    assert packed(target) in found
    assert read_question(found) is None


@pytest.mark.parametrize(("ip", "source"), [("192.0.2.100", "0.0.0.0"), ("2001:db8::100", "2001:db8::1")])
def test_who_asks_is_understood(ip: str, source: str) -> None:
    asked = read_question(question(MAC, packed(ip), packed(source)))
    assert asked == NeighborRequest(packed(ip), packed(source), MAC)


def test_an_announcement_asks_nothing() -> None:
    """Whoever announces an address has it now: an answer would take it back."""
    for ip in ("192.0.2.100", "2001:db8::100"):
        assert read_question(announcement(MAC, packed(ip))) is None
        assert announcement(MAC, packed(ip))[6:12] == MAC


def test_who_has_no_address_yet_is_told_by_telling_everybody() -> None:
    found = answer(NeighborRequest(packed("2001:db8::100"), bytes(16), ASKER), MAC)
    assert found[:6] == bytes.fromhex("333300000001")
    assert found[38:54] == packed("ff02::1")


def test_the_group_that_hears_questions() -> None:
    assert solicited_node(packed("2001:db8::a1b2:c3d4")) == packed("ff02::1:ffb2:c3d4")


@given(st.sampled_from([ARP_REQUEST, SOLICITATION]), st.data())
def test_whatever_arrives_is_read_or_skipped(frame: bytes, data: st.DataObject) -> None:
    """A cut or changed frame is no question, or asks for what its bytes say; neither raises anything."""
    start = data.draw(st.integers(12, len(frame)))
    changed = frame[:start] + data.draw(st.binary(max_size=120))
    question = read_question(changed)
    if question is not None:
        assert question.target in changed
        assert len(question.mac) == 6
        answer(question, MAC)


@given(st.integers(0, len(SOLICITATION) - 15), st.integers(1, 255))
def test_a_solicitation_with_a_wrong_byte_is_none(place: int, change: int) -> None:
    """Its checksum says so; the version, traffic class and flow label are not in it."""
    changed = bytearray(SOLICITATION)
    changed[14 + place] ^= change
    if place >= 4:
        assert read_question(bytes(changed)) is None
