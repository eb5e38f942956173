"""Parse Service and Endpoints exports.

They come from other clusters. Whatever passes here must be valid in a Service, a ServiceImport and an
EndpointSlice, or one member could block the import of a Service that others export too.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from ipaddress import IPv4Address
from typing import Annotated, Any, Literal, TypeVar

import msgspec

from apis.labels import problem_with_key, problem_with_value
from apis.multicluster import details, names
from computation.clusterset.claims import RESERVED

MAX_PORTS = 100
MAX_SUBSETS = 100
MAX_ENDPOINTS = 2000  # of one Service in one cluster; with hostnames they just fit in an annotation
MAX_METADATA_BYTES = 32 * 1024

T = TypeVar("T")
Subject = tuple[str, str]  # Namespace and name of a Service


class _Value(msgspec.Struct, frozen=True, order=True, omit_defaults=True, rename="camel"):
    pass


class Port(_Value, frozen=True):
    port: Annotated[int, msgspec.Meta(ge=1, le=65535)]
    name: str = ""
    protocol: Literal["TCP", "UDP", "SCTP"] = "TCP"
    app_protocol: str = ""

    def __post_init__(self) -> None:
        if self.name and not names.is_dns_label(self.name):
            raise ValueError("a port name must be a DNS label")
        if self.app_protocol and problem_with_key(self.app_protocol):
            raise ValueError("an appProtocol must be a qualified name")

    @property
    def number(self) -> tuple[str, int]:
        return self.protocol, self.port

    def document(self) -> dict[str, Any]:
        return {**msgspec.to_builtins(self), "protocol": self.protocol}


Ports = Annotated[tuple[Port, ...], msgspec.Meta(max_length=MAX_PORTS)]


class Address(_Value, frozen=True):
    ip: str
    hostname: str = ""
    node_name: str = ""  # meaningful only in the endpoint's own cluster
    terminating: bool = False  # not ready, but still serving


class Subset(_Value, frozen=True):
    """Endpoints with the same target ports."""

    addresses: tuple[Address, ...] = ()
    ports: Ports = ()

    def __post_init__(self) -> None:
        if len({port.name for port in self.ports}) < len(self.ports):
            raise ValueError("port names must be unique")

    def document(self) -> dict[str, Any]:
        """Return the form for other clusters."""
        addresses = [msgspec.to_builtins(Address(each.ip, each.hostname)) for each in self.addresses]
        ports = {"ports": [port.document() for port in self.ports]} if self.ports else {}
        return {"addresses": addresses, **ports}


Subsets = tuple[Subset, ...]


def filter_subsets(subsets: Subsets, *, terminating: bool) -> Subsets:
    """Return only the terminating endpoints, or only the ready ones."""
    return tuple(
        Subset(addresses, subset.ports)
        for subset in subsets
        if (addresses := tuple(each for each in subset.addresses if each.terminating == terminating))
    )


class Properties(_Value, frozen=True):
    """The SERVICE_DETAILS annotation: what Antrea's export has no place for."""

    headless: bool = False
    session_affinity: Literal["None", "ClientIP"] = "None"
    affinity_seconds: Annotated[int, msgspec.Meta(ge=1, le=86400)] = 10800
    internal_traffic_policy: Literal["Cluster", "Local"] = "Cluster"
    traffic_distribution: details.Text = ""
    labels: dict[str, str] = {}
    annotations: dict[str, str] = {}

    def __post_init__(self) -> None:
        if len(msgspec.json.encode([self.labels, self.annotations])) > MAX_METADATA_BYTES:
            raise ValueError(f"exported labels and annotations exceed {MAX_METADATA_BYTES} bytes")
        for key in (*self.labels, *self.annotations):
            if key.startswith(names.PREFIX):
                raise ValueError(f"the key {key[:100]!r} cannot be exported: its prefix is reserved")
            if problem := problem_with_key(key) or problem_with_value(self.labels.get(key, "")):
                raise ValueError(f"the exported label or annotation {key[:100]!r} is invalid: {problem}")


class ExportedService(_Value, frozen=True):
    cluster: str
    created: str  # by the leader's clock, which an exporter cannot forge
    ports: Ports
    properties: Properties

    def __post_init__(self) -> None:
        if not (self.ports or self.properties.headless):
            raise ValueError("a Service with a ClusterIP needs a port")
        if not fit_one_service(self.ports):
            raise ValueError("ports need unique names and numbers")


class ExportedEndpoints(_Value, frozen=True):
    subsets: Subsets = ()  # as Antrea exports them: the ClusterIP or the Pods
    pods: Subsets = ()  # the POD_ENDPOINTS annotation
    # The TERMINATING_ENDPOINTS annotation. Other versions treat all of the endpoints above as ready.
    terminating_subsets: Subsets = ()
    terminating_pods: Subsets = ()

    def with_terminating(self) -> ExportedEndpoints:
        """Return a copy whose ``subsets`` and ``pods`` include the terminating endpoints."""
        return ExportedEndpoints(self.subsets + self.terminating_subsets, self.pods + self.terminating_pods)


def fit_one_service(ports: Sequence[Port]) -> bool:
    named, numbers = {port.name for port in ports if port.name}, {port.number for port in ports}
    return len(ports) <= 1 or len(named) == len(numbers) == len(ports) <= MAX_PORTS


def convert(value: object, type_: type[T]) -> T:
    """Validate decoded JSON. Raises ValueError."""
    try:
        return msgspec.convert(value, type_)
    except msgspec.ValidationError as error:
        raise ValueError(str(error)) from None


def subject_of(export: Mapping[str, Any]) -> Subject:
    """Return the Service that an export describes. Raises ValueError."""
    cluster, namespace, name, kind = (
        export["spec"].get(key, "") for key in ("clusterID", "namespace", "name", "kind")
    )
    if not (names.is_dns_label(namespace) and names.is_dns_label(name)):
        raise ValueError("spec.namespace and spec.name must be DNS labels")
    if not cluster or problem_with_value(cluster):
        raise ValueError("spec.clusterID must be a label value")
    if export["metadata"]["name"] != (expected := names.export_name(cluster, namespace, name, kind)):
        raise ValueError(f"its name must be {expected}")
    return namespace, name


def parse_service(export: Mapping[str, Any]) -> ExportedService:
    """Parse a ResourceExport of kind Service. Raises ValueError."""
    metadata, spec = export["metadata"], export["spec"]
    fields = {
        "cluster": spec["clusterID"],
        "created": metadata.get("creationTimestamp", ""),
        "ports": spec.get("service", {}).get("serviceSpec", {}).get("ports") or (),
        "properties": details.decode(metadata.get("annotations"), names.SERVICE_DETAILS, dict[str, Any])
        or {},
    }
    return convert(fields, ExportedService)


def parse_endpoints(export: Mapping[str, Any]) -> ExportedEndpoints:
    """Parse a ResourceExport of kind Endpoints. Raises ValueError."""
    subsets = convert(export["spec"].get("endpoints", {}).get("subsets") or (), Subsets)
    annotations = export["metadata"].get("annotations")
    pods = details.decode(annotations, names.POD_ENDPOINTS, Subsets) or ()
    fallback = (
        details.decode(annotations, names.TERMINATING_ENDPOINTS, ExportedEndpoints) or ExportedEndpoints()
    )
    return ExportedEndpoints(
        _checked(subsets),
        _checked(pods),
        _checked(fallback.subsets, terminating=True),
        _checked(fallback.pods, terminating=True),
    )


def _checked(subsets: Subsets, terminating: bool = False) -> Subsets:
    if len(subsets) > MAX_SUBSETS or sum(len(each.addresses) for each in subsets) > MAX_ENDPOINTS:
        raise ValueError(f"it has more than {MAX_SUBSETS} subsets or {MAX_ENDPOINTS} endpoints")
    return tuple(
        Subset(tuple(_checked_address(address, terminating) for address in each.addresses), each.ports)
        for each in subsets
        if each.addresses
    )


def _checked_address(address: Address, terminating: bool) -> Address:
    ip = IPv4Address(address.ip[:100])
    if any(ip in each for each in RESERVED):
        raise ValueError(f"the endpoint {ip} is a reserved address")
    if address.hostname and not names.is_dns_label(address.hostname):
        raise ValueError(f"the hostname of the endpoint {ip} is not a DNS label")
    return Address(address.ip, address.hostname, terminating=terminating)
