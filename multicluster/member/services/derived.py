"""Build the Service, ServiceImport and EndpointSlices of an imported Service."""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Iterator

import msgspec

from apis.multicluster import details, names
from client.resources import SERVICE_IMPORTS
from computation.clusterset.exports import Address, Properties, Subject, Subset
from computation.clusterset.merge import EndpointGroup, MergedService
from multicluster.member.services.local import read_slice
from multicluster.store import Document, Snapshot, annotations_of, labels_of

SERVICE_NAME = "kubernetes.io/service-name"
MANAGED_BY = "endpointslice.kubernetes.io/managed-by"
SLICE_SIZE = 1000  # Kubernetes' limit
_IMPORTED = {names.IMPORTED_SERVICE: "true"}


def subject_of_service(found: Snapshot) -> Subject | None:
    """Return the import that needs this Service's name. Antrea's derived Services have no label."""
    if not found.name.startswith(names.DERIVED_PREFIX):
        return None
    name = labels_of(found.document()).get(names.MCS_SERVICE_NAME, "")
    return found.namespace, name if names.derived_name(name) == found.name else found.name.removeprefix(
        names.DERIVED_PREFIX
    )


def subject_of_slice(found: Snapshot) -> Subject | None:
    labels = labels_of(found.document()) if found.name.startswith(names.DERIVED_PREFIX) else {}
    return (
        (found.namespace, labels.get(names.MCS_SERVICE_NAME, ""))
        if labels.get(MANAGED_BY) == names.CONTROLLER
        else None
    )


def _routing(properties: Properties) -> Document:
    fields: Document = {
        "sessionAffinity": properties.session_affinity,
        "internalTrafficPolicy": properties.internal_traffic_policy,
        "ipFamilies": ["IPv4"],
    }
    if properties.session_affinity == "ClientIP":
        fields["sessionAffinityConfig"] = {"clientIP": {"timeoutSeconds": properties.affinity_seconds}}
    return fields


def service(subject: Subject, merged: MergedService, current: Document | None) -> Document:
    """The fields that the API server has filled in, such as the ClusterIP, are taken from ``current``."""
    namespace, name = subject
    stored = current["spec"] if current else {}
    spec = {
        key: value
        for key, value in stored.items()
        if key not in ("ports", "selector", "sessionAffinityConfig")
    }
    spec |= {"type": "ClusterIP", "ipFamilyPolicy": "SingleStack", **_routing(merged.properties)}
    if merged.ports:
        spec["ports"] = [{**each.document(), "targetPort": each.port} for each in merged.ports]
    if merged.properties.headless:
        spec["clusterIP"] = "None"
    metadata = {
        "name": names.derived_name(name),
        "namespace": namespace,
        "labels": {names.MCS_SERVICE_NAME: name},
        "annotations": _IMPORTED,
    }
    return {"metadata": metadata, "spec": spec}


def service_import(
    subject: Subject, merged: MergedService, cluster_ip: str, current: Document | None
) -> Document:
    properties = merged.properties
    spec = {
        "type": "Headless" if properties.headless else "ClusterSetIP",
        "ports": [each.document() for each in merged.ports],
        **_routing(properties),
    }
    if cluster_ip not in ("", "None") and not properties.headless:
        spec["ips"] = [cluster_ip]
    if properties.traffic_distribution:
        spec["trafficDistribution"] = properties.traffic_distribution
    # Remembering the exported keys lets us remove them later, and keep those that local users have added.
    old_labels, _, old_annotations = annotations_of(current).get(names.EXPORTED_KEYS, "").partition(";")
    keys = f"{' '.join(sorted(properties.labels))};{' '.join(sorted(properties.annotations))}"
    own = {**_IMPORTED, names.EXPORTED_KEYS: None if keys == ";" else keys}
    metadata = {
        "namespace": subject[0],
        "name": subject[1],
        "labels": dict.fromkeys(old_labels.split()) | properties.labels,
        "annotations": dict.fromkeys(old_annotations.split()) | properties.annotations | own,
    }
    return {"metadata": metadata, "spec": spec}


def slices(imported: Document, groups: Iterable[EndpointGroup], has_service: bool) -> Iterator[Document]:
    """Build the EndpointSlices of a ServiceImport, those in use first.

    Inactive endpoints go into an annotation, from which they can be restored without the leader.
    """
    name, namespace, uid = (imported["metadata"][key] for key in ("name", "namespace", "uid"))
    owner = {"apiVersion": SERVICE_IMPORTS.api_version, "kind": "ServiceImport", "name": name, "uid": uid}
    for group in sorted(groups, key=lambda each: not each.active):
        ports = [{"name": "", **each.document()} for each in group.subset.ports]
        labels = {
            SERVICE_NAME: names.derived_name(name) if has_service else None,
            MANAGED_BY: names.CONTROLLER,
            names.MCS_SERVICE_NAME: name,
            names.MCS_SOURCE_CLUSTER: group.cluster,
        }
        for start in range(0, len(group.subset.addresses), SLICE_SIZE):
            addresses = group.subset.addresses[start : start + SLICE_SIZE]
            digest = hashlib.sha256(msgspec.json.encode([group.cluster, ports, start])).hexdigest()[:20]
            inactive = None if group.active else details.encode(addresses)
            yield {
                "metadata": {
                    "name": f"{names.DERIVED_PREFIX}{name}-{digest}",
                    "namespace": namespace,
                    "labels": labels,
                    "annotations": {**_IMPORTED, names.INACTIVE_ENDPOINTS: inactive},
                    "ownerReferences": [owner],
                },
                "addressType": "IPv4",
                "ports": ports,
                "endpoints": [_endpoint(each) for each in addresses] if group.active else [],
            }


def _endpoint(address: Address) -> Document:
    fields = msgspec.to_builtins(address)
    conditions = {"ready": True}
    if fields.pop("terminating", False):  # proxies use it only while no cluster has a ready endpoint
        conditions = {"ready": False, "serving": True, "terminating": True}
    return {"addresses": [fields.pop("ip")], "conditions": conditions, **fields}


def stored_endpoints(endpoint_slice: Document) -> Subset:
    """Return the active and inactive endpoints of one of `slices`. Raises ValueError."""
    active = read_slice(endpoint_slice)
    inactive = details.decode(annotations_of(endpoint_slice), names.INACTIVE_ENDPOINTS, tuple[Address, ...])
    return Subset(active.addresses + (inactive or ()), active.ports)
