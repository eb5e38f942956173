"""The fields of Services and EndpointSlices that decide where a connection goes."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

import msgspec

from apis.kubernetes.endpoints import Conditions

SERVICE_NAME_LABEL: Final = "kubernetes.io/service-name"


class _Labels(msgspec.Struct, frozen=True, gc=False):
    proxy_name: str | None = msgspec.field(default=None, name="service.kubernetes.io/service-proxy-name")


class _Annotations(msgspec.Struct, frozen=True, gc=False):
    mode: str = msgspec.field(default="", name="service.antrea.io/load-balancer-mode")
    pool: str = msgspec.field(default="", name="service.antrea.io/external-ip-pool")


class _Metadata(msgspec.Struct, frozen=True, gc=False, rename="camel"):
    name: str = ""
    namespace: str = ""
    uid: str = ""
    creation_timestamp: str | None = None
    labels: _Labels | None = None
    annotations: _Annotations | None = None


class ServicePort(msgspec.Struct, frozen=True, gc=False, rename="camel"):
    name: str = ""
    protocol: str = "TCP"
    port: int = 0
    node_port: int = 0


class _Spec(msgspec.Struct, frozen=True, gc=False, rename="camel"):
    type: str = "ClusterIP"
    cluster_ip: str = msgspec.field(default="", name="clusterIP")
    cluster_ips: tuple[str, ...] | None = msgspec.field(default=None, name="clusterIPs")
    external_ips: tuple[str, ...] | None = msgspec.field(default=None, name="externalIPs")
    external_name: str = ""
    external_traffic_policy: str = ""
    internal_traffic_policy: str | None = None
    load_balancer_source_ranges: tuple[str, ...] | None = None
    ports: tuple[ServicePort, ...] | None = None


class _Ingress(msgspec.Struct, frozen=True, gc=False, rename="camel"):
    ip: str = ""
    hostname: str = ""
    ip_mode: str | None = None


class _LoadBalancer(msgspec.Struct, frozen=True, gc=False):
    ingress: tuple[_Ingress, ...] | None = None


class _Status(msgspec.Struct, frozen=True, gc=False, rename="camel"):
    load_balancer: _LoadBalancer = _LoadBalancer()


class Service(msgspec.Struct, frozen=True, gc=False):
    metadata: _Metadata = _Metadata()
    spec: _Spec = _Spec()
    status: _Status = _Status()

    @property
    def key(self) -> tuple[str, str]:
        return self.metadata.namespace, self.metadata.name

    @property
    def cluster_ips(self) -> list[str]:
        """The Service's ClusterIPs; empty for a headless or ExternalName Service."""
        return [ip for ip in self.spec.cluster_ips or (self.spec.cluster_ip,) if ip not in ("", "None")]


class Reference(msgspec.Struct, frozen=True, gc=False):
    kind: str = ""
    namespace: str = ""
    name: str = ""


class _Hints(msgspec.Struct, frozen=True, gc=False, rename="camel"):
    for_zones: tuple[Reference, ...] | None = None
    for_nodes: tuple[Reference, ...] | None = None


class SliceEndpoint(msgspec.Struct, frozen=True, gc=False, rename="camel"):
    """An entry of an EndpointSlice. Its properties implement ``endpoints.Endpoint``."""

    addresses: tuple[str, ...] = ()
    node_name: str | None = None
    target_ref: Reference | None = None
    conditions: Conditions = Conditions()
    hints: _Hints = _Hints()
    hostname: str | None = None

    @property
    def node(self) -> str:
        return self.node_name or ""

    @property
    def ready(self) -> bool:
        return self.conditions.with_defaults()[0]

    @property
    def serving(self) -> bool:
        return self.conditions.with_defaults()[1]

    @property
    def terminating(self) -> bool:
        return self.conditions.with_defaults()[2]

    @property
    def zones(self) -> tuple[str, ...]:
        return tuple(each.name for each in self.hints.for_zones or ())

    @property
    def nodes(self) -> tuple[str, ...]:
        return tuple(each.name for each in self.hints.for_nodes or ())


class _SlicePort(msgspec.Struct, frozen=True, gc=False):
    name: str | None = None
    protocol: str | None = None
    port: int | None = None


class EndpointSlice(msgspec.Struct, frozen=True, gc=False, rename="camel"):
    address_type: str = ""
    endpoints: tuple[SliceEndpoint, ...] | None = None
    ports: tuple[_SlicePort, ...] | None = None


def read_endpoints(endpoint_slice: Mapping[str, Any]) -> list[SliceEndpoint]:
    """Return the entries of an EndpointSlice document that have an address. Raises ValueError."""
    entries = msgspec.convert(endpoint_slice.get("endpoints") or (), list[SliceEndpoint])
    return [each for each in entries if each.addresses]
