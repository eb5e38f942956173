"""External addresses on the agent's links (``devices``): what is wanted against what there is."""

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

from agent.egress.model import Subnet
from agent.hostips.devices import EGRESS_LINK, Device, egress_link, settings_of, transport_of
from agent.hostips.dump import FOREVER, MAIN, HostAddress, read_addresses, read_table
from agent.hostips.egress_vlans import VLAN_LINK, link_of, vlan_link
from agent.model import IPAddress, NodeConfig
from agent.nodes.gateway import Interface
from agent.nodes.hostwatch import is_set

FOREIGN = "kube-ipvs0"  # kube-proxy puts the addresses of all Services there, on every node

_NO_DAD = 0x02


@dataclass(slots=True)
class Outcome:
    """What there is after a pass."""

    local: frozenset[IPAddress] = frozenset()
    added: frozenset[IPAddress] = frozenset()
    transport: dict[int, Device] = field(default_factory=dict)  # by IP version
    devices: dict[IPAddress, Device] = field(default_factory=dict)  # where each wanted address is announced
    links: frozenset[int] = frozenset()  # whose changes matter
    gateways: frozenset[IPAddress] = frozenset()  # of this node; their addresses are taken
    problems: tuple[str, ...] = ()
    refused: Mapping[IPAddress, str] = field(default_factory=dict)  # wanted and not there, and why
    settings: Mapping[str, str] = field(default_factory=dict)  # of the agent's links, below /proc/sys
    renew_in: float = FOREVER  # seconds until the first lease is due


def with_prefix(ip: IPAddress, subnet: Subnet | None) -> Interface:
    """As ``ip addr`` shows it. Raises ValueError where the subnet has no such addresses."""
    length: int = ip.max_prefixlen
    if subnet is not None and subnet.gateway.version == ip.version:
        length = subnet.prefix_length
    return ipaddress.ip_interface(f"{ip}/{length}")


def look(ipr: IPRoute, node: NodeConfig) -> Outcome:
    """Changes nothing."""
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
    """Exactly the wanted addresses on the agent's links. What one address or link is refused is a sentence
    in ``problems``, and costs the others nothing. Raises OSError where the kernel does not answer at all.

    Those that are ``lent`` go by themselves ``lease`` seconds after the last call; it renews them when a
    quarter of that is over."""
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
    # Read again: with the first address of a subnet others may have gone.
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
    """Addresses that only this host has."""
    foreign = 0
    with suppress(OSError):
        foreign = socket.if_nametoindex(FOREIGN)
    return frozenset(
        one.ip
        for one in addresses
        if one.device != foreign and one.usable and not (one.ip.is_loopback or one.ip.is_link_local)
    )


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
        if one.device != link.index or one.ip.is_link_local:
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
    """For so long, from now on."""
    more: dict[str, Any] = {"valid_lft": seconds, "preferred_lft": seconds}
    if interface.version == 6:
        more["flags"] = _NO_DAD  # the owner before this one may be dead or alive: it is this host's now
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
    """What the kernel refuses inside becomes a sentence, in ``refused`` also for ``ips``, which it costs."""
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
    """Which of the addresses, none of them here, this host cannot have, and why. The others it has for an
    instant each, in which nobody hears of it."""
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
