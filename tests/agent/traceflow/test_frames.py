"""Packets are made as they are asked for, and read back as what they are."""

from __future__ import annotations

import ipaddress
from typing import Any

import msgspec
from hypothesis import given
from hypothesis import strategies as st

from agent.features.traceflow import frames
from agent.features.traceflow.model import TracedPacket
from agent.net.frame import checksum
from agent.net.model import IPAddress
from agent.net.packet import Packet

PORT = st.integers(1, 65535)
MACS = bytes(range(6)), bytes(range(6, 12))


@st.composite
def packets(draw: st.DrawFn) -> TracedPacket:
    version = draw(st.sampled_from([4, 6]))
    addresses: st.SearchStrategy[IPAddress] = st.ip_addresses(v=4) if version == 4 else st.ip_addresses(v=6)
    return TracedPacket(
        version,
        draw(addresses),
        draw(addresses),
        draw(st.sampled_from([1 if version == 4 else 58, 6, 17, 132, 250])),
        draw(PORT),
        draw(PORT),
        draw(st.integers(0, 255)),
        draw(st.integers(1, 255)),
        draw(st.integers(0, 7)),
        draw(PORT),
        draw(PORT),
    )


@given(packets())
def test_what_is_made_is_what_is_read(wanted: TracedPacket) -> None:
    frame = frames.made(wanted, *MACS)
    assert frame[:12] == b"".join(MACS)
    packet = Packet(frame)
    found: dict[str, Any] = msgspec.to_builtins(frames.captured(packet))
    assert ipaddress.ip_address(found["srcIP"]) == wanted.source
    assert ipaddress.ip_address(found["dstIP"]) == wanted.destination
    ports = {"srcPort": wanted.source_port, "dstPort": wanted.destination_port}
    transport = {
        1: {"icmp": {"id": wanted.icmp_id, "sequence": wanted.icmp_sequence}},
        6: {"tcp": {**ports, "flags": wanted.tcp_flags}},
        17: {"udp": ports},
    }
    transport[58] = transport[1]
    assert found.get("transportHeader", {}) == transport.get(wanted.protocol or 0, {})
    head = found["ipHeader" if wanted.version == 4 else "ipv6Header"]
    if wanted.version == 4:
        fields = {"protocol": wanted.protocol, "ttl": wanted.ttl, "flags": wanted.ip_flags}
        assert head == {name: value for name, value in fields.items() if value}
        assert checksum(frame[14:34]) in (0, 0xFFFF)
    else:
        assert head == {"nextHeader": wanted.protocol, "hopLimit": wanted.ttl}


@given(packets(), st.integers(0, 63))
def test_the_tag_is_the_dscp(wanted: TracedPacket, tag: int) -> None:
    frame = bytearray(frames.made(wanted, *MACS))
    if wanted.version == 4:
        frame[15] = tag << 2 | 1
    else:
        frame[14:16] = (0x6000 | tag << 6 | 0x0F).to_bytes(2, "big")
    assert frames.tag_of(Packet(bytes(frame))) == tag


def test_the_checksum_of_sctp() -> None:
    """The examples of RFC 3720, appendix B.4."""
    assert frames._crc32c(bytes(32)) == 0x8A9136AA
    assert frames._crc32c(b"\xff" * 32) == 0x62A8AB43
    assert frames._crc32c(bytes(range(32))) == 0x46DD794E
