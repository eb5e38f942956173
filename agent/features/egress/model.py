"""Data types shared by the Egress components: local Egress IPs and the Pods that use them.

Egress, ExternalIPPool, Node, gossip ─▶ placement of IPs on Nodes
                                          │ local IPs                        │ local Pods
                                          ▼                                  ▼
                             links, announcements, routes           flows, SNAT, meters
"""

from __future__ import annotations

import functools
from collections.abc import Iterable, Mapping
from typing import Any

import msgspec

from agent.net.model import IPAddress, IPNetwork, PodInterface
from apis import addresses

parse_ip = functools.lru_cache(16384)(addresses.parse_ip)


class Subnet(msgspec.Struct, frozen=True):
    """The ``subnetInfo`` of an ExternalIPPool whose IPs are outside the Nodes' subnet."""

    gateway: IPAddress
    prefix_length: int
    vlan: int = 0  # 0: that of the node's transport interface


def subnet_for(ip: IPAddress, of_pool: Subnet | None) -> Subnet | None:
    """Return the pool's subnet if it has the same family as ``ip``, which may be from a replaced pool."""
    return of_pool if of_pool is not None and of_pool.gateway.version == ip.version else None


class Bandwidth(msgspec.Struct, frozen=True):
    """The rate limit for all traffic of one Egress IP. Excess packets are dropped."""

    rate: int  # kbit/s
    burst: int  # kbit


class LocalIP(msgspec.Struct, frozen=True):
    """An Egress IP on this Node."""

    ip: IPAddress
    mark: int  # one of EGRESS_MARKS
    subnet: Subnet | None = None
    bandwidth: Bandwidth | None = None
    rebind: bool = False  # whether it also replaces the source address of open connections


class Choice(msgspec.Struct, frozen=True):
    """One of several Egress IPs that a connection can have."""

    ip: IPAddress
    mark: int  # that of the LocalIP; 0: the address is on another node
    number: int  # stored in the connection; one of EGRESS_NUMBERS
    preferred: bool  # whether new connections get it


class PodEgress(msgspec.Struct, frozen=True):
    """A route of a local Pod: the Egress IP that it uses for a destination.

    Without an IP, the traffic is dropped if ``egress`` is set, and otherwise leaves as without an Egress.
    """

    pod: PodInterface
    ip: IPAddress | None
    mark: int = 0  # that of the LocalIP; 0: the address is on another node
    egress: str = ""
    destination: IPNetwork | None = None  # None: the Pod has no other route in the IP's family
    choices: tuple[Choice, ...] = ()  # for an Egress with lists; the first is ``ip``

    @property
    def version(self) -> int:
        known = self.ip or self.destination
        assert known is not None
        return known.version


def changed_keys(before: Mapping[str, Any], now: Mapping[str, Any]) -> list[str]:
    """Return the keys that were added, changed or removed. Fast if the mappings share most values."""
    if before == now:
        return []
    changed = [key for key, value in now.items() if before.get(key) is not value and before.get(key) != value]
    return [*changed, *(before.keys() - now.keys())]


def remote_ips(routes: Iterable[PodEgress]) -> set[IPAddress]:
    """Return the Egress IPs to which these routes tunnel traffic."""
    return {each.ip for route in routes for each in route.choices or (route,) if each.ip and not each.mark}
