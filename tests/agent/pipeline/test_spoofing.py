"""A Pod sends only with its own addresses, also in IPv6 neighbor discovery."""

from __future__ import annotations

import asyncio
import select
import socket
import struct
from ipaddress import ip_address

import pytest

from tests.agent.pipeline.enforcing import Agent
from tests.support.podnet import GATEWAY_MAC, Host, PodNet, inside

pytestmark = pytest.mark.lab

ALL_PROTOCOLS, ALL_NODES, ICMPV6 = 3, "ff02::1", 58


def mac_of(pod: Host) -> str:
    assert pod.interface is not None
    return pod.interface.mac


def frame(macs: tuple[str, str], source: str, destination: str, protocol: int, payload: bytes) -> bytes:
    """Return a frame from ``macs[0]`` to ``macs[1]``, with valid checksums, which conntrack needs."""
    ethernet = bytes.fromhex((macs[1] + macs[0]).replace(":", ""))
    addresses, size = ip_address(source).packed + ip_address(destination).packed, len(payload)
    at = 2 if protocol == ICMPV6 else 6
    payload = (
        payload[:at] + checksum(addresses + struct.pack("!HH", protocol, size) + payload) + payload[at + 2 :]
    )
    if ":" in source:
        return ethernet + struct.pack("!HIHBB", 0x86DD, 6 << 28, size, protocol, 255) + addresses + payload
    header = struct.pack("!BxH4xBB", 0x45, 20 + size, 64, protocol)
    return ethernet + b"\x08\0" + header + checksum(header + addresses) + addresses + payload


def checksum(data: bytes) -> bytes:
    return (-sum(struct.unpack(f"!{len(data) // 2}H", data)) % 0xFFFF or 0xFFFF).to_bytes(2)


def datagram(macs: tuple[str, str], source: str, destination: str) -> bytes:
    return frame(macs, source, destination, socket.IPPROTO_UDP, struct.pack("!3H26x", 5000, 9, 32))


def discovery(macs: tuple[str, str], source: str, kind: int, target: str) -> bytes:
    return frame(macs, source, ALL_NODES, ICMPV6, struct.pack("!B7x", kind) + ip_address(target).packed)


def arriving(source: Host, target: Host, frames: dict[str, bytes], expected: set[str]) -> set[str]:
    """Return the names of the frames that reach the target, a second after the expected ones have."""
    with inside(target.namespace):
        receiver = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(ALL_PROTOCOLS))
    with inside(source.namespace):
        sender = socket.socket(socket.AF_PACKET, socket.SOCK_RAW)
        sender.bind(("eth0", 0))
    seen: set[str] = set()
    with receiver, sender:
        for _ in range(30):
            complete = expected <= seen
            for each in frames.values():
                sender.send(each)
            while select.select([receiver], [], [], 1 if complete else 0.2)[0]:
                data = receiver.recv(2048)
                seen |= {name for name, each in frames.items() if each == data}
            if complete:
                break
    return seen


async def test_spoofed_addresses_are_dropped(net: PodNet, agent: Agent) -> None:
    a, b, c = net.hosts.values()
    frames = {}
    for version in (4, 6):
        own, other, there = a.ip(version), c.ip(version), b.ip(version)
        frames[f"own IPv{version}"] = datagram((mac_of(a), mac_of(b)), own, there)
        frames[f"another IPv{version}"] = datagram((mac_of(a), mac_of(b)), other, there)
        frames[f"another MAC, IPv{version}"] = datagram((mac_of(c), mac_of(b)), own, there)
    expected = {"own IPv4", "own IPv6"}
    assert await asyncio.to_thread(arriving, a, b, frames, expected) == expected


async def test_a_pod_advertises_only_its_own_addresses(net: PodNet, agent: Agent) -> None:
    a, b, c = net.hosts.values()
    macs = mac_of(a), "33:33:00:00:00:01"
    frames = {
        "own": discovery(macs, a.ip(6), 136, a.ip(6)),
        "link-local": discovery(macs, "fe80::a", 136, "fe80::a"),
        "solicitation": discovery(macs, "fe80::a", 135, c.ip(6)),
        "another Pod": discovery(macs, a.ip(6), 136, c.ip(6)),
        "the gateway": discovery(macs, "fe80::a", 136, net.gateway.ip(6)),
        "another MAC": discovery((GATEWAY_MAC, macs[1]), "fe80::a", 136, "fe80::a"),
        "a router": discovery(macs, "fe80::a", 134, "::"),
        "a redirect": discovery(macs, "fe80::a", 137, "fe80::a"),
    }
    expected = {"own", "link-local", "solicitation"}
    assert await asyncio.to_thread(arriving, a, b, frames, expected) == expected


async def test_link_local_unicast_is_dropped(net: PodNet, agent: Agent) -> None:
    """No rule would match it: egress rules know the sender and its peers by their other addresses."""
    a, b, _ = net.hosts.values()
    macs = mac_of(a), mac_of(b)
    frames = {
        "Pod addresses": datagram(macs, a.ip(6), b.ip(6)),
        "multicast": datagram((macs[0], "33:33:00:00:00:01"), "fe80::a", ALL_NODES),
        "source": datagram(macs, "fe80::a", b.ip(6)),
        "destination": datagram(macs, a.ip(6), "fe80::b"),
    }
    expected = {"Pod addresses", "multicast"}
    assert await asyncio.to_thread(arriving, a, b, frames, expected) == expected
