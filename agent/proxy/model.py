"""What the datapath needs to know of Services. Plain data: no I/O.

A *port* of a Service, in one IP family, is what is balanced. Packets reach it at its *frontends* and leave to
one of its *endpoints*, all of which are ready to take them: who decides about that has done so.
"""

from __future__ import annotations

import enum
import ipaddress
from collections.abc import Mapping
from dataclasses import dataclass
from typing import NamedTuple

import msgspec

from agent.model import IPAddress, IPNetwork

# Addresses that nobody has, by IP version (Antrea v2.7). The first is the next hop from the host into the
# bridge, and the source of what the bridge sends back through it. Packets to NodePorts come with the second
# one as destination, whichever of the node's addresses it was.
VIRTUAL_IP = {4: ipaddress.ip_address("169.254.0.253"), 6: ipaddress.ip_address("fc01::aabb:ccdd:eeff")}
VIRTUAL_NODE_IP = {4: ipaddress.ip_address("169.254.0.252"), 6: ipaddress.ip_address("fc01::aabb:ccdd:eefe")}


class PortKey(NamedTuple):
    """Names a port of a Service in one IP family."""

    namespace: str
    service: str
    port: str  # the port's name; empty where a Service has one port without a name
    version: int  # 4 or 6


class Entrance(enum.Enum):
    """By which kind of address packets come."""

    CLUSTER_IP = "ClusterIP"
    NODE_PORT = "NodePort"  # any of the node's own addresses
    EXTERNAL_IP = "ExternalIP"
    LOAD_BALANCER = "LoadBalancer"


class Frontend(msgspec.Struct, frozen=True):
    """One address and port at which a port of a Service is reached."""

    entrance: Entrance
    ip: IPAddress | None  # None for NODE_PORT
    port: int
    local_only: bool = False  # the traffic policy is Local: only endpoints of this node
    direct_return: bool = False  # DSR: answers do not come back this way
    sources: tuple[IPNetwork, ...] = ()  # who may ask; without any: everybody

    @property
    def external(self) -> bool:
        return self.entrance is not Entrance.CLUSTER_IP


@dataclass(frozen=True, slots=True)
class Endpoint:
    ip: IPAddress
    port: int
    local: bool = False  # a pod of this node
    remote: bool = False  # of another node, and not the address of a node
    leaving: bool = False  # about to end: it takes connections only because nobody else does


@dataclass(frozen=True, slots=True)
class BalancedPort:
    """``cluster`` and ``local`` are the endpoints for frontends without and with ``local_only``. None: no
    frontend needs them; empty: there is nobody to answer, so packets are rejected."""

    protocol: str  # TCP, UDP, SCTP
    frontends: tuple[Frontend, ...]
    cluster: tuple[Endpoint, ...] | None
    local: tuple[Endpoint, ...] | None = None
    affinity: int = 0  # seconds for which a client keeps its endpoint; 0: each connection is balanced anew
    health_port: int = 0  # healthCheckNodePort of its Service; 0: no load balancer asks


Changes = Mapping[PortKey, BalancedPort | None]  # None: it is gone
