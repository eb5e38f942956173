"""Load objects from manifests on first start, and save them at shutdown.

YAML and JSON files are read in name order. Kinds that others depend on (CRDs, Namespaces, ServiceAccounts,
Nodes) are created first. Saving writes one file per resource and omits cluster-generated data, so the result
can be loaded again.
"""

from __future__ import annotations

import pathlib
from typing import TYPE_CHECKING

from apiserver.documents.schema import DecodeError
from apiserver.errors import StatusError
from apiserver.resources import Object
from lab import manifestfiles
from lab.errors import LabError
from runtime import yamlwriting

if TYPE_CHECKING:
    from lab.api.cluster import Cluster

_ORDER = ("CustomResourceDefinition", "Namespace", "Node", "ServiceAccount", "ConfigMap", "Secret", "Service")
_GENERATED = (
    "uid",
    "resourceVersion",
    "creationTimestamp",
    "generation",
    "managedFields",
    "deletionTimestamp",
    "deletionGracePeriodSeconds",
    "selfLink",
)
_OWN = (
    ("configmaps", "kube-root-ca.crt"),
    ("serviceaccounts", "default"),
    ("configmaps", "extension-apiserver-authentication"),
    ("services", "kubernetes"),
)
_NOT_SAVED = ("events", "leases.coordination.k8s.io", "endpoints", "endpointslices.discovery.k8s.io")
_OWN_STATUS = ("namespaces", "customresourcedefinitions.apiextensions.k8s.io")  # set by controllers


class ManifestError(Exception):
    """A manifest failed to load. The message names the file, object and reason."""


def read(path: pathlib.Path) -> list[tuple[pathlib.Path, Object]]:
    """Read all objects in a file or directory tree, expanding Lists. Raises ManifestError."""
    try:
        return manifestfiles.read([path], below=True)
    except LabError as error:
        raise ManifestError(str(error)) from error


def load(cluster: Cluster, path: pathlib.Path) -> int:
    """Creates or replaces every object; returns how many. Raises ManifestError."""
    found = sorted(read(path), key=lambda item: _rank(item[1]))
    for file, document in found:
        try:
            put(cluster, document)
        except (StatusError, DecodeError) as error:
            name = (document.get("metadata") or {}).get("name", "")
            raise ManifestError(f"{file}: {document['kind']} {name}: {error}") from error
        cluster.reactor.drain()
    return len(found)


def _rank(document: Object) -> int:
    kind = document.get("kind", "")
    return _ORDER.index(kind) if kind in _ORDER else len(_ORDER)


def put(cluster: Cluster, document: Object) -> None:
    """Create or replace an object. Its status is kept unless the document provides one."""
    registry = cluster.registry
    kind = registry.kind_of(document["apiVersion"], document["kind"])
    if kind is None:
        raise ManifestError(f"{document['apiVersion']} {document['kind']} is not served here")
    obj, _ = kind.decode(document)
    metadata = obj.setdefault("metadata", {})
    if kind.namespaced:
        metadata.setdefault("namespace", "default")
    for key in _GENERATED:
        metadata.pop(key, None)
    own = kind.has_status and kind.resource not in _OWN_STATUS
    status = obj.get("status") if own else None
    namespace, name = metadata.get("namespace", ""), metadata.get("name", "")
    if registry.get(kind.resource, namespace, name) is None:
        registry.create(kind, obj, status=status or None)
        return
    registry.update(kind, namespace, name, lambda _old, _version: obj, unconditional=True)
    if status:

        def with_status(current: Object, _version: int) -> Object:
            current["status"] = status
            return current

        registry.update(kind, namespace, name, with_status, subresource="status", unconditional=True)


def save(cluster: Cluster, folder: pathlib.Path) -> int:
    """Writes the objects into the folder, a file for each resource; returns how many."""
    folder.mkdir(parents=True, exist_ok=True)
    count = 0
    for resource, kind in sorted(cluster.registry.kinds.items()):
        if resource in _NOT_SAVED:
            continue
        documents = []
        for obj in cluster.registry.items(resource):
            metadata = obj["metadata"]
            if (resource, metadata["name"]) in _OWN or metadata.get("deletionTimestamp"):
                continue
            if metadata.get("labels", {}).get("kubernetes.io/bootstrapping"):
                continue
            kept = {key: value for key, value in metadata.items() if key not in _GENERATED}
            documents.append({"apiVersion": kind.api_version, "kind": kind.kind, **obj, "metadata": kept})
        if documents:
            documents.sort(key=lambda d: (d["metadata"].get("namespace", ""), d["metadata"]["name"]))
            (folder / f"{resource}.yaml").write_text(yamlwriting.dump(*documents))
            count += len(documents)
    return count
