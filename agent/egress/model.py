"""What the parts of Egress tell one another: which addresses leave from this node, and which pods use them.

    Egress, ExternalIPPool, Node, gossip ─▶ who has which address (placement)
                                              │ this node's addresses            │ this node's pods
                                              ▼                                  ▼
                                 links, announcements, routes           flows, source NAT, meters

Plain data: no I/O.
"""

from __future__ import annotations

import msgspec

from agent.model import IPAddress, PodInterface

MARKS = range(1, 256)
"""What tells the packets of one local Egress IP from others between Open vSwitch and the host."""


class Subnet(msgspec.Struct, frozen=True):
    """``subnetInfo`` of an ExternalIPPool: its addresses are of another subnet than the nodes' own."""

    gateway: IPAddress
    prefix_length: int
    vlan: int = 0  # 0: that of the node's transport interface


def subnet_for(ip: IPAddress, of_pool: Subnet | None) -> Subnet | None:
    """A pool's subnet is only for addresses of its family. An Egress may have another, such as that of an
    earlier pool of the same name."""
    return of_pool if of_pool is not None and of_pool.gateway.version == ip.version else None


class Bandwidth(msgspec.Struct, frozen=True):
    """What all packets that leave with one address may take together; more than that is dropped."""

    rate: int  # kbit/s
    burst: int  # kbit


class LocalIP(msgspec.Struct, frozen=True):
    """An address with which pods' packets leave the cluster from this node."""

    ip: IPAddress
    mark: int  # one of MARKS
    subnet: Subnet | None = None
    bandwidth: Bandwidth | None = None


class UsedEgress(msgspec.Struct, frozen=True):
    """By which Egress a packet leaves the cluster, as people know it. ``node`` has the address."""

    name: str
    ip: str
    node: str


class PodEgress(msgspec.Struct, frozen=True):
    """A pod of this node whose packets leave the cluster with another address than the node's."""

    pod: PodInterface
    ip: IPAddress
    mark: int = 0  # that of the LocalIP; 0: the address is on another node
