"""Decode the fields of a Service that the agent uses."""

from __future__ import annotations

from collections.abc import Iterable

import msgspec

from agent.core.services import checks
from agent.net.model import IPAddress, IPNetwork

POOL_ANNOTATION = "service.antrea.io/external-ip-pool"
MODE_ANNOTATION = "service.antrea.io/load-balancer-mode"
HEADLESS_LABEL = "service.kubernetes.io/headless"
PROXY_LABEL = "service.kubernetes.io/service-proxy-name"
AFFINITY_SECONDS = 10800  # the default session affinity timeout


class _Annotations(msgspec.Struct):
    pool: str = msgspec.field(default="", name=POOL_ANNOTATION)
    mode: str = msgspec.field(default="", name=MODE_ANNOTATION)


class _Labels(msgspec.Struct):
    headless: str | None = msgspec.field(default=None, name=HEADLESS_LABEL)
    proxy: str | None = msgspec.field(default=None, name=PROXY_LABEL)


class _Meta(msgspec.Struct, rename="camel"):
    name: str = ""
    namespace: str = ""
    creation_timestamp: str | None = None
    annotations: _Annotations | None = None
    labels: _Labels | None = None


class Port(msgspec.Struct, frozen=True, gc=False, rename="camel"):
    """An entry of a Service's spec.ports."""

    name: str = ""
    protocol: str = "TCP"
    port: int = 0
    node_port: int = 0


class _ClientIP(msgspec.Struct, rename="camel"):
    timeout_seconds: int | None = None


class _AffinityConfig(msgspec.Struct, rename="camel"):
    client_ip: _ClientIP | None = msgspec.field(default=None, name="clientIP")


class _Spec(msgspec.Struct, rename="camel"):
    type: str = "ClusterIP"
    cluster_ip: str = msgspec.field(default="", name="clusterIP")
    cluster_ips: list[str] | None = msgspec.field(default=None, name="clusterIPs")
    external_ips: list[str] | None = msgspec.field(default=None, name="externalIPs")
    external_traffic_policy: str = ""
    internal_traffic_policy: str | None = None
    session_affinity: str = ""
    session_affinity_config: _AffinityConfig | None = None
    health_check_node_port: int = 0
    load_balancer_source_ranges: list[str] | None = None
    ports: list[Port] | None = None


class _Ingress(msgspec.Struct, rename="camel"):
    ip: str = ""
    ip_mode: str | None = None


class _LoadBalancer(msgspec.Struct):
    ingress: list[_Ingress] | None = None


class _Status(msgspec.Struct, rename="camel"):
    load_balancer: _LoadBalancer = msgspec.field(default_factory=_LoadBalancer)


class _Service(msgspec.Struct):
    metadata: _Meta = msgspec.field(default_factory=_Meta)
    spec: _Spec = msgspec.field(default_factory=_Spec)
    status: _Status = msgspec.field(default_factory=_Status)


_decode = msgspec.json.Decoder(_Service).decode


class Service(msgspec.Struct, frozen=True, gc=False):
    namespace: str
    name: str
    created: str  # RFC 3339, so it sorts chronologically
    type: str
    cluster_ips: tuple[IPAddress, ...]  # of each family at most one; none: headless, or ExternalName
    external_ips: tuple[IPAddress, ...]
    ingress_ips: tuple[IPAddress, ...]  # those of its load balancer
    virtual_ips: tuple[IPAddress, ...]  # the ingress IPs with ipMode VIP
    source_ranges: tuple[IPNetwork, ...]  # loadBalancerSourceRanges; empty allows all
    external_local: bool  # externalTrafficPolicy
    internal_local: bool  # internalTrafficPolicy
    affinity: int  # seconds; 0: none
    health_check_port: int  # 0: none
    ports: tuple[Port, ...]
    headless: bool  # by its label
    proxy: str | None  # the service-proxy-name label; None for the default proxy
    pool: str  # the ExternalIPPool; empty if Antrea does not allocate the IP
    mode: str  # the load-balancer-mode annotation


def read_service(raw: bytes | msgspec.Raw) -> Service:
    """Decode and validate a Service. Raises ValueError."""
    service = _decode(raw)
    metadata, spec = service.metadata, service.spec
    annotations, labels = metadata.annotations or _Annotations(), metadata.labels or _Labels()
    for port in spec.ports or ():
        if problem := checks.problem(port.protocol, port.port):
            raise ValueError(problem)
    ingress = [entry for entry in service.status.load_balancer.ingress or () if entry.ip]
    return Service(
        metadata.namespace,
        metadata.name,
        metadata.creation_timestamp or "",
        spec.type,
        _addresses(spec.cluster_ips or [spec.cluster_ip]),
        _addresses(spec.external_ips or ()),
        _addresses(entry.ip for entry in ingress),
        _addresses(entry.ip for entry in ingress if entry.ip_mode in (None, "VIP")),
        tuple(map(checks.network, spec.load_balancer_source_ranges or ())),
        spec.external_traffic_policy == "Local",
        spec.internal_traffic_policy == "Local",
        _affinity(spec),
        spec.health_check_node_port,
        tuple(spec.ports or ()),
        labels.headless is not None,
        labels.proxy,
        annotations.pool,
        annotations.mode,
    )


def _addresses(texts: Iterable[str]) -> tuple[IPAddress, ...]:
    """Parse IPs, skipping empty strings and the "None" of a headless Service."""
    return tuple(checks.address(text) for text in texts if text not in ("", "None"))


def _affinity(spec: _Spec) -> int:
    if spec.session_affinity != "ClientIP":
        return 0
    config = spec.session_affinity_config
    client = config.client_ip if config is not None else None
    return (client.timeout_seconds if client is not None else None) or AFFINITY_SECONDS
