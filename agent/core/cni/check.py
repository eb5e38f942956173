"""CNI CHECK: verify that a Pod's network is still as ADD set it up."""

from __future__ import annotations

import asyncio
from collections.abc import Collection

from agent.core.cni.dependencies import CNIDependencies, listed
from agent.core.cni.errors import CHECK_INTERFACE_FAILURE, IPAM_FAILURE, CNIError
from agent.core.cni.requests import Request
from agent.host import veth
from agent.host.netlink import NetworkNamespaceGone
from agent.net.model import IPInterface


async def check(
    parts: CNIDependencies, request: Request, previous: Collection[IPInterface], mac: str
) -> None:
    """Verify the attachment. Raises CNIError (103) for the first difference from what ADD set up."""
    interface = parts.existing(request)
    if interface is None:
        raise CNIError(
            CHECK_INTERFACE_FAILURE,
            f"The container {request.container_id} has no interface {request.ifname} here",
        )
    addresses, gateways = parts.addressing(interface.ips, interface.subnet)
    if set(addresses) != set(previous):
        raise CNIError(
            CHECK_INTERFACE_FAILURE,
            f"prevResult has the addresses {listed(previous)}, the agent gave {listed(addresses)}",
        )
    if mac and mac.lower() != interface.mac:
        raise CNIError(
            CHECK_INTERFACE_FAILURE,
            f"prevResult has the MAC address {mac}, the agent gave {interface.mac}",
        )
    port = parts.bridge.port(interface.name)
    if port is None or port.ofport != interface.ofport:
        raise CNIError(CHECK_INTERFACE_FAILURE, f"The OVS port {interface.name} is missing or was renumbered")
    try:
        await parts.netlink.run(
            lambda ipr: veth.check(ipr, request.ifname, interface.mac, addresses, gateways), request.netns
        )
        host_mac = await parts.netlink.run(lambda ipr: veth.mac_address(ipr, interface.name))
    except (veth.WrongInterface, NetworkNamespaceGone, OSError, TimeoutError) as error:
        raise CNIError(CHECK_INTERFACE_FAILURE, f"Not as ADD left it: {error}") from error
    if host_mac is None:
        raise CNIError(CHECK_INTERFACE_FAILURE, f"The network device {interface.name} is missing")
    reserved = await asyncio.to_thread(parts.ipam.addresses, request.container_id, request.ifname)
    if interface.subnet is None and set(reserved) != set(interface.ips):
        raise CNIError(IPAM_FAILURE, f"The addresses of container {request.container_id} are not reserved")
