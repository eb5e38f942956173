"""Find the Service port behind an address, a NodePort or a name."""

from __future__ import annotations

import enum
from collections.abc import Iterator
from typing import NamedTuple

from apis.antrea.packetpath import PacketPath
from apis.kubernetes.services import Service, ServicePort
from apiserver.errors import bad_request
from computation.reachability.ends import Traffic
from controller.features.reachability.inventory import Services, canonical
from controller.features.reachability.topology import NodeView, parse_ips


class Kind(enum.Enum):
    CLUSTER_IP = "ClusterIP"
    EXTERNAL_IP = "external IP"
    LOAD_BALANCER = "load balancer address"
    PROXY = "external load balancer"  # it connects to a NodePort, from an address that the cluster lacks
    NODE_PORT = "NodePort"


class Frontend(NamedTuple):
    """One way to reach a Service port, such as its ClusterIP, a NodePort or a load balancer.

    ``address`` is empty for a NodePort, and may be a host name for an external load balancer.
    """

    service: Service
    port: ServicePort
    version: int
    kind: Kind
    address: str = ""

    @property
    def text(self) -> str:
        return f"{self.kind.value} {self.address or self.port.node_port} of {describe(self.service)}"

    @property
    def is_external(self) -> bool:
        return self.kind is not Kind.CLUSTER_IP

    @property
    def is_local(self) -> bool:
        """Whether the applicable internalTrafficPolicy or externalTrafficPolicy is Local."""
        spec = self.service.spec
        return (spec.external_traffic_policy if self.is_external else spec.internal_traffic_policy) == "Local"

    @property
    def source_ranges(self) -> list[str]:
        if self.kind not in (Kind.LOAD_BALANCER, Kind.PROXY):
            return []
        ranges = self.service.spec.load_balancer_source_ranges or ()
        return [cidr for cidr in ranges if (":" in cidr) == (self.version == 6)]

    def is_balanced_by_antrea(self, settings: PacketPath, from_local_pod: bool) -> bool:
        if not settings.handles(self.service, self.port.protocol):
            return False
        if self.kind is Kind.LOAD_BALANCER and not settings.load_balancer_ips:
            return False
        return settings.proxy_all or (from_local_pod and self.kind in (Kind.CLUSTER_IP, Kind.LOAD_BALANCER))

    def uses_dsr(self, settings: PacketPath) -> bool:
        annotations = self.service.metadata.annotations
        mode = annotations.mode if annotations else ""
        enabled = settings.dsr and {"nat": False, "dsr": True}.get(mode, settings.dsr_by_default)
        return enabled and self.version == 4 and self.kind in (Kind.EXTERNAL_IP, Kind.LOAD_BALANCER)

    def is_tracked_by(self, node: NodeView) -> bool:
        """Return whether the Node's host tracks connections to this external address.

        It does if it has the address, or if a neighbor in its subnet may have it.
        """
        settings, annotations = node.settings, self.service.metadata.annotations
        announced = self.kind is Kind.LOAD_BALANCER and bool(annotations and annotations.pool)
        on_link = any(map(node.is_on_link, parse_ips([self.address], self.version)))
        shared = on_link and not announced and not self.uses_dsr(settings)
        return settings.tracks_shared_ips and (shared or canonical(self.address) in settings.host_addresses)


def describe(service: Service) -> str:
    return f"Service {'/'.join(service.key)}"


def of_port(service: Service, port: ServicePort, version: int) -> Iterator[Frontend]:
    """Yield the port's frontends in one IP family, the ClusterIP first and the NodePort last."""
    if not any(parse_ips(service.cluster_ips, version)):
        return
    addresses = [(Kind.CLUSTER_IP, ip) for ip in service.cluster_ips]
    addresses += [(Kind.EXTERNAL_IP, ip) for ip in service.spec.external_ips or ()]
    for each in service.status.load_balancer.ingress or ():
        kind = Kind.LOAD_BALANCER if each.ip and each.ip_mode != "Proxy" else Kind.PROXY
        addresses.append((kind, each.ip or each.hostname))
    for kind, address in addresses:
        if address and (":" in address) == (version == 6):
            yield Frontend(service, port, version, kind, canonical(address))
    if port.node_port:
        yield Frontend(service, port, version, Kind.NODE_PORT)


def at_address(services: Services, address: str, traffic: Traffic) -> Frontend | None:
    """Return the Service port that receives this traffic at the address, or None.

    If Services share the address, a ClusterIP wins and then the oldest Service. Raises BadRequest if the port
    is ambiguous.
    """
    found = [
        frontend
        for service in services.at(address)
        for port in service.spec.ports or ()
        if port.protocol == traffic.protocol and traffic.port in (None, port.port)
        for frontend in of_port(service, port, 6 if ":" in address else 4)
        if frontend.address == address
    ]
    if len({each.port.port for each in found}) > 1:
        raise bad_request(f"spec.port must be set: the path to {address} depends on the port")
    return min(
        found,
        key=lambda each: (each.is_external, each.service.metadata.creation_timestamp or "", each.service.key),
        default=None,
    )


def at_node_port(services: Services, traffic: Traffic, version: int) -> Frontend | None:
    for service in services.at(traffic.port or 0):
        for port in service.spec.ports or ():
            if (port.protocol, port.node_port) == traffic and any(parse_ips(service.cluster_ips, version)):
                return Frontend(service, port, version, Kind.NODE_PORT)
    return None
