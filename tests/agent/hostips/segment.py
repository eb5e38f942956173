"""Hosts on one Ethernet segment: network namespaces, with a bridge in another one between them.

with Segment("aohi") as segment:
    node = segment.add("a", 1)         # eth0 with 192.0.2.1/24 and 2001:db8::1/64
"""

from __future__ import annotations

import asyncio
import ipaddress
import json
import socket
import time
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from types import TracebackType
from typing import Any

from agent.features.egress.hostips import HostAddresses
from agent.features.egress.model import Subnet
from agent.host.netlink import Netlink
from agent.net.model import IPAddress, NodeConfig
from tests.support.ovs import Namespace, unique
from tests.support.podnet import inside

PATIENCE = 60.0


class Segment:
    def __init__(self, prefix: str) -> None:
        self._prefix = prefix
        self._stack: list[Namespace] = []
        self._switch = Namespace(unique(f"{prefix}-switch"))

    def __enter__(self) -> Segment:
        self._stack.append(self._switch.create())
        self._switch.run("ip", "link", "add", "segment", "type", "bridge", "mcast_snooping", "0")
        self._switch.run("ip", "link", "set", "segment", "up")
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        for namespace in reversed(self._stack):
            namespace.delete()

    def add(self, name: str, number: int) -> Namespace:
        host = Namespace(unique(f"{self._prefix}-{name}")).create()
        self._stack.append(host)
        port = f"to-{name}"
        self._switch.run(
            "ip", "link", "add", port, "type", "veth", "peer", "name", "eth0", "netns", host.name
        )
        self._switch.run("ip", "link", "set", port, "master", "segment", "up")
        host.run("ip", "link", "set", "eth0", "up")
        host.run("ip", "addr", "add", f"192.0.2.{number}/24", "dev", "eth0")
        host.run("ip", "addr", "add", f"2001:db8::{number}/64", "dev", "eth0", "nodad")
        return host


def node_config(number: int, *, userspace_datapath: bool = False) -> NodeConfig:
    return NodeConfig(
        name=f"n{number}",
        transport_ips=(ip(f"192.0.2.{number}"), ip(f"2001:db8::{number}")),
        pod_cidrs=(),
        gateway_name="antrea-gw0",
        gateway_mac="",
        gateway_ips=(),
        gateway_ofport=2,
        tunnel_ofport=1,
        userspace_datapath=userspace_datapath,
    )


async def netlink_in(namespace: Namespace) -> Netlink:
    """Its thread is born in the namespace and stays there, with all sockets that it opens."""
    netlink = Netlink()
    with inside(namespace.path):
        born = asyncio.create_task(netlink.run(lambda _: None))
        await asyncio.sleep(0)
    await born
    return netlink


@asynccontextmanager
async def addresses_of(
    namespace: Namespace, node: NodeConfig, **options: Any
) -> AsyncIterator[HostAddresses]:
    """HostAddresses as an agent in that namespace has it, running."""
    netlink = await netlink_in(namespace)
    host = HostAddresses(netlink, node, **options)
    running = asyncio.create_task(host.run())
    try:
        yield host
    finally:
        running.cancel()
        await asyncio.gather(running, return_exceptions=True)
        netlink.close()


def ip(text: str) -> IPAddress:
    return ipaddress.ip_address(text)


def wanted(*ips: str, subnet: Subnet | None = None) -> Mapping[IPAddress, Subnet | None]:
    return {ip(each): subnet for each in ips}


async def reaches(client: Namespace, address: str, patience: int = 5) -> bool:
    """Whether one ping is answered, ARP or neighbour discovery included."""
    command = client.command("ping", "-c", "1", "-W", str(patience), address)
    process = await asyncio.create_subprocess_exec(
        *command, stdout=asyncio.subprocess.DEVNULL, stderr=asyncio.subprocess.DEVNULL
    )
    return await asyncio.wait_for(process.wait(), PATIENCE) == 0


class Ear:
    """Hears all frames that arrive at a device."""

    def __init__(self, namespace: Namespace, device: str = "eth0") -> None:
        with inside(namespace.path):
            self._socket = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(3))
        self._socket.setblocking(False)
        self._socket.bind((device, 3))
        self.heard: list[tuple[float, bytes]] = []

    def __enter__(self) -> Ear:
        return self

    def __exit__(self, *_: object) -> None:
        self._socket.close()

    def listen(self) -> list[bytes]:
        """All frames until now, sent ones left out."""
        while True:
            try:
                data, address = self._socket.recvfrom(2048)
            except BlockingIOError:
                return [frame for _, frame in self.heard]
            if address[2] != socket.PACKET_OUTGOING:
                self.heard.append((time.monotonic(), data))

    def count(self, frame: bytes) -> int:
        return self.listen().count(frame)


def mac_of(namespace: Namespace, device: str = "eth0") -> bytes:
    (link,) = json.loads(namespace.run("ip", "-j", "link", "show", device))
    return bytes.fromhex(link["address"].replace(":", ""))


def neighbour(namespace: Namespace, address: str) -> bytes | None:
    """The MAC address that a host believes an address has."""
    for entry in json.loads(namespace.run("ip", "-j", "neigh", "show", "to", address) or "[]"):
        if "lladdr" in entry:
            return bytes.fromhex(entry["lladdr"].replace(":", ""))
    return None


def on_links(namespace: Namespace) -> dict[str, set[str]]:
    """Global addresses by link, of those links that have any."""
    found = {}
    for link in json.loads(namespace.run("ip", "-j", "addr", "show")):
        addresses = {
            f"{one['local']}/{one['prefixlen']}" for one in link["addr_info"] if one["scope"] == "global"
        }
        if addresses:
            found[link["ifname"]] = addresses
    return found
