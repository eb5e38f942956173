"""Packets as Open vSwitch hands them over, made for tests."""

from __future__ import annotations

import ipaddress
import struct

from agent.datapath.openflow.codec import fields as f
from agent.datapath.openflow.codec import match as m
from agent.datapath.openflow.codec.events import PacketIn
from agent.datapath.openflow.packetins import Category
from agent.net.frame import frame

POD_MAC, OTHER_MAC = bytes.fromhex("020000000002"), bytes.fromhex("020000000001")


def tcp(source: str, source_port: int, destination: str, port: int, sequence: int = 1000) -> bytes:
    """A SYN."""
    header = struct.pack("!HHIIBBHHH", source_port, port, sequence, 0, 5 << 4, 2, 64240, 0, 0)
    return ip(source, destination, f.PROTO_TCP, header)


def udp(source: str, source_port: int, destination: str, port: int, data: bytes = b"") -> bytes:
    header = struct.pack("!HHHH", source_port, port, 8 + len(data), 0)
    return ip(source, destination, f.PROTO_UDP, header + data)


def ping(source: str, destination: str) -> bytes:
    version = ipaddress.ip_address(source).version
    kind, protocol = (8, f.PROTO_ICMP) if version == 4 else (128, f.PROTO_ICMPV6)
    return ip(source, destination, protocol, struct.pack("!BBHHH", kind, 0, 0, 7, 1) + bytes(56))


def ip(source: str, destination: str, protocol: int, payload: bytes) -> bytes:
    packed = [ipaddress.ip_address(address).packed for address in (source, destination)]
    return frame(POD_MAC, OTHER_MAC, packed[0], packed[1], protocol, payload, 64)


def packet_in(packet: bytes, registers: dict[int, int], in_port: int = 7, table: int = 20) -> PacketIn:
    """Registers by their numbers, as flows have loaded them."""
    metadata = m.match(
        m.in_port(in_port), *(m.reg(number, value) for number, value in registers.items() if value)
    )
    userdata = bytes((Category.POLICY, registers.get(0, 0) >> 25))
    return PacketIn(0, packet, table, 0, 0, userdata, metadata, b"", b"")
