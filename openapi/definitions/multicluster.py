"""The multicluster.crd.antrea.io definitions. The base manifests do not install them."""

from __future__ import annotations

from openapi.definitions import mcs
from openapi.definitions.policies import Scope
from openapi.definitions.resource import AGE, Column, Definition, Version, root
from openapi.definitions.schema import (
    Schema,
    boolean,
    int32,
    int_or_string,
    integer,
    items,
    mapping,
    record,
    required,
    string,
    strings,
)
from openapi.definitions.shapes import conditions

GROUP = "multicluster.crd.antrea.io"


def _definition(kind: str, schema: Schema, *columns: Column, status: bool = True) -> Definition:
    versions = [Version("v1alpha1", schema, (*columns, AGE), status=status)]
    return Definition(kind, f"{kind.lower()}s", [], versions, namespaced=True, group=GROUP)


def _conditions(*types: str) -> Schema:
    """Members write these. A time that Go cannot parse would stop the watches of Antrea's controllers."""
    schema = conditions(*types)
    schema["items"]["properties"]["lastTransitionTime"]["format"] = "date-time"
    return schema


def _cluster_statuses(*types: str) -> Schema:
    fields = {"clusterID": string("Cluster ID."), "conditions": _conditions(*types)}
    return items("State by cluster.", record("State of one cluster.", fields))


def _cluster_set(version: str) -> Version:
    cluster = {
        "clusterID": string("Cluster ID."),
        "server": string("URL of the cluster's Kubernetes API."),
        "secret": string("Secret in this Namespace with the token and ca.crt for that API."),
    }
    spec = {"namespace": string("Namespace of the ClusterSet in the leader cluster.")}
    if version == "v1alpha1":
        cluster["serviceAccount"] = string("Unused.")
        spec["members"] = items("Unused.", record("A member cluster.", cluster))
    else:
        spec["clusterID"] = required(string("ID of this cluster."))
    spec["leaders"] = required(
        items(
            "The leader cluster. Its `clusterID` cannot be changed.",
            record("A cluster.", cluster),
            minItems=1,
            maxItems=1,
        )
    )
    status = {
        "totalClusters": int32("Clusters in clusterStatuses."),
        "readyClusters": int32("Clusters that are connected."),
        "observedGeneration": integer("Generation that the status describes.", format="int64"),
        "conditions": _conditions("Ready", "GatewaysValid", "PodRangesAnnounced"),
        "clusterStatuses": _cluster_statuses("Ready", "IsLeader"),
    }
    schema = root(
        "Makes this cluster the leader or a member of the ClusterSet with this name.",
        record("This cluster and its leader.", spec),
        record("State of the members, or of a member's connection to the leader.", status),
    )
    columns = (
        Column("Leader Cluster Namespace", ".spec.namespace"),
        Column("Total Clusters", ".status.totalClusters"),
        Column("Ready Clusters", ".status.readyClusters"),
        AGE,
    )
    return Version(version, schema, columns, status=True, storage=version == "v1alpha2")


def _wireguard() -> Schema:
    return record("WireGuard settings of the gateway.", {"publicKey": string("Public key, in base64.")})


def _cluster_info() -> Schema:
    gateway = record("A gateway.", {"gatewayIP": string("Address that other clusters send tunnels to.")})
    fields = {
        "clusterID": string("Cluster ID."),
        "serviceCIDR": string("Range of the cluster's ClusterIPs."),
        "gatewayInfos": items("Gateways, the elected one first.", gateway),
        "podCIDRs": strings("Ranges of the cluster's Pods."),
        "wireGuard": _wireguard(),
    }
    return record("How to reach a member cluster.", fields)


def _service_spec() -> Schema:
    same = "As in a Service."
    port = mcs.port_fields() | {
        "protocol": string(same, default="TCP"),
        "nodePort": int32(same),
        "targetPort": int_or_string(same),
    }
    texts = (
        "type clusterIP externalName externalTrafficPolicy ipFamilyPolicy loadBalancerClass loadBalancerIP"
    )
    fields = {
        "ports": items(same, record("A port.", port), **mcs.keyed_by("port", "protocol")),
        **mcs.routing_fields(),
        **{name: string(same) for name in texts.split()},
        **{name: strings(same) for name in ("clusterIPs", "externalIPs", "loadBalancerSourceRanges")},
        **{name: boolean(same) for name in ("allocateLoadBalancerNodePorts", "publishNotReadyAddresses")},
        "healthCheckNodePort": int32(same),
        "selector": mapping(same, {"type": "string"}),
    }
    return record("Properties of the Service.", fields)


def _endpoints() -> Schema:
    same = "As in an Endpoints object."
    reference = ("apiVersion", "fieldPath", "kind", "name", "namespace", "resourceVersion", "uid")
    address = {
        "ip": required(string("Address of a Pod, or the Service's ClusterIP.")),
        "hostname": string(same),
        "nodeName": string(same),
        "targetRef": record(same, {name: string(same) for name in reference}),
    }
    subset = {
        "addresses": items("Ready endpoints.", record("An endpoint.", address)),
        "notReadyAddresses": items("Unused.", record("An endpoint.", address)),
        "ports": items("Ports of the endpoints.", record("A port.", mcs.port_fields())),
    }
    subsets = items("Endpoints, grouped by ports.", record("Endpoints with the same ports.", subset))
    return record("Endpoints of a Service.", {"subsets": subsets})


def _policy() -> Schema:
    spec: Schema = Scope(cluster=True).policy()["properties"]["spec"]
    return spec | {"description": "Spec of the ClusterNetworkPolicy that each member creates."}


def _subject(kinds: str) -> dict[str, Schema]:
    return {
        "kind": string(f"{kinds}, Endpoints, ClusterInfo, LabelIdentity or AntreaClusterNetworkPolicy."),
        "name": string("Name of the resource."),
        "namespace": string("Namespace of the resource."),
        "raw": record("Unused.", {"data": string("Unused.", format="byte")}),
    }


def _resource_export() -> Schema:
    spec = _subject("Service") | {
        "clusterID": string("ID of the exporting cluster."),
        "service": record("An exported Service.", {"serviceSpec": _service_spec()}),
        "endpoints": _endpoints(),
        "clusterInfo": _cluster_info(),
        "clusterNetworkPolicy": _policy(),
        "labelIdentity": record(
            "A set of labels that Pods of the member have.",
            {"normalizedLabel": string("Namespace and Pod labels.")},
        ),
        "externalEntity": record("Unused."),
    }
    return root(
        "A resource that a member or an administrator publishes to the ClusterSet.",
        record("The resource.", spec),
        record(
            "Whether the leader accepted the export.", {"conditions": _conditions("Succeeded", "Failure")}
        ),
    )


def _identity() -> Schema:
    fields = {"label": string("Namespace and Pod labels."), "id": int32("ID that tunnel packets carry.")}
    return record("A set of labels and its ID.", fields)


def _resource_import() -> Schema:
    embedded = mcs.service_import()
    embedded["properties"] |= {
        "apiVersion": string("Unused."),
        "kind": string("Unused."),
        "metadata": record("Unused."),
    }
    spec = _subject("ServiceImport") | {
        "clusterID": strings("Unused."),
        "serviceImport": embedded,
        "endpoints": _endpoints(),
        "clusterinfo": _cluster_info(),
        "clusternetworkpolicy": _policy(),
        "labelIdentity": _identity(),
        "externalentity": record("Unused."),
    }
    return root(
        "A resource that the leader derives from ResourceExports, for all members.",
        record("The resource.", spec),
        record("Results in the members.", {"clusterStatuses": _cluster_statuses("Succeeded")}),
    )


_SUBJECT = (
    Column("Kind", ".spec.kind"),
    Column("Namespace", ".spec.namespace"),
    Column("Name", ".spec.name"),
)
_CLUSTER_ID = Column("Cluster ID", ".spec.clusterID")

CLUSTER_SET = Definition(
    "ClusterSet",
    "clustersets",
    [],
    [_cluster_set("v1alpha1"), _cluster_set("v1alpha2")],
    namespaced=True,
    group=GROUP,
)
MEMBER_CLUSTER_ANNOUNCE = _definition(
    "MemberClusterAnnounce",
    record(
        "A member's registration and heartbeat in the leader cluster.",
        {
            "clusterID": string("ID of the member."),
            "clusterSetID": string("Name of the ClusterSet."),
            "leaderClusterID": string("ID of the leader."),
        },
    ),
    Column("Cluster ID", ".clusterID"),
    Column("ClusterSet ID", ".clusterSetID"),
    status=False,
)
RESOURCE_EXPORT = _definition("ResourceExport", _resource_export(), _CLUSTER_ID, *_SUBJECT)
RESOURCE_IMPORT = _definition("ResourceImport", _resource_import(), *_SUBJECT)
GATEWAY = _definition(
    "Gateway",
    record(
        "A Node that carries traffic between this cluster and other members.",
        {
            "gatewayIP": string("Address for tunnels from other clusters."),
            "internalIP": string("Address for tunnels from this cluster."),
            "serviceCIDR": string("Range of this cluster's ClusterIPs."),
            "wireGuard": _wireguard(),
        },
    ),
    Column("Gateway IP", ".gatewayIP"),
    Column("Internal IP", ".internalIP"),
)
CLUSTER_INFO_IMPORT = _definition(
    "ClusterInfoImport",
    root(
        "The ranges and gateways of another member.",
        _cluster_info(),
        record("Whether the member can be used.", {"conditions": _conditions("Accepted", "Reachable")}),
    ),
    _CLUSTER_ID,
    Column("Service CIDR", ".spec.serviceCIDR"),
)
LABEL_IDENTITY = Definition(
    "LabelIdentity",
    "labelidentities",
    [],
    [
        Version(
            "v1alpha1",
            root("The ID of a set of labels that Pods in the ClusterSet have.", _identity()),
            (Column("Label", ".spec.label"), Column("ID", ".spec.id"), AGE),
        )
    ],
    group=GROUP,
)

# By directory of openapi/multicluster/. A leader needs common and leader; a member common, member and mcs.
DEFINITIONS = {
    "common": (CLUSTER_SET,),
    "leader": (MEMBER_CLUSTER_ANNOUNCE, RESOURCE_EXPORT, RESOURCE_IMPORT),
    "member": (CLUSTER_INFO_IMPORT, GATEWAY, LABEL_IDENTITY),
    "mcs": (mcs.SERVICE_EXPORT, mcs.SERVICE_IMPORT),
}
