"""Decode Services and Pods into the fields that NodePortLocal needs."""

from __future__ import annotations

from collections.abc import Iterable
from ipaddress import ip_address

import msgspec

from agent.features.nodeportlocal import annotation
from agent.net.model import IPAddress
from apis.kubernetes.core import ContainerPort, PodSpec, PodStatus
from apis.kubernetes.meta import ObjectMeta

ENABLED = "nodeportlocal.antrea.io/enabled"  # an annotation of Services
PROTOCOLS = {"TCP": "tcp", "UDP": "udp"}  # as annotations have them; there are no others
FAMILIES = {"IPv4": 4, "IPv6": 6}


class _ServiceAnnotations(msgspec.Struct):
    enabled: str = msgspec.field(default="", name=ENABLED)


class _ServiceMeta(msgspec.Struct):
    namespace: str = ""
    annotations: _ServiceAnnotations | None = None


class _ServicePort(msgspec.Struct, rename="camel"):
    port: int = 0
    protocol: str = "TCP"
    target_port: int | str = 0


class _ServiceSpec(msgspec.Struct, rename="camel"):
    type: str = "ClusterIP"
    selector: dict[str, str] | None = None
    ports: list[_ServicePort] | None = None
    ip_families: list[str] | None = None


class _Service(msgspec.Struct):
    metadata: _ServiceMeta = msgspec.field(default_factory=_ServiceMeta)
    spec: _ServiceSpec = msgspec.field(default_factory=_ServiceSpec)


_decode_service = msgspec.json.Decoder(_Service).decode


class Target(msgspec.Struct, frozen=True, gc=False):
    """A Service's target port, by number or name, and its protocol."""

    port: int | str  # or the name that a container gives it
    protocol: str


class Service(msgspec.Struct, frozen=True, gc=False):
    """A Service with NodePortLocal enabled."""

    namespace: str
    selector: frozenset[tuple[str, str]]  # labels that a pod has; never empty
    versions: tuple[int, ...]  # of IP
    targets: tuple[Target, ...]


def read_service(raw: bytes | msgspec.Raw) -> Service | None:
    """Decode a Service. Return None unless it is an annotated ClusterIP or LoadBalancer with a selector."""
    service = _decode_service(raw)
    annotations, spec = service.metadata.annotations, service.spec
    if annotations is None or annotations.enabled != "true":
        return None
    if spec.type not in ("ClusterIP", "LoadBalancer") or not spec.selector:
        return None
    return Service(
        service.metadata.namespace,
        frozenset(spec.selector.items()),
        tuple(FAMILIES[family] for family in spec.ip_families or ("IPv4",) if family in FAMILIES),
        tuple(
            Target(port.target_port or port.port, PROTOCOLS[port.protocol])
            for port in spec.ports or ()
            if port.protocol in PROTOCOLS
        ),
    )


class _PodAnnotations(msgspec.Struct):
    ports: str | None = msgspec.field(default=None, name=annotation.KEY)


class _PodMeta(ObjectMeta):
    annotations: _PodAnnotations | None = None


class _Pod(msgspec.Struct):
    metadata: _PodMeta = msgspec.field(default_factory=_PodMeta)
    spec: PodSpec = msgspec.field(default_factory=PodSpec)
    status: PodStatus = msgspec.field(default_factory=PodStatus)


_decode_pod = msgspec.json.Decoder(_Pod).decode


class Pod(msgspec.Struct, frozen=True, gc=False):
    """A local Pod. ``ips`` has at most one IP per family, and is empty before setup and after termination."""

    namespace: str
    name: str
    uid: str
    labels: frozenset[tuple[str, str]]
    ips: tuple[IPAddress, ...]
    ports: tuple[ContainerPort, ...]  # that its containers declare
    annotation: tuple[annotation.Entry, ...] | None  # None: it has none

    @property
    def key(self) -> str:
        return f"{self.namespace}/{self.name}"


def read_pod(raw: bytes | msgspec.Raw) -> Pod:
    """Decode a Pod. Raises ValueError."""
    pod = _decode_pod(raw)
    metadata = pod.metadata
    ended = pod.status.phase in ("Succeeded", "Failed")
    said = metadata.annotations.ports if metadata.annotations is not None else None
    return Pod(
        metadata.namespace,
        metadata.name,
        metadata.uid,
        frozenset((metadata.labels or {}).items()),
        () if ended else _one_of_each(entry.ip for entry in pod.status.pod_ips or () if entry.ip),
        tuple(pod.spec.declared_ports()),
        annotation.read(said) if said is not None else None,
    )


def _one_of_each(texts: Iterable[str]) -> tuple[IPAddress, ...]:
    found: dict[int, IPAddress] = {}
    for text in texts:
        ip = ip_address(text)
        found.setdefault(ip.version, ip)
    return tuple(found[version] for version in sorted(found))
