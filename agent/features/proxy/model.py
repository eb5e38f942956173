"""Data types that describe Services to the datapath.

The unit of load balancing is a Service *port* in one IP family. Packets arrive at its *frontends* and go to
one of its *endpoints*, which are already filtered for readiness.
"""

from __future__ import annotations

import enum
from collections.abc import Mapping
from dataclasses import dataclass
from typing import NamedTuple

import msgspec

from agent.net.model import IPAddress, IPNetwork


class PortKey(NamedTuple):
    """Names a port of a Service in one IP family."""

    namespace: str
    service: str
    port: str  # the port's name; empty where a Service has one port without a name
    version: int  # 4 or 6


class FrontendType(enum.Enum):
    """The type of a Service frontend."""

    CLUSTER_IP = "ClusterIP"
    NODE_PORT = "NodePort"  # any of the node's own addresses
    EXTERNAL_IP = "ExternalIP"
    LOAD_BALANCER = "LoadBalancer"


class Frontend(msgspec.Struct, frozen=True):
    """One address and port at which a port of a Service is reached."""

    entrance: FrontendType
    ip: IPAddress | None  # None for NODE_PORT
    port: int
    local_only: bool = False  # the traffic policy is Local: only endpoints of this node
    direct_return: bool = False  # DSR: answers do not come back this way
    sources: tuple[IPNetwork, ...] = ()  # allowed clients; empty allows all
    announced: bool = False  # ServiceExternalIP announces the IP, so no host has it on an interface

    @property
    def external(self) -> bool:
        return self.entrance is not FrontendType.CLUSTER_IP


@dataclass(frozen=True, slots=True)
class Endpoint:
    ip: IPAddress
    port: int
    local: bool = False  # a pod of this node
    remote: bool = False  # of another node, and not the address of a node
    leaving: bool = False  # terminating; used only because none is ready


@dataclass(frozen=True, slots=True)
class BalancedPort:
    """The desired state of one Service port. ``local`` has the endpoints for ``local_only`` frontends, and
    ``cluster`` those for the others. None means unused; empty means that packets are rejected.
    """

    protocol: str  # TCP, UDP, SCTP
    frontends: tuple[Frontend, ...]
    cluster: tuple[Endpoint, ...] | None
    local: tuple[Endpoint, ...] | None = None
    affinity: int = 0  # session affinity timeout in seconds; 0 for none
    health_port: int = 0  # the Service's healthCheckNodePort, or 0 if it has none


Changes = Mapping[PortKey, BalancedPort | None]  # None: it is gone
