"""Frames to capture, a veth pair to send them through, and tshark to read the result."""

from __future__ import annotations

import secrets
import socket
import struct
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from ipaddress import ip_address
from typing import NamedTuple

from tests.support.ovs import Namespace
from tests.support.podnet import inside

DEVICE = "host0"


class Frame(NamedTuple):
    source: str = "10.0.0.1"
    destination: str = "10.0.0.2"
    protocol: int = 17
    first: int = 1  # the source port or ICMP type
    second: int = 2  # the destination port or ICMP code
    flags: int = 0
    size: int = 20  # of the IP payload

    def encode(self) -> bytes:
        layout = "!HH8xBB" if self.protocol in (6, 17) else "!BB10xBB"
        payload = struct.pack(layout, self.first, self.second, 0x50, self.flags).ljust(self.size, b"\0")
        if ":" in self.source:
            header = struct.pack("!HIHBB", 0x86DD, 6 << 28, self.size, self.protocol, 64)
        else:
            header = struct.pack("!HBxH4xBBxx", 0x0800, 0x45, 20 + self.size, 64, self.protocol)
        addresses = ip_address(self.source).packed + ip_address(self.destination).packed
        return b"\x02" * 12 + header + addresses + payload


@contextmanager
def veth_pair() -> Iterator[socket.socket]:
    """Move this thread into a new network namespace, and yield a socket whose frames arrive at DEVICE."""
    with Namespace(f"capture-{secrets.token_hex(4)}") as namespace, inside(namespace.path):
        namespace.run("ip", "link", "add", DEVICE, "up", "type", "veth", "peer", "name", "pod0")
        namespace.run("ip", "link", "set", "pod0", "up")
        with socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0) as sock:
            sock.bind(("pod0", 0))
            yield sock


def tshark(data: bytes, *fields: str) -> list[tuple[str, ...]]:
    """Return the non-empty fields of each packet. Fails if the file is damaged or cut short."""
    command = ["tshark", "-n", "-r", "-", "-T", "fields", *(f"-e{field}" for field in fields)]
    done = subprocess.run(command, input=data, capture_output=True, check=False)
    assert done.returncode == 0, done.stderr
    return [tuple(line.split()) for line in done.stdout.decode().splitlines()]
