"""Build and parse ARP and IPv6 neighbor discovery frames (RFC 826, 4861, 5227).

Addresses are packed bytes: 6 for a MAC address, 4 or 16 for an IP address.
"""

from __future__ import annotations

import struct

import msgspec

from agent.net.frame import checksum, frame
from agent.net.protocols import ETH_ARP, PROTO_ICMPV6

_BROADCAST = b"\xff" * 6
_ALL_NODES = bytes.fromhex("ff020000000000000000000000000001")
_SOLICITED_NODE = bytes.fromhex("ff0200000000000000000001ff")
_ARP = struct.Struct("!HHBBH6s4s6s4s")
_ARP_OF_IPV4 = (1, 0x0800, 6, 4)
_REQUEST, _REPLY = 1, 2
_SOLICITATION, _ADVERTISEMENT = 135, 136
_SOLICITED, _OVERRIDE = 0x40000000, 0x20000000
_FROM_MAC, _TO_MAC = 1, 2  # options: the sender's MAC address, the target's


class NeighborRequest(msgspec.Struct, frozen=True):
    """An ARP request or neighbor solicitation for ``target``."""

    target: bytes
    source: bytes  # all zero in a duplicate address detection probe
    mac: bytes  # the destination of the reply


def announcement(mac: bytes, ip: bytes) -> bytes:
    """Build a gratuitous ARP request, or an unsolicited neighbor advertisement with the Override flag."""
    if len(ip) == 4:
        return _arp(_BROADCAST, _REQUEST, mac, ip, b"\0" * 6, ip)
    return _advertisement(mac, ip, _BROADCAST, _ALL_NODES, _OVERRIDE)


def question(mac: bytes, ip: bytes, source: bytes) -> bytes:
    """Build an ARP request or neighbor solicitation for ``ip``. The reply is unicast to ``mac`` and leaves
    other hosts' caches unchanged; for IPv6, this requires that ``source`` belongs to the sender.
    """
    if len(ip) == 4:
        return _arp(_BROADCAST, _REQUEST, mac, source, b"\0" * 6, ip)
    group = solicited_node(ip)
    body = struct.pack("!BBHI", _SOLICITATION, 0, 0, 0) + ip + struct.pack("!BB", _FROM_MAC, 1) + mac
    return frame(b"\x33\x33" + group[-4:], mac, source, group, PROTO_ICMPV6, body, 255)


def answer(question: NeighborRequest, mac: bytes) -> bytes:
    if len(question.target) == 4:
        return _arp(question.mac, _REPLY, mac, question.target, question.mac, question.source)
    if not any(question.source):  # duplicate address detection: reply to all nodes
        return _advertisement(mac, question.target, question.mac, _ALL_NODES, _OVERRIDE)
    return _advertisement(mac, question.target, question.mac, question.source, _SOLICITED | _OVERRIDE)


def read_question(data: bytes) -> NeighborRequest | None:
    """Parse an ARP request or neighbor solicitation from an untagged Ethernet frame.

    Returns None for other frames, malformed frames and gratuitous ARP.
    """
    kind = data[12:14]
    if kind == b"\x08\x06" and len(data) >= 14 + _ARP.size:
        *form, operation, _, source, _, target = _ARP.unpack_from(data, 14)
        if tuple(form) == _ARP_OF_IPV4 and operation == _REQUEST and source != target:
            return NeighborRequest(target, source, data[6:12])
    elif kind == b"\x86\xdd" and len(data) >= 14 + 40 + 24:
        length, protocol, hops = struct.unpack_from("!HBB", data, 18)
        body = data[54 : 54 + length]
        if protocol != PROTO_ICMPV6 or hops != 255 or len(body) != length or length < 24:
            return None  # 255: it was not forwarded, so it comes from this link
        if body[:2] != bytes((_SOLICITATION, 0)):
            return None
        if checksum(data[22:54] + struct.pack("!II", length, protocol) + body):
            return None
        return NeighborRequest(body[8:24], data[22:38], _sender(body[24:]) or data[6:12])
    return None


def solicited_node(ip: bytes) -> bytes:
    """Return the solicited-node multicast group of an IPv6 address."""
    return _SOLICITED_NODE + ip[-3:]


def _sender(options: bytes) -> bytes | None:
    while len(options) >= 8 and options[1]:
        if options[0] == _FROM_MAC:
            return options[2:8]
        options = options[options[1] * 8 :]
    return None


def _arp(to: bytes, operation: int, mac: bytes, ip: bytes, target_mac: bytes, target: bytes) -> bytes:
    return (
        to
        + mac
        + ETH_ARP.to_bytes(2, "big")
        + _ARP.pack(*_ARP_OF_IPV4, operation, mac, ip, target_mac, target)
    )


def _advertisement(mac: bytes, ip: bytes, to: bytes, destination: bytes, flags: int) -> bytes:
    if destination == _ALL_NODES:
        to = b"\x33\x33" + destination[-4:]
    body = struct.pack("!BBHI", _ADVERTISEMENT, 0, 0, flags) + ip + struct.pack("!BB", _TO_MAC, 1) + mac
    return frame(to, mac, ip, destination, PROTO_ICMPV6, body, 255)
