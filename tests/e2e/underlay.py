"""What nodes send to one another, read off the wires between a lab's nodes and its underlay."""

from __future__ import annotations

import ipaddress
import socket
from dataclasses import dataclass
from types import TracebackType

from lab.handle import Lab
from lab.nodes import netns
from tests.support.podnet import inside

ETH_P_ALL = 3
ETHERTYPES = {0x0800: 4, 0x86DD: 6}
UDP, GENEVE_PORT = 17, 6081


@dataclass(frozen=True)
class Packet:
    source: str
    destination: str
    inner: frozenset[str] | None  # in a tunnel: the addresses of the packet that it carries

    @property
    def ends(self) -> frozenset[str]:
        return frozenset((self.source, self.destination))

    @property
    def tunnelled(self) -> bool:
        return self.inner is not None


class Wiretap:
    """Records from ``with`` on. ``packets`` are those of IPv4 and IPv6 that nodes have sent since it was last
    asked, as they left the node."""

    def __init__(self, lab: Lab) -> None:
        with inside(str(netns.path_of(lab.directory.control_netns))):
            self._socket = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(ETH_P_ALL))
        self._socket.setblocking(False)
        self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4 << 20)

    def __enter__(self) -> Wiretap:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._socket.close()

    def packets(self) -> list[Packet]:
        found = []
        while True:
            try:
                frame, (device, ethertype, direction, *_) = self._socket.recvfrom(65535)
            except BlockingIOError:
                return found
            # uN is the wire of the node with index N.
            if device[0] != "u" or not device[1:].isdigit() or direction == socket.PACKET_OUTGOING:
                continue
            if version := ETHERTYPES.get(ethertype):
                found.append(_packet(frame[14:], version))


def _packet(data: bytes, version: int) -> Packet:
    protocol, addresses, payload = (
        (data[9], data[12:20], data[(data[0] & 15) * 4 :])
        if version == 4
        else (data[6], data[8:40], data[40:])
    )
    half = len(addresses) // 2
    inner = None
    if protocol == UDP and int.from_bytes(payload[2:4], "big") == GENEVE_PORT:
        frame = payload[16 + (payload[8] & 63) * 4 :]
        version = ETHERTYPES.get(int.from_bytes(frame[12:14], "big"), 0)
        inner = _packet(frame[14:], version).ends if version else frozenset()
    source, destination = map(ipaddress.ip_address, (addresses[:half], addresses[half:]))
    return Packet(str(source), str(destination), inner)
