"""Find the transport device, which carries traffic to other Nodes, with its addresses, subnets and MTU."""

from __future__ import annotations

import ipaddress
import socket
from collections.abc import Collection
from dataclasses import dataclass, field

from pyroute2 import IPRoute

from agent.host.dump import HostAddress
from agent.host.localaddresses import Role, local_addresses
from agent.net.model import IPAddress, IPNetwork

_ROLES = Role.NODE | Role.LOOPBACK


class MissingPrerequisite(LookupError):
    """A device, address or Node field that another component provides is missing. Startup waits for it."""


@dataclass(frozen=True, slots=True)
class Transport:
    ips: tuple[IPAddress, ...]
    subnets: tuple[IPNetwork, ...]  # derived from the addresses' prefix lengths
    mtu: int
    device: int = field(default=0, compare=False)  # the interface index


def find_transport(
    ipr: IPRoute,
    interface: str,
    node_ips: tuple[IPAddress, ...],
    gateway: str,
    subnets: tuple[IPNetwork, ...] = (),
    preferred: Collection[IPAddress] = (),
) -> Transport:
    """Select the transport device: ``interface`` if set (with its first address of each family), else the
    first device with an address in ``subnets``, else the one with the Node's IP. ``preferred`` addresses
    count as first. The gateway and Egress IPs are never selected. Raises MissingPrerequisite and OSError.
    """
    present = sorted(local_addresses(_ROLES, gateway), key=lambda each: each.ip not in preferred)
    if interface:
        names = dict(socket.if_nameindex())
        found = [
            each for each in present if names.get(each.device) == interface and not each.ip.is_link_local
        ]
        problem = (
            f"The value of transportInterface is {interface!r}: there is no such device with an address."
        )
    elif subnets:
        within = [each for each in present if any(each.ip in subnet for subnet in subnets)]
        found = [each for each in within if each.device == within[0].device]
        problem = (
            f"The value of transportInterfaceCIDRs is {', '.join(map(str, subnets))}: no device has an "
            "address there."
        )
    else:
        found = [each for ip in node_ips for each in present if each.ip == ip]
        problem = (
            f"No network device of this node has the address {' or '.join(map(str, node_ips))}: check the "
            "Node's status.addresses and kubelet's --node-ip, or name the device in transportInterface."
        )
    if not found:
        raise MissingPrerequisite(problem)
    if interface or subnets:
        found = _first_of_each_family(found)
        node_ips = tuple(each.ip for each in found)
    networks = dict.fromkeys(ipaddress.ip_network((each.ip, each.prefix_length), False) for each in found)
    (link,) = ipr.get_links(found[0].device)
    return Transport(node_ips, tuple(networks), link.get("mtu"), found[0].device)


def _first_of_each_family(addresses: list[HostAddress]) -> list[HostAddress]:
    by_version = {each.ip.version: each for each in reversed(addresses)}
    return [by_version[version] for version in sorted(by_version)]


def transport_devices(ipr: IPRoute, ips: tuple[IPAddress, ...], gateway: int) -> dict[int, int]:
    """Return the index of the device that has each family's transport address, ignoring the gateway."""
    found = local_addresses(_ROLES)
    return {each.ip.version: each.device for each in found if each.ip in ips and each.device != gateway}
