"""Build and parse the Ethernet frames of traced packets."""

from __future__ import annotations

import struct

from agent.datapath.openflow.codec.fields import PROTO_ICMP, PROTO_ICMPV6, PROTO_SCTP, PROTO_TCP, PROTO_UDP
from agent.features.traceflow.model import TracedPacket
from agent.net.frame import frame
from agent.net.packet import Packet, address
from apis.antrea.traceflows import (
    CapturedPacket,
    ICMPHeader,
    IPHeader,
    IPv6Header,
    TCPHeader,
    TransportHeader,
    UDPHeader,
)

_ECHO_REQUEST = {PROTO_ICMP: 8, PROTO_ICMPV6: 128}
_TCP, _UDP, _ICMP = struct.Struct("!HHIIBBHHH"), struct.Struct("!HHHH"), struct.Struct("!BBHHH")
_SCTP_INIT = struct.Struct("!HHIIBBHIIHHI")  # the common header, and a chunk that opens an association


def made(packet: TracedPacket, to_mac: bytes, from_mac: bytes) -> bytes:
    """Build the Ethernet frame to inject. The packet's addresses and protocol must be set."""
    assert packet.source is not None
    assert packet.destination is not None
    assert packet.protocol is not None
    return frame(
        to_mac,
        from_mac,
        packet.source.packed,
        packet.destination.packed,
        packet.protocol,
        _payload(packet),
        packet.ttl,
        flags=packet.ip_flags,
    )


def _payload(packet: TracedPacket) -> bytes:
    """Return the transport header without data; empty for unsupported protocols."""
    source, destination = packet.source_port, packet.destination_port
    if packet.protocol == PROTO_TCP:
        return _TCP.pack(source, destination, 0, 0, 5 << 4, packet.tcp_flags or 0, 65535, 0, 0)
    if packet.protocol == PROTO_UDP:
        return _UDP.pack(source, destination, _UDP.size, 0)
    if packet.protocol in _ECHO_REQUEST:
        return _ICMP.pack(_ECHO_REQUEST[packet.protocol], 0, 0, packet.icmp_id, packet.icmp_sequence)
    if packet.protocol == PROTO_SCTP:
        data = _SCTP_INIT.pack(source, destination, 0, 0, 1, 0, 20, 1, 65536, 1, 1, 1)
        return data[:8] + _crc32c(data).to_bytes(4, "little") + data[12:]
    return b""


def _crc32c(data: bytes) -> int:
    """Compute the SCTP checksum (RFC 9260, appendix A), which conntrack requires."""
    value = 0xFFFFFFFF
    for byte in data:
        value ^= byte
        for _ in range(8):
            value = value >> 1 ^ (0x82F63B78 if value & 1 else 0)
    return value ^ 0xFFFFFFFF


def tag_of(packet: Packet) -> int:
    """Return the packet's Traceflow tag, which is its DSCP value."""
    head = packet.frame[packet.network : packet.network + 2]
    return head[1] >> 2 if packet.version == 4 else (head[0] & 15) << 2 | head[1] >> 6


def captured(packet: Packet) -> CapturedPacket:
    """Extract a live packet's headers for the Traceflow status."""
    head = packet.frame[packet.network :]
    found = CapturedPacket(
        src_ip=address(packet.source)[1],
        dst_ip=address(packet.destination)[1],
        length=packet.length,
        transport_header=_transport(packet),
    )
    if packet.version == 4:
        found.ip_header = IPHeader(packet.protocol, head[8], head[6] >> 5)
    else:
        found.ipv6_header = IPv6Header(packet.protocol, head[7])
    return found


def _transport(packet: Packet) -> TransportHeader:
    """Parse the transport header. The result is empty for non-first fragments and truncated packets."""
    data, source, destination = packet.payload, packet.source_port, packet.destination_port
    if packet.fragment or len(data) < 8:
        return TransportHeader()
    if packet.protocol == PROTO_TCP and len(data) >= _TCP.size:
        return TransportHeader(tcp=TCPHeader(source, destination, data[13]))
    if packet.protocol == PROTO_UDP:
        return TransportHeader(udp=UDPHeader(source, destination))
    if packet.protocol in _ECHO_REQUEST:
        *_, number, sequence = _ICMP.unpack_from(data)
        return TransportHeader(icmp=ICMPHeader(number, sequence))
    return TransportHeader()
