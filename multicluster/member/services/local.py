"""Read a local Service and its EndpointSlices, and build the contents of its two ResourceExports."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

from apis.multicluster import details, names
from computation.clusterset.exports import (
    MAX_ENDPOINTS,
    MAX_PORTS,
    MAX_SUBSETS,
    Address,
    Port,
    Properties,
    Subset,
    Subsets,
    convert,
)
from computation.clusterset.merge import combine
from multicluster.store import Document, annotations_of

Payload = tuple[Document, dict[str, str | None]]  # spec and annotations


class NotExportable(Exception):
    """``reason`` is that of the ServiceExport's Valid condition."""

    def __init__(self, reason: str, message: str) -> None:
        super().__init__(message)
        self.reason = reason


@dataclass(frozen=True, slots=True)
class LocalService:
    ports: tuple[Port, ...]
    properties: Properties
    cluster_ip: str
    pods: Subsets
    prefers_local: bool

    @property
    def exported_pods(self) -> Subsets:
        """The endpoints that fit in an export. A Service that outgrows it must stay reachable."""
        room, subsets = MAX_ENDPOINTS, []
        for subset in self.pods[:MAX_SUBSETS]:
            if addresses := subset.addresses[:room]:
                subsets.append(Subset(addresses, subset.ports))
                room -= len(addresses)
        return tuple(subsets)


def read_slice(endpoint_slice: Document) -> Subset:
    """Return the ready IPv4 endpoints."""
    if endpoint_slice.get("addressType") != "IPv4":
        return Subset()
    addresses = tuple(
        Address(each["addresses"][0], each.get("hostname") or "", each.get("nodeName") or "")
        for each in endpoint_slice.get("endpoints") or ()
        if each.get("addresses") and (each.get("conditions") or {}).get("ready") is not False
    )
    return Subset(addresses, read_ports(endpoint_slice.get("ports")))


def read_ports(ports: Iterable[Document] | None) -> tuple[Port, ...]:
    return tuple(
        Port(
            each["port"], each.get("name") or "", each.get("protocol") or "TCP", each.get("appProtocol") or ""
        )
        for each in ports or ()
        if 0 < (each.get("port") or 0) <= 65535
    )


def read_service(export: Document, service: Document | None, slices: Iterable[Document]) -> LocalService:
    """Combine a ServiceExport with its Service and EndpointSlices. Raises NotExportable."""
    if service is None:
        raise NotExportable("NoService", "The Service does not exist.")
    spec = service["spec"]
    if names.IMPORTED_SERVICE in annotations_of(service):
        raise NotExportable("ImportedService", "An imported Service cannot be exported.")
    if spec.get("type") == "ExternalName":
        raise NotExportable("InvalidServiceType", "A Service of type ExternalName cannot be exported.")
    if "IPv4" not in spec.get("ipFamilies", ["IPv4"]):
        raise NotExportable("InvalidServiceType", "Only IPv4 crosses clusters: make the Service dual-stack.")
    if len(spec.get("ports") or ()) > MAX_PORTS:
        raise NotExportable("TooManyPorts", f"An exported Service may have at most {MAX_PORTS} ports.")
    fields = {
        **{key: spec.get(key) for key in ("sessionAffinity", "internalTrafficPolicy", "trafficDistribution")},
        "headless": spec.get("clusterIP") == "None",
        "affinitySeconds": spec.get("sessionAffinityConfig", {}).get("clientIP", {}).get("timeoutSeconds"),
        "labels": export.get("spec", {}).get("exportedLabels"),
        "annotations": export.get("spec", {}).get("exportedAnnotations"),
    }
    try:
        return LocalService(
            read_ports(spec.get("ports")),
            convert({key: value for key, value in fields.items() if value}, Properties),
            next((each for each in spec.get("clusterIPs") or () if "." in each), ""),
            combine(map(read_slice, slices)),
            annotations_of(export).get(names.AFFINITY) == "local",
        )
    except ValueError as error:
        raise NotExportable("InvalidSpec", f"The Service cannot be exported: {error}.") from None


def service_payload(local: LocalService, service: Document) -> Payload:
    spec = {"ports": service["spec"]["ports"]} if local.ports else {}
    extension = None if local.properties == Properties() else details.encode(local.properties)
    return {"service": {"serviceSpec": spec}}, {names.SERVICE_DETAILS: extension}


def endpoints_payload(local: LocalService, pod_endpoints: bool) -> Payload:
    pods = [each.document() for each in local.exported_pods]
    subsets = pods if pod_endpoints else []
    if pods and local.cluster_ip and not pod_endpoints:
        ports = tuple(Port(each.port, each.name, each.protocol) for each in local.ports)
        subsets = [Subset((Address(local.cluster_ip),), ports).document()]
    extension = details.encode(pods) if pods and not pod_endpoints else None
    return {"endpoints": {"subsets": subsets} if subsets else {}}, {names.POD_ENDPOINTS: extension}
