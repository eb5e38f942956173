"""The traffic that the host's firewall must accept."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass
from ipaddress import IPv4Network, IPv6Network
from typing import NamedTuple

from agent.net.model import IPAddress, IPNetwork

MAX_NODE_CIDRS = 32  # per IP version: the firewall compares each tunnel packet with all of them


class Port(NamedTuple):
    protocol: str
    number: int = 0  # 0 for a protocol without ports
    nodes_only: bool = False  # whether only Nodes may send to it


@dataclass(frozen=True, slots=True)
class Allowed:
    versions: tuple[int, ...]  # of IP
    devices: tuple[str, ...]  # the host forwards packets from and to these; the gateway is the first
    ports: tuple[Port, ...] = ()  # on the host
    nodes: tuple[IPNetwork, ...] | None = None  # None keeps those that the firewall already has
    pings: bool = False  # whether Nodes ping each other's gateway


def covering_cidrs(addresses: Collection[IPAddress]) -> tuple[IPNetwork, ...]:
    """Return the longest prefixes, at most MAX_NODE_CIDRS per IP version, that contain all addresses."""
    cidrs: list[IPNetwork] = []
    for version, network, bits in ((4, IPv4Network, 32), (6, IPv6Network, 128)):
        prefixes, shift = {int(ip) for ip in addresses if ip.version == version}, 0
        while len(prefixes) > MAX_NODE_CIDRS:
            prefixes, shift = {prefix >> 1 for prefix in prefixes}, shift + 1
        cidrs += [network((prefix << shift, bits - shift)) for prefix in sorted(prefixes)]
    return tuple(cidrs)
