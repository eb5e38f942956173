"""Frames are read as what they are, and whatever else comes is refused by name."""

from __future__ import annotations

import ipaddress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from agent.net.packet import MalformedPacket, Packet
from tests.agent.packets.events import ip, tcp, udp

CLIENT, SERVER = {4: "10.0.0.1", 6: "fd00::1"}, {4: "10.0.0.2", 6: "fd00::2"}


def addresses(packet: Packet) -> tuple[str, str]:
    return str(ipaddress.ip_address(packet.source)), str(ipaddress.ip_address(packet.destination))


@pytest.mark.parametrize("version", [4, 6])
def test_what_a_packet_says(version: int) -> None:
    packet = Packet(udp(CLIENT[version], 5353, SERVER[version], 53, b"question") + b"padding")
    assert addresses(packet) == (CLIENT[version], SERVER[version])
    assert (packet.version, packet.protocol, packet.source_port, packet.destination_port) == (
        version, 17, 5353, 53,
    )  # fmt: skip
    assert packet.payload[8:] == b"question"
    assert packet.length == (36 if version == 4 else 56)


def test_vlan_tags_and_options_and_extension_headers() -> None:
    plain = tcp("10.0.0.1", 1, "10.0.0.2", 80)
    tagged = plain[:12] + bytes.fromhex("8100000a") + plain[12:]
    assert Packet(tagged).destination_port == 80
    options = plain[:14] + b"\x46" + plain[15:34] + b"\x01\x01\x01\x00" + plain[34:]
    assert Packet(options).destination_port == 80
    six = tcp("fd00::1", 1, "fd00::2", 80)
    extended = six[:20] + b"\x00" + six[21:54] + bytes((60, 0, *[0] * 6)) + bytes((6, 0, *[0] * 6)) + six[54:]
    assert (Packet(extended).protocol, Packet(extended).destination_port) == (6, 80)


def test_later_fragments_have_no_ports() -> None:
    plain = udp("10.0.0.1", 1, "10.0.0.2", 53)
    fragment = Packet(plain[:20] + b"\x00\xb9" + plain[22:])
    assert (fragment.fragment, fragment.destination_port) == (True, 0)


def test_the_payload_of_a_later_ipv6_fragment_is_not_read_as_a_header() -> None:
    options_follow = bytes((60, 0, 0, 8, 0, 0, 0, 1))
    assert Packet(ip("fd00::1", "fd00::2", 44, options_follow + b"\xff" * 16)).payload == b"\xff" * 16


@given(st.binary(max_size=120), st.sampled_from([b"\x08\x00\x45", b"\x86\xdd\x60", b"\x81\x00\x00", b""]))
def test_anything_is_read_or_refused(data: bytes, kind: bytes) -> None:
    try:
        assert len(Packet(bytes(12) + kind + data).payload) <= 135
    except MalformedPacket:
        pass
