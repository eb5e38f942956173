"""ServiceExport and ServiceImport, with the fields of the Multi-Cluster Services API v0.5.2 (KEP-1645)."""

from __future__ import annotations

from collections.abc import Sequence

from openapi.definitions.resource import AGE, Column, Definition, Version, root
from openapi.definitions.schema import (
    Schema,
    choice,
    int32,
    integer,
    items,
    mapping,
    record,
    required,
    string,
)

GROUP = "multicluster.x-k8s.io"
RELEASE = {f"{GROUP}/release-version": "v0.5.2", f"{GROUP}/crd-schema-revision": "0"}
_TEXT = {"type": "string"}


def keyed_by(*keys: str) -> Schema:
    return {"x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": list(keys)}


def port_fields() -> dict[str, Schema]:
    return {
        "name": string("Name of the port."),
        "protocol": string("TCP, UDP or SCTP."),
        "appProtocol": string("Application protocol."),
        "port": required(int32("Port number.")),
    }


def routing_fields() -> dict[str, Schema]:
    """Return the fields that a ServiceImport shares with a Service."""
    client_ip = record(
        "Affinity by client address.", {"timeoutSeconds": int32("Duration of the affinity, in seconds.")}
    )
    return {
        "sessionAffinity": string("None or ClientIP."),
        "sessionAffinityConfig": record("Settings of the session affinity.", {"clientIP": client_ip}),
        "internalTrafficPolicy": string("Cluster or Local."),
        "trafficDistribution": string("Preference for nearby endpoints."),
        "ipFamilies": items("IP families, in the order of the addresses.", _TEXT, maxItems=2),
    }


def _conditions(types: str) -> Schema:
    reason = "^[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?$"
    fields = {
        "type": required(string(f"Type of the condition: {types}.", maxLength=316)),
        "status": required(choice("Whether the condition holds.", "True", "False", "Unknown")),
        "reason": required(
            string("Machine-readable reason for the status.", minLength=1, maxLength=1024, pattern=reason)
        ),
        "message": required(string("Human-readable explanation of the status.", maxLength=32768)),
        "lastTransitionTime": required(string("When the status last changed.", format="date-time")),
        "observedGeneration": integer("Generation that the condition describes.", 0, format="int64"),
    }
    return items("Latest observations of the state.", record("A condition.", fields), **keyed_by("type"))


def _service_export() -> Schema:
    spec = {
        "exportedLabels": mapping("Labels for the ServiceImport.", _TEXT),
        "exportedAnnotations": mapping("Annotations for the ServiceImport.", _TEXT),
    }
    return root(
        "Exports the Service of the same name to the ClusterSet.",
        record("Metadata to export.", spec),
        record("State of the export.", {"conditions": _conditions("Valid, Ready, Conflict")}),
    )


def service_import() -> Schema:
    spec = {
        "type": required(choice("Whether the Service has an address.", "ClusterSetIP", "Headless")),
        "ports": required(items("Ports of all exporting clusters.", record("A port.", port_fields()))),
        "ips": items("Addresses of the Service in this cluster.", _TEXT, maxItems=2),
        **routing_fields(),
    }
    cluster = record("An exporting cluster.", {"cluster": required(string("Cluster ID."))})
    status = {
        "clusters": items("Clusters that export the Service.", cluster, **keyed_by("cluster")),
        "endpointSliceObjects": choice("Whether EndpointSlices list the endpoints.", "Present", "Absent"),
        "conditions": _conditions("Ready"),
    }
    return root(
        "A Service that clusters of the ClusterSet export.",
        record("Merged properties of the exported Services.", spec),
        record("State of the import.", status),
    )


def _definition(kind: str, short: Sequence[str], schema: Schema, *columns: Column) -> Definition:
    versions = [
        Version(name, schema, (*columns, AGE), status=True, storage=name == "v1beta1")
        for name in ("v1alpha1", "v1beta1")
    ]
    return Definition(
        kind,
        f"{kind.lower()}s",
        short,
        versions,
        namespaced=True,
        labelled=False,
        group=GROUP,
        labels=RELEASE,
    )


SERVICE_EXPORT = _definition("ServiceExport", ["svcex", "svcexport"], _service_export())
SERVICE_IMPORT = _definition(
    "ServiceImport",
    ["svcim", "svcimport"],
    service_import(),
    Column("Type", ".spec.type"),
    Column("IP", ".spec.ips"),
)
