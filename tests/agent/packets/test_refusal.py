"""A rejected sender is told so, in the way its protocol understands, and nobody else is."""

from __future__ import annotations

import struct

import pytest
from hypothesis import given
from hypothesis import strategies as st

from agent.net.frame import checksum
from agent.net.packet import MalformedPacket, Packet
from agent.net.reject_packets import refusal
from tests.agent.packets.events import OTHER_MAC, POD_MAC, ip, ping, tcp, udp
from tests.agent.packets.test_packet import CLIENT, SERVER, addresses


def valid(frame: bytes) -> Packet:
    """The packet in a frame, its checksums proven."""
    packet = Packet(frame)
    if packet.version == 4:
        assert checksum(frame[14:34]) == 0
    pseudo = b""
    if packet.protocol != 1:
        pseudo = packet.source + packet.destination + struct.pack("!II", len(packet.payload), packet.protocol)
    assert checksum(pseudo + packet.payload) == 0
    return packet


@pytest.mark.parametrize("version", [4, 6])
def test_a_syn_is_refused_with_a_reset(version: int) -> None:
    request = Packet(tcp(CLIENT[version], 40000, SERVER[version], 80, sequence=0xFFFFFFFF))
    frame = refusal(request, OTHER_MAC, POD_MAC)
    assert frame is not None
    answer = valid(frame)
    assert (frame[:6], frame[6:12]) == (OTHER_MAC, POD_MAC)
    assert addresses(answer) == (SERVER[version], CLIENT[version])
    assert struct.unpack("!HHIIBBH", answer.payload[:16]) == (80, 40000, 0, 0, 0x50, 0x14, 0)
    assert refusal(answer, OTHER_MAC, POD_MAC) is None  # or two that reject would never end


@pytest.mark.parametrize("version,kind,code", [(4, 3, 10), (6, 1, 1)])
def test_everything_else_is_refused_with_icmp(version: int, kind: int, code: int) -> None:
    for request in (
        udp(CLIENT[version], 40000, SERVER[version], 53, b"question"),
        ping(CLIENT[version], SERVER[version]),
        ip(CLIENT[version], SERVER[version], 17, bytes(8)).replace(b"\x11", b"\x84", 1),
    ):
        frame = refusal(Packet(request), OTHER_MAC, POD_MAC)
        assert frame is not None
        answer = valid(frame)
        assert addresses(answer) == (SERVER[version], CLIENT[version])
        head = 20 if version == 4 else 40
        assert answer.payload[:2] == bytes((kind, code))
        assert answer.payload[8:] == request[14 : 14 + head + 8]
        assert refusal(answer, OTHER_MAC, POD_MAC) is None


def test_what_goes_to_many_is_not_answered() -> None:
    for target in ("224.0.0.1", "ff02::1", "255.255.255.255"):
        source = "fd00::1" if ":" in target else "10.0.0.1"
        assert refusal(Packet(udp(source, 1, target, 5353)), OTHER_MAC, POD_MAC) is None


@pytest.mark.parametrize("version,protocol", [(4, 1), (6, 58)])
def test_an_icmp_message_of_no_kind_is_not_answered(version: int, protocol: int) -> None:
    empty = ip(CLIENT[version], SERVER[version], protocol, bytes(4))[:-4]
    assert refusal(Packet(empty), OTHER_MAC, POD_MAC) is None


@given(st.binary(max_size=120), st.sampled_from([b"\x08\x00\x45", b"\x86\xdd\x60"]))
def test_anything_is_answered_or_not(data: bytes, kind: bytes) -> None:
    try:
        refusal(Packet(bytes(12) + kind + data), POD_MAC, OTHER_MAC)
    except MalformedPacket:
        pass
