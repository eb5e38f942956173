"""Data types shared by the Egress components: local Egress IPs and the Pods that use them.

Egress, ExternalIPPool, Node, gossip ─▶ placement of IPs on Nodes
                                          │ local IPs                        │ local Pods
                                          ▼                                  ▼
                             links, announcements, routes           flows, SNAT, meters
"""

from __future__ import annotations

import msgspec

from agent.net.model import IPAddress, PodInterface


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


class PodEgress(msgspec.Struct, frozen=True):
    """A local Pod and the Egress IP that it uses."""

    pod: PodInterface
    ip: IPAddress
    mark: int = 0  # that of the LocalIP; 0: the address is on another node
