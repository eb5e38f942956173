"""SCTP for Services goes into the bridge where that balances it, and else to kube-proxy."""

from __future__ import annotations

import re
import socket
import struct
from collections.abc import Iterator
from dataclasses import replace

import pytest

from agent.features.proxy.model import Frontend, FrontendType
from tests.agent.proxy.hostworld import (
    EXTERNAL_IP,
    NODE,
    NODE_IP,
    NODE_PORT,
    PORT,
    World,
    connect,
    ip,
    service,
    world,
)
from tests.support.podnet import inside
from tests.support.waiting import eventually

pytestmark = pytest.mark.lab

# The first chain sees connections that are tracked and that nobody has translated, the second all others.
KUBE_PROXY = """
table inet kube-proxy {
  chain services { type nat hook prerouting priority dstnat; meta l4proto sctp counter drop; }
  chain bridge_side { type filter hook forward priority filter; meta l4proto sctp counter drop; }
}
"""


@pytest.fixture(scope="module")
def there() -> Iterator[World]:
    with world("aopc") as made:
        yield made


def init(port: int) -> bytes:
    """The first packet of an association (RFC 9260), with its CRC32c."""
    head, chunk = struct.pack("!HHI", 5000, port, 0), struct.pack("!BBHIIHHI", 1, 0, 20, 1, 1500, 1, 1, 1)
    crc = 0xFFFFFFFF
    for byte in head + bytes(4) + chunk:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ (0x82F63B78 if crc & 1 else 0)
    return head + struct.pack("<I", crc ^ 0xFFFFFFFF) + chunk


async def who_gets(there: World, address: str, port: int) -> str:
    def counted() -> list[int]:
        listing = there.node.run("nft", "list", "table", "inet", "kube-proxy")
        return [int(packets) for packets in re.findall(r"packets (\d+)", listing)]

    there.node.run("nft", KUBE_PROXY)
    try:
        with inside(there.client.path):
            family = socket.AF_INET6 if ":" in address else socket.AF_INET
            sock = socket.socket(family, socket.SOCK_RAW, socket.IPPROTO_SCTP)
        with sock:
            sock.sendto(init(port), (address, 0))
            await eventually(lambda: any(counted()), in_thread=True)
        return "kube-proxy" if counted()[0] else "the bridge"
    finally:
        there.node.run("nft", "delete", "table", "inet", "kube-proxy")


@pytest.mark.parametrize("version", [4, 6])
@pytest.mark.parametrize(("userspace", "expected"), [(True, "kube-proxy"), (False, "the bridge")])
async def test_sctp_goes_to_whoever_balances_it(
    there: World, version: int, userspace: bool, expected: str
) -> None:
    """Given an external address that has a port for TCP as well."""
    tcp = service(version, Frontend(FrontendType.LOAD_BALANCER, ip(EXTERNAL_IP[version]), PORT), port="tcp")
    with there.agent(node=replace(NODE, userspace_datapath=userspace)) as agent:
        agent.apply({**service(version, protocol="SCTP"), **tcp})
        assert connect(there.client, EXTERNAL_IP[version], PORT, timeout=20)
        places = (NODE_IP[version], NODE_PORT), (EXTERNAL_IP[version], PORT)
        assert [await who_gets(there, *place) for place in places] == [expected] * 2
