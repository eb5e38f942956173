"""Read a local Service and its EndpointSlices, and build the contents of its two ResourceExports."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass

from apis.kubernetes.endpoints import can_serve
from apis.kubernetes.services import read_endpoints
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
    filter_subsets,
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
    """Return the IPv4 endpoints that can serve."""
    if endpoint_slice.get("addressType") != "IPv4":
        return Subset()
    addresses = tuple(
        Address(each.addresses[0], each.hostname or "", each.node, terminating=not each.ready)
        for each in read_endpoints(endpoint_slice)
        if can_serve(each)
    )
    return Subset(addresses, read_ports(endpoint_slice.get("ports")))


def _without_unused(subsets: Subsets) -> Iterator[Subset]:
    """Omit terminating endpoints whose ports all have a ready one. No importer's proxy would select them."""
    served = {port.name for each in filter_subsets(subsets, terminating=False) for port in each.ports}
    for subset in subsets:
        if served.issuperset(port.name for port in subset.ports):
            yield from filter_subsets((subset,), terminating=False)
        else:
            yield subset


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
            combine(_without_unused(tuple(map(read_slice, slices)))),
            annotations_of(export).get(names.AFFINITY) == "local",
        )
    except ValueError as error:
        raise NotExportable("InvalidSpec", f"The Service cannot be exported: {error}.") from None


def service_payload(local: LocalService, service: Document) -> Payload:
    spec = {"ports": service["spec"]["ports"]} if local.ports else {}
    extension = None if local.properties == Properties() else details.encode(local.properties)
    return {"service": {"serviceSpec": spec}}, {names.SERVICE_DETAILS: extension}


def endpoints_payload(local: LocalService, pod_endpoints: bool) -> Payload:
    subsets, pods = _offer(local, pod_endpoints, terminating=False)
    fallback_subsets, fallback_pods = _offer(local, pod_endpoints, terminating=True)
    if subsets and not pod_endpoints:
        fallback_subsets = []  # the ClusterIP is already exported as ready
    fallback = {"subsets": fallback_subsets, "pods": fallback_pods}
    annotations = {
        names.POD_ENDPOINTS: details.encode(pods) if pods else None,
        names.TERMINATING_ENDPOINTS: details.encode(fallback) if any(fallback.values()) else None,
    }
    return {"endpoints": {"subsets": subsets} if subsets else {}}, annotations


def _offer(
    local: LocalService, pod_endpoints: bool, terminating: bool
) -> tuple[list[Document], list[Document]]:
    """Return the ``subsets`` and ``pods`` of ExportedEndpoints, for the ready or the terminating Pods."""
    pods = [each.document() for each in filter_subsets(local.exported_pods, terminating=terminating)]
    if pod_endpoints:
        return pods, []
    if not (pods and local.cluster_ip):
        return [], pods
    ports = tuple(Port(each.port, each.name, each.protocol) for each in local.ports)
    return [Subset((Address(local.cluster_ip),), ports).document()], pods
