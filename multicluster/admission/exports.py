"""Limit each member to its own ResourceExports, and to its own entry in a ResourceImport's status."""

from __future__ import annotations

import msgspec

from apis.multicluster import names
from multicluster.admission.review import Denied, Namespace, Object, Review, metadata, require

MAX_STATUS_BYTES = 16 * 1024  # for each member; an import that is too large to store cannot be updated
_SERVICE_KINDS = {names.KIND_SERVICE: "a Service", names.KIND_ENDPOINTS: "an Endpoints"}


def _authorize(condition: object, action: str) -> None:
    require(condition, f"Member cluster is not authorized to {action}")


def _has_finalizer(export: Object) -> bool:
    return any(each in metadata(export, "finalizers") for each in names.EXPORT_FINALIZERS)


async def default_export(review: Review) -> list[Object]:
    """Return the JSON patch that gives a policy's export its source labels and finalizer."""
    spec = review.new.get("spec", {})
    if spec.get("clusterNetworkPolicy") is None:
        return []
    labels = metadata(review.new, "labels") | {
        names.SOURCE_NAME: spec.get("name", ""),
        names.SOURCE_NAMESPACE: "",
        names.SOURCE_KIND: names.KIND_POLICY,
    }
    patch = [{"op": "add", "path": "/metadata/labels", "value": labels}]
    if not _has_finalizer(review.new) and not metadata(review.old, "deletionTimestamp"):
        finalizers = [*metadata(review.new, "finalizers"), names.EXPORT_FINALIZER]
        patch.append({"op": "add", "path": "/metadata/finalizers", "value": finalizers})
    return patch


async def validate_export(leader: Namespace, review: Review) -> None:
    """Raises Denied. Callers that are not members are limited by RBAC alone."""
    if not (cluster_id := await leader.member_id(review)):
        return
    new, old = review.new, review.old
    if old:
        owner = old.get("spec", {}).get("clusterID")
        _authorize(owner == cluster_id, "modify or delete ResourceExports owned by another member")
    if not new:
        return
    spec = new.get("spec", {})
    kind = spec.get("kind")
    _authorize(_has_finalizer(new) or not _has_finalizer(old), "remove the ResourceExport finalizer")
    _authorize(
        kind in (*_SERVICE_KINDS, names.KIND_CLUSTER_INFO, names.KIND_LABEL_IDENTITY), "export this kind"
    )
    if kind in _SERVICE_KINDS:
        _validate_service(spec, (old or new)["spec"])
    _validate_source(new, cluster_id)
    _authorize(
        old or kind == names.KIND_LABEL_IDENTITY or _has_finalizer(new),
        "create a ResourceExport without the ResourceExport finalizer",
    )


def _validate_service(spec: Object, old: Object) -> None:
    kind = spec["kind"]
    unchanged = all(spec.get(key) == old.get(key) for key in ("namespace", "name", "kind"))
    require(unchanged, "Spec.Namespace, Spec.Name and Spec.Kind are immutable")
    _authorize(
        spec.get(kind.lower()) is not None,
        f"create {_SERVICE_KINDS[kind]} ResourceExport without Spec.{kind}",
    )
    for key in ("namespace", "name"):
        require(names.is_dns_label(spec.get(key, "")), f"Spec.{key.title()} must be a valid DNS-1123 label")


def _validate_source(export: Object, cluster_id: str) -> None:
    spec, labels = export["spec"], metadata(export, "labels")
    _authorize(spec.get("clusterID") == cluster_id, "spoof ClusterID in ResourceExport")
    _authorize(labels.get(names.SOURCE_CLUSTER_ID) == cluster_id, "spoof SourceClusterID in ResourceExport")
    _authorize(labels.get(names.SOURCE_KIND) == spec["kind"], "spoof SourceKind label in ResourceExport")
    if spec["kind"] in _SERVICE_KINDS:
        source = labels.get(names.SOURCE_NAMESPACE), labels.get(names.SOURCE_NAME)
        _authorize(source == (spec["namespace"], spec["name"]), "spoof source labels in ResourceExport")
    require(
        export["metadata"]["name"] == _expected_name(spec),
        "Invalid ResourceExport name for this member cluster",
    )
    if (info := spec.get("clusterInfo")) is not None:
        _authorize(info.get("clusterID") == cluster_id, "spoof ClusterInfo.ClusterID")


def _expected_name(spec: Object) -> str:
    match spec:
        case {"kind": names.KIND_CLUSTER_INFO}:
            return names.cluster_info_name(spec["clusterID"])
        case {"kind": names.KIND_LABEL_IDENTITY, "labelIdentity": {"normalizedLabel": label}}:
            return names.identity_export_name(spec["clusterID"], label)
        case {"kind": names.KIND_SERVICE | names.KIND_ENDPOINTS}:
            return names.export_name(spec["clusterID"], spec["namespace"], spec["name"], spec["kind"])
    raise Denied("Invalid ResourceExport for this member cluster")


async def validate_import_status(leader: Namespace, review: Review) -> None:
    """Raises Denied."""
    if cluster_id := await leader.member_id(review):
        unchanged = _other_statuses(review.old, cluster_id) == _other_statuses(review.new, cluster_id)
        _authorize(unchanged, "change the status that another member reported")
        own = [each for each in _statuses(review.new) if each.get("clusterID") == cluster_id]
        require(
            len(msgspec.json.encode(own)) <= MAX_STATUS_BYTES,
            f"the status of cluster {cluster_id} exceeds {MAX_STATUS_BYTES} bytes: shorten its conditions",
        )


def _statuses(resource_import: Object) -> list[Object]:
    return resource_import.get("status", {}).get("clusterStatuses") or []


def _other_statuses(resource_import: Object, cluster_id: str) -> list[Object]:
    others = (each for each in _statuses(resource_import) if each.get("clusterID") != cluster_id)
    return sorted(others, key=lambda each: each.get("clusterID", ""))
