"""Multicast senders and receivers in a lab's network namespaces."""

from __future__ import annotations

import itertools
import select
import socket
import time
from contextlib import suppress
from typing import NamedTuple

from agent.features.multicast import igmp
from lab.addressing import OUTSIDE
from lab.handle import Lab
from lab.inventory import LabPod
from lab.nodes import netns
from tests.support.patience import stretched
from tests.support.podnet import inside
from tests.support.waiting import wait_until

PORT = 5000
UNBLOCK_SOURCE, BLOCK_SOURCE, ADD_SOURCE, DROP_SOURCE = range(37, 41)  # socket options
_serials = itertools.count(1)


class Host(NamedTuple):
    netns: str
    ip: str

    @classmethod
    def of(cls, pod: LabPod) -> Host:
        assert pod.netns
        return cls(pod.netns, str(pod.ip(4)))

    @classmethod
    def outside(cls, lab: Lab) -> Host:
        return cls(str(netns.path_of(lab.directory.control_netns)), OUTSIDE[4])

    def open(self, kind: int = socket.SOCK_DGRAM, protocol: int = 0) -> socket.socket:
        with inside(self.netns):
            made = socket.socket(socket.AF_INET, kind, protocol)
        made.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_IF, socket.inet_aton(self.ip))
        made.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_TTL, 3)
        return made

    def join(self, group: str, *sources: str) -> socket.socket:
        """Return a socket that is a member, by default for any source, until it is closed."""
        made = self.open()
        made.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        made.bind((group, PORT))
        if sources:
            self.change(made, ADD_SOURCE, *sources)
        else:
            request = socket.inet_aton(group) + socket.inet_aton(self.ip)
            made.setsockopt(socket.IPPROTO_IP, socket.IP_ADD_MEMBERSHIP, request)
        return made

    def change(self, member: socket.socket, option: int, *sources: str) -> None:
        for source in sources:
            request = b"".join(map(socket.inet_aton, (member.getsockname()[0], self.ip, source)))
            member.setsockopt(socket.IPPROTO_IP, option, request)

    def send(self, group: str, *payloads: bytes) -> None:
        with self.open() as sender:
            for payload in payloads:
                sender.sendto(payload, (group, PORT))


class Router:
    """Follows one host's IGMPv3 reports for a group. Sends no queries, so it needs every change."""

    def __init__(self, at: Host, reporter: Host, group: str) -> None:
        self._reporter, self._group = reporter.ip, socket.inet_aton(group)
        self._mode, self._sources = "include", set[str]()
        self._socket = at.open(socket.SOCK_RAW, socket.IPPROTO_IGMP)
        request = socket.inet_aton("224.0.0.22") + socket.inet_aton(at.ip)
        self._socket.setsockopt(socket.IPPROTO_IP, socket.IP_ADD_MEMBERSHIP, request)
        self.history: list[tuple[str, set[str]]] = []

    def state(self) -> tuple[str, set[str]]:
        for packet, sender in drain(self._socket):
            for record in igmp.parse(bytes(12) + b"\x08\0" + packet).records:
                if (sender, record.group.to_bytes(4)) == (self._reporter, self._group):
                    self._apply(record.type, {socket.inet_ntoa(each.to_bytes(4)) for each in record.sources})
        return self._mode, self._sources

    def _apply(self, kind: int, sources: set[str]) -> None:
        if kind in (igmp.TO_INCLUDE, igmp.TO_EXCLUDE):
            self._mode, self._sources = "include" if kind == igmp.TO_INCLUDE else "exclude", sources
        elif (kind == igmp.ALLOW_SOURCES) == (self._mode == "include"):
            self._sources = self._sources | sources
        else:
            self._sources = self._sources - sources
        self.history.append((self._mode, self._sources))

    def expect(self, mode: str, *sources: str) -> None:
        wait_until(self.state, equals=(mode, set(sources)))

    def close(self) -> None:
        self._socket.close()


def new_group() -> str:
    return "239.7.{}.{}".format(*divmod(next(_serials), 256))


def drain(receiver: socket.socket) -> list[tuple[bytes, str]]:
    """Return the payload and source address of each queued datagram."""
    received = []
    with suppress(BlockingIOError):
        while True:
            payload, source = receiver.recvfrom(65535, socket.MSG_DONTWAIT)
            received.append((payload, source[0]))
    return received


def reach(sender: Host, receiver: socket.socket, size: int = 0) -> list[tuple[bytes, str]]:
    """Send a new marker until it arrives, and return everything that the receiver got."""
    marker, group = (b"marker %d" % next(_serials)).ljust(size), receiver.getsockname()[0]
    deadline = time.monotonic() + stretched(60)
    received: list[tuple[bytes, str]] = []
    while marker not in dict(received):
        assert time.monotonic() < deadline, f"nothing from {sender.ip} to {group} has arrived"
        sender.send(group, marker)
        select.select([receiver], [], [], 0.1)
        received += drain(receiver)
    return received


def delivers_once(sender: Host, *receivers: socket.socket) -> list[str]:
    """Assert that each receiver gets each packet exactly once. Return the source address that each sees."""
    for receiver in receivers:
        reach(sender, receiver)
    for receiver in receivers:
        drain(receiver)
    payloads = [b"data %d" % number for number in range(5)]
    sender.send(receivers[0].getsockname()[0], *payloads)
    sources = []
    for receiver in receivers:
        received = reach(sender, receiver) + reach(sender, receiver)
        data = sorted(each for each in received if each[0] in payloads)
        assert [payload for payload, _ in data] == payloads
        sources.append(data[0][1])
    return sources
