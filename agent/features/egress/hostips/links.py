"""Reconcile the external IPs on the agent's links (see ``devices``)."""

from __future__ import annotations

import ipaddress
import os
import socket
from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field

from pyroute2 import IPRoute
from pyroute2.netlink.exceptions import NetlinkError

from agent.features.egress.hostips.devices import Device, egress_link, settings_of, transport_of
from agent.features.egress.hostips.egress_vlans import link_of, vlan_link
from agent.features.egress.model import Subnet, subnet_for
from agent.host.dump import FOREVER, MAIN, HostAddress, read_addresses, read_table
from agent.host.gateway import Interface
from agent.host.hostwatch import is_set
from agent.host.links import delete, delete_address, lease_address
from agent.host.localaddresses import Role, local_addresses
from agent.net.model import IPAddress, NodeConfig
from agent.net.wellknown import EGRESS_LINK, VLAN_LINK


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
    return ipaddress.ip_interface((ip, _prefix_length(ip, subnet)))


def _prefix_length(ip: IPAddress, subnet: Subnet | None) -> int:
    length = own.prefix_length if (own := subnet_for(ip, subnet)) else ip.max_prefixlen
    if not 0 <= length <= ip.max_prefixlen:
        raise ValueError(f"{length} is not a valid prefix length")
    return length


def look(ipr: IPRoute, node: NodeConfig) -> Outcome:
    """Read the host's current addresses and devices without changing them."""
    addresses = read_addresses()
    transport = transport_of(ipr, node, addresses)
    links = frozenset(device.index for device in transport.values())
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

    IPs in ``lent`` expire after ``lease`` seconds; a call renews them all once a quarter of one has passed.
    Separate renewals would wake everything that watches the host's addresses every second.
    """
    addresses = read_addresses()
    transport, gateways = transport_of(ipr, node, addresses), _gateways()
    problems: list[str] = []
    refused: dict[IPAddress, str] = {}
    places: dict[str, dict[IPAddress, int]] = {EGRESS_LINK: {}}  # the prefix lengths, by link
    for ip, subnet in wanted.items():
        if ip in gateways:
            problems.append(f"The address {ip} is that of a gateway of this node, and is left to it.")
            refused[ip] = problems[-1]
            continue
        try:
            places.setdefault(link_of(subnet), {})[ip] = _prefix_length(ip, subnet)
        except ValueError as error:
            problems.append(f"The address {ip} cannot be put on a link: {error}")
            refused[ip] = problems[-1]
    for _, name in socket.if_nameindex():
        if VLAN_LINK.fullmatch(name) and name not in places:
            with reported(problems, f"The link {name}, which has no address any more, cannot be removed"):
                delete(name)
    links: dict[str, Device] = {}
    for name in places:
        with reported(problems, f"The link {name} cannot be made", refused, places[name]):
            links[name] = _link(ipr, node, name, transport, unique_macs)
    names = {link.index: name for name, link in links.items()}
    for one in addresses:
        if one.device not in names or places[names[one.device]].get(one.ip) == one.prefix_length:
            continue
        if one.ip.version == 4 or not one.ip.is_link_local:  # the kernel assigns IPv6 link-local addresses
            what = f"{one.ip}/{one.prefix_length}"
            with reported(problems, f"The address {what} cannot be taken from {names[one.device]}"):
                delete_address(one.device, one.ip, one.prefix_length)
    # Read again: deleting a primary address may have deleted its secondaries.
    present = {(one.device, one.ip, one.prefix_length): one.left for one in read_addresses()}
    due = any(left <= lease * 3 / 4 and ip in lent and on in names for (on, ip, _), left in present.items())
    added = set()
    for name, link in links.items():
        for ip, length in places[name].items():
            left = present.get((link.index, ip, length))
            seconds = lease if ip in lent else FOREVER
            if left is None or (due and ip in lent) or not seconds * 3 / 4 < left <= seconds:
                with reported(problems, f"The address {ip}/{length} cannot be put on {name}", refused, [ip]):
                    lease_address(link.index, ip, length, seconds)  # no DAD: the old owner may still have it
                    if left is None:
                        added.add(ip)
    addresses = read_addresses()
    local = _counted(addresses)
    least = min((one.left for one in addresses if one.ip in lent), default=FOREVER)
    devices = {}
    for name, link in links.items():
        for ip in local.intersection(places[name]):
            device = transport.get(ip.version) if name == EGRESS_LINK else link
            if device is not None and device.mac:
                devices[ip] = device
    indexes = frozenset(device.index for device in (*transport.values(), *links.values()))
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


def _link(ipr: IPRoute, node: NodeConfig, name: str, transport: Mapping[int, Device], unique: bool) -> Device:
    return (
        egress_link(ipr, node, transport) if name == EGRESS_LINK else vlan_link(ipr, name, transport, unique)
    )


def _counted(addresses: Iterable[HostAddress]) -> frozenset[IPAddress]:
    """Return the IPs that an Egress can use on this host."""
    found = local_addresses(Role.NODE | Role.EGRESS, addresses=addresses)
    return frozenset(each.ip for each in found if each.usable)


def _gateways() -> frozenset[IPAddress]:
    return frozenset(route.via for version in (4, 6) for route in read_table(version, MAIN) if route.via)


@contextmanager
def reported(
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
        with reported([], f"The address {ip} cannot be put on {name}", refused, [ip]):
            if ip in gateways:
                raise LookupError("it is that of a gateway of this node")
            link, length = _link(ipr, node, name, transport, unique_macs), _prefix_length(ip, subnet)
            lease_address(link.index, ip, length, 1)
            delete_address(link.index, ip, length)
    for name in {link_of(subnet) for subnet in wanted.values()} - there:
        with suppress(NetlinkError, OSError):
            delete(name)
    return refused
