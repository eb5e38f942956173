"""The kernel runs each compiled filter, and passes exactly the frames that the spec describes."""

from __future__ import annotations

import itertools
import socket
from contextlib import suppress
from ipaddress import ip_address
from typing import Any

import msgspec
import pytest

from agent.features.packetcapture import bpf, filters
from apis.antrea.packetcaptures import MAX_ALTERNATIVES, PacketCaptureSpec
from tests.agent.packetcapture.wire import Frame

HOSTS = {4: ("10.0.0.1", "10.0.0.2", "10.0.0.3"), 6: ("fd00::1", "fd00::2", "fd00::3")}
FRAMES = {
    frame: frame.encode()
    for hosts in HOSTS.values()
    for pair in itertools.permutations(hosts, 2)
    for protocol in (1, 6, 17, 58)
    for numbers in ((3, 1), (1, 3), (3, 3), (8, 0), (128, 0))
    for flags in (2, 18, 16, 1)
    for frame in [Frame(*pair, protocol, *numbers, flags)]
}
SYN_OR_FIN = [{"value": 2, "mask": 18}, {"value": 1}]
MOST = [{"type": 100 + number, "code": number % 2} for number in range(MAX_ALTERNATIVES)]
# versions, protocol, transport header, and whether a frame from the source matches
CASES: list[tuple[tuple[int, ...], Any, Any, Any]] = [
    ((4, 6), None, {}, lambda f: True),
    ((4, 6), "Udp", {}, lambda f: f.protocol == 17),
    ((4, 6), None, {"udp": {"srcPort": 3}}, lambda f: f[2:4] == (17, 3)),
    ((4, 6), 6, {"tcp": {"srcPort": 3, "dstPort": 1}}, lambda f: f[2:5] == (6, 3, 1)),
    ((4, 6), "TCP", {"tcp": {"flags": SYN_OR_FIN}}, lambda f: f.protocol == 6 and f.flags in (1, 2)),
    (
        (4,),
        "ICMP",
        {"icmp": {"messages": [{"type": "icmp-echo"}, {"type": 3, "code": 1}]}},
        lambda f: f[2:5] in ((1, 8, 0), (1, 3, 1)),
    ),
    ((6,), None, {"icmpv6": {"messages": [{"type": "icmpv6-unreach"}]}}, lambda f: f[2:4] == (58, 1)),
    ((6,), 58, {"icmpv6": {"messages": MOST}}, lambda f: f[2:4] == (58, 128)),
]


def spec_of(**fields: Any) -> PacketCaptureSpec:
    spec = msgspec.convert({"captureConfig": {"firstN": {"number": 1}}, **fields}, PacketCaptureSpec)
    spec.validate()
    return spec


def passed(expression: str) -> set[Frame]:
    sender, receiver = socket.socketpair(type=socket.SOCK_DGRAM)
    found = set()
    with sender, receiver:
        bpf.attach(receiver, expression)
        for frame, data in FRAMES.items():
            sender.send(data)
            with suppress(BlockingIOError):
                receiver.recv(1, socket.MSG_DONTWAIT)
                found.add(frame)
    return found


def reverse(frame: Frame) -> Frame:
    if frame.protocol in (6, 17):
        frame = frame._replace(first=frame.second, second=frame.first)
    return frame._replace(source=frame.destination, destination=frame.source)


@pytest.mark.lab  # for libpcap
@pytest.mark.parametrize(("versions", "protocol", "header", "matches"), CASES)
def test_filters_in_every_direction(versions: tuple[int], protocol: Any, header: Any, matches: Any) -> None:
    for version in versions:
        packet = {"ipFamily": f"IPv{version}", "protocol": protocol, "transportHeader": header}
        one, two, _ = HOSTS[version]
        for peers in (one, two), (one, None), (None, two):

            def expected(frame: Frame, peers: Any = peers) -> bool:
                return peers[0] in (None, frame[0]) and peers[1] in (None, frame[1]) and matches(frame)

            there, back = set(filter(expected, FRAMES)), {f for f in FRAMES if expected(reverse(f))}
            assert there
            directions = {"SourceToDestination": there, "DestinationToSource": back, "Both": there | back}
            for direction, frames in directions.items():
                spec = spec_of(packet=packet, direction=direction)
                assert passed(filters.expression(spec, *(ip and ip_address(ip) for ip in peers))) == frames


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"captureConfig": {"firstN": {"number": 0}}}, "must be 1 or more"),
        ({"packet": {"protocol": "tcp or udp"}}, "invalid protocol string"),
        ({"packet": {"protocol": 256}}, "between 0 and 255"),
        ({"packet": {"protocol": "ICMPv6"}}, "ICMP for IPv4"),
        ({"packet": {"protocol": "UDP", "transportHeader": {"tcp": {}}}}, "disagree"),
        ({"packet": {"transportHeader": {"icmp": {"messages": [{"type": "8 or ip"}]}}}}, "invalid ICMP type"),
        ({"packet": {"transportHeader": {"icmp": {"messages": MOST * 2}}}}, "at most 32"),
        ({"packet": {"transportHeader": {"tcp": {"flags": [{"value": 3, "mask": 1}]}}}}, "outside of its"),
        ({"source": {"ip": "fd00::1"}}, "not an IPv4 address"),
        ({"source": {"ip": "fd00::1% or ip"}, "packet": {"ipFamily": "IPv6"}}, "not an IPv6 address"),
        ({"source": {"ip": "web"}}, "does not appear to be"),
    ],
)
def test_invalid_specs_are_rejected(fields: dict[str, Any], message: str) -> None:
    with pytest.raises(ValueError, match=message):
        spec_of(**fields)
