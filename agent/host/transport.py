"""Find the transport device, which carries traffic to other Nodes, with its addresses, subnets and MTU."""

from __future__ import annotations

import ipaddress
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from pyroute2 import IPRoute

from agent.host.gateway import Interface
from agent.net.model import IPAddress, IPNetwork


class MissingPrerequisite(LookupError):
    """A device, address or Node field that another component provides is missing. Startup waits for it."""


@dataclass(frozen=True, slots=True)
class Transport:
    ips: tuple[IPAddress, ...]
    subnets: tuple[IPNetwork, ...]  # derived from the addresses' prefix lengths
    mtu: int


def find_transport(
    ipr: IPRoute,
    interface: str,
    node_ips: tuple[IPAddress, ...],
    gateway: str,
    subnets: tuple[IPNetwork, ...] = (),
) -> Transport:
    """Select the transport device: ``interface`` if set (with its first address of each family), else the
    first device with an address in ``subnets``, else the one with the Node's IP. The gateway is never
    selected. Raises MissingPrerequisite.
    """
    links: dict[int, Any] = {link["index"]: link for link in ipr.get_links()}
    names = {index: link.get("ifname") for index, link in links.items()}
    present = [(address, index) for address, index in _addresses(ipr) if names.get(index) != gateway]
    if interface:
        on_it = [
            entry for entry in present if names.get(entry[1]) == interface and not entry[0].is_link_local
        ]
        if not on_it:
            raise MissingPrerequisite(
                f"The value of transportInterface is {interface!r}: there is no such device with an address."
            )
        return _chosen(on_it, links)
    if subnets:
        within = [entry for entry in present if any(entry[0].ip in subnet for subnet in subnets)]
        if not within:
            raise MissingPrerequisite(
                f"The value of transportInterfaceCIDRs is {', '.join(map(str, subnets))}: no device has an "
                "address there."
            )
        return _chosen([entry for entry in within if entry[1] == within[0][1]], links)
    found = [(address, index) for ip in node_ips for address, index in present if address.ip == ip]
    if found:
        return Transport(node_ips, _subnets([address for address, _ in found]), links[found[0][1]].get("mtu"))
    wanted = " or ".join(str(ip) for ip in node_ips)
    raise MissingPrerequisite(
        f"No network device of this node has the address {wanted}: check the Node's status.addresses, "
        "or name the device in transportInterface."
    )


def _chosen(on_device: list[tuple[Interface, int]], links: Mapping[int, Any]) -> Transport:
    """Build a Transport from a device's first address of each family."""
    first = [next((one for one, _ in on_device if one.version == version), None) for version in (4, 6)]
    addresses = [address for address in first if address is not None]
    mtu = links[on_device[0][1]].get("mtu")
    return Transport(tuple(one.ip for one in addresses), _subnets(addresses), mtu)


def transport_devices(ipr: IPRoute, ips: tuple[IPAddress, ...], gateway: int) -> dict[int, int]:
    """Return the index of the device that has each family's transport address, ignoring the gateway."""
    return {
        address.version: index for address, index in _addresses(ipr) if address.ip in ips and index != gateway
    }


def _addresses(ipr: IPRoute) -> Iterator[tuple[Interface, int]]:
    for message in ipr.get_addr():
        yield ipaddress.ip_interface(f"{message.get('address')}/{message['prefixlen']}"), message["index"]


def _subnets(addresses: list[Interface]) -> tuple[IPNetwork, ...]:
    return tuple(dict.fromkeys(address.network for address in addresses))
