"""Reconcile the external IPs on the agent's links (see ``devices``)."""

from __future__ import annotations

import errno
import ipaddress
import os
import socket
from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from typing import Any

from pyroute2 import IPRoute
from pyroute2.netlink.exceptions import NetlinkError

from agent.features.egress.hostips.devices import Device, egress_link, settings_of, transport_of
from agent.features.egress.hostips.egress_vlans import link_of, vlan_link
from agent.features.egress.model import Subnet
from agent.host.dump import FOREVER, MAIN, HostAddress, read_addresses, read_table
from agent.host.gateway import Interface
from agent.host.hostwatch import is_set
from agent.host.localaddresses import Role, local_addresses
from agent.net.model import IPAddress, NodeConfig
from agent.net.wellknown import EGRESS_LINK, VLAN_LINK

_NO_DAD = 0x02


@dataclass(slots=True)
class Outcome:
    """The host's addresses and links after a reconcile pass."""

    local: frozenset[IPAddress] = frozenset()
    added: frozenset[IPAddress] = frozenset()
    transport: dict[int, Device] = field(default_factory=dict)  # by IP version
    devices: dict[IPAddress, Device] = field(default_factory=dict)  # announcing device by IP
    links: frozenset[int] = frozenset()  # indexes of the links to watch
    gateways: frozenset[IPAddress] = frozenset()  # this Node's next hops, never assigned
    problems: tuple[str, ...] = ()
    refused: Mapping[IPAddress, str] = field(default_factory=dict)  # errors of unassigned IPs
    settings: Mapping[str, str] = field(default_factory=dict)  # of the agent's links, below /proc/sys
    renew_in: float = FOREVER  # seconds until the first lease is due


def with_prefix(ip: IPAddress, subnet: Subnet | None) -> Interface:
    """Return the IP with its subnet's prefix length. Raises ValueError if that length is invalid."""
    length: int = ip.max_prefixlen
    if subnet is not None and subnet.gateway.version == ip.version:
        length = subnet.prefix_length
    return ipaddress.ip_interface(f"{ip}/{length}")


def look(ipr: IPRoute, node: NodeConfig) -> Outcome:
    """Read the host's current addresses and devices without changing them."""
    addresses = read_addresses()
    transport = transport_of(ipr, node, addresses)
    links = _indexes(transport.values())
    return Outcome(_counted(addresses), transport=transport, links=links, gateways=_gateways())


def reconcile(
    ipr: IPRoute,
    node: NodeConfig,
    wanted: Mapping[IPAddress, Subnet | None],
    *,
    unique_macs: bool,
    lent: Collection[IPAddress] = (),
    lease: int = FOREVER,
) -> Outcome:
    """Assign exactly the given IPs to the agent's links. A failure for one IP or link is recorded in
    ``problems`` and does not affect the others. Raises OSError if netlink fails.

    IPs in ``lent`` expire after ``lease`` seconds; a call renews them once a quarter of that has passed.
    """
    before = read_addresses()
    transport = transport_of(ipr, node, before)
    gateways = _gateways()
    problems: list[str] = []
    refused: dict[IPAddress, str] = {}
    places: dict[str, dict[Interface, IPAddress]] = {EGRESS_LINK: {}}
    for ip, subnet in wanted.items():
        if ip in gateways:
            problems.append(f"The address {ip} is that of a gateway of this node, and is left to it.")
            refused[ip] = problems[-1]
            continue
        try:
            interface = with_prefix(ip, subnet)
        except ValueError as error:
            problems.append(f"The address {ip} cannot be put on a link: {error}")
            refused[ip] = problems[-1]
        else:
            places.setdefault(link_of(subnet), {})[interface] = ip
    links: dict[str, Device] = {}
    for _, name in socket.if_nameindex():
        if VLAN_LINK.fullmatch(name) and name not in places:
            with _reported(problems, f"The link {name}, which has no address any more, cannot be removed"):
                ipr.link("del", index=socket.if_nametoindex(name))
    for name in places:
        with _reported(problems, f"The link {name} cannot be made", refused, places[name].values()):
            if name == EGRESS_LINK:
                links[name] = egress_link(ipr, node, transport)
            else:
                links[name] = vlan_link(ipr, name, transport, unique_macs)
    for name, link in links.items():
        _remove_others(ipr, link, before, places[name], problems)
    # Read again: deleting a primary address may have deleted its secondaries.
    present = {(one.device, one.ip, one.prefix_length): one.left for one in read_addresses()}
    added = set()
    for name, link in links.items():
        for interface, ip in places[name].items():
            left = present.get((link.index, ip, interface.network.prefixlen))
            seconds = lease if ip in lent else FOREVER
            if left is None or not seconds * 3 / 4 < left <= seconds:
                with _reported(problems, f"The address {interface} cannot be put on {name}", refused, [ip]):
                    _put(ipr, link, interface, seconds)
                    if left is None:
                        added.add(ip)
    after = read_addresses()
    local = _counted(after)
    least = min((one.left for one in after if one.ip in lent), default=FOREVER)
    devices = {}
    for name, link in links.items():
        for ip in local.intersection(places[name].values()):
            device = transport.get(ip.version) if name == EGRESS_LINK else link
            if device is not None and device.mac:
                devices[ip] = device
    indexes = _indexes([*transport.values(), *links.values()])
    settings = {
        key: value for name in links for key, value in settings_of(name).items() if is_set(key, value)
    }
    return Outcome(
        local,
        frozenset(added),
        transport,
        devices,
        indexes,
        gateways,
        tuple(problems),
        refused,
        settings,
        max(1, least - lease * 3 // 4),  # the kernel counts whole seconds
    )


def _counted(addresses: Iterable[HostAddress]) -> frozenset[IPAddress]:
    """Return the IPs that an Egress can use on this host."""
    found = local_addresses(Role.NODE | Role.EGRESS, addresses=addresses)
    return frozenset(each.ip for each in found if each.usable)


def _is_ipv6_link_local(ip: IPAddress) -> bool:
    """Return whether the IP is IPv6 link-local, which the kernel assigns. An IPv4 one may be an Egress IP."""
    return ip.version == 6 and ip.is_link_local


def _gateways() -> frozenset[IPAddress]:
    return frozenset(route.via for version in (4, 6) for route in read_table(version, MAIN) if route.via)


def _indexes(devices: Iterable[Device]) -> frozenset[int]:
    return frozenset(device.index for device in devices)


def _remove_others(
    ipr: IPRoute,
    link: Device,
    addresses: Iterable[HostAddress],
    wanted: Collection[Interface],
    problems: list[str],
) -> None:
    for one in addresses:
        if one.device != link.index or _is_ipv6_link_local(one.ip):
            continue
        interface = ipaddress.ip_interface(f"{one.ip}/{one.prefix_length}")
        if interface not in wanted:
            with _reported(problems, f"The address {interface} cannot be taken from {link.name}"):
                try:
                    ipr.addr("del", index=link.index, address=str(one.ip), prefixlen=one.prefix_length)
                except NetlinkError as error:
                    if error.code != errno.EADDRNOTAVAIL:
                        raise


def _put(ipr: IPRoute, link: Device, interface: Interface, seconds: int) -> None:
    """Add or renew an address with a lifetime of ``seconds``."""
    more: dict[str, Any] = {"valid_lft": seconds, "preferred_lft": seconds}
    if interface.version == 6:
        more["flags"] = _NO_DAD  # the previous owner may still have the IP
    elif interface.network.prefixlen < 31:
        more["broadcast"] = str(interface.network.broadcast_address)
    address, length = str(interface.ip), interface.network.prefixlen
    ipr.addr("replace", index=link.index, address=address, prefixlen=length, **more)


@contextmanager
def _reported(
    problems: list[str],
    what: str,
    refused: dict[IPAddress, str] | None = None,
    ips: Iterable[IPAddress] = (),
) -> Iterator[None]:
    """Catch a kernel error and record its message in ``problems``, and in ``refused`` for each of ``ips``."""
    try:
        yield
        return
    except NetlinkError as error:
        problem = f"{what}: {os.strerror(error.code)}."
    except (OSError, LookupError) as error:
        problem = f"{what}: {error}."
    problems.append(problem)
    if refused is not None:
        refused.update(dict.fromkeys(ips, problem))


def try_out(
    ipr: IPRoute, node: NodeConfig, wanted: Mapping[IPAddress, Subnet | None], *, unique_macs: bool
) -> dict[IPAddress, str]:
    """Briefly add each unassigned IP, without announcing it, and return an error for each that fails."""
    there = {name for _, name in socket.if_nameindex()}
    transport, gateways = transport_of(ipr, node, read_addresses()), _gateways()
    refused: dict[IPAddress, str] = {}
    for ip, subnet in wanted.items():
        name = link_of(subnet)
        with _reported([], f"The address {ip} cannot be put on {name}", refused, [ip]):
            if ip in gateways:
                raise LookupError("it is that of a gateway of this node")
            if name == EGRESS_LINK:
                link = egress_link(ipr, node, transport)
            else:
                link = vlan_link(ipr, name, transport, unique_macs)
            interface = with_prefix(ip, subnet)
            _put(ipr, link, interface, 1)
            ipr.addr("del", index=link.index, address=str(ip), prefixlen=interface.network.prefixlen)
    for name in {link_of(subnet) for subnet in wanted.values()} - there:
        with suppress(NetlinkError, OSError):
            ipr.link("del", index=socket.if_nametoindex(name))
    return refused
