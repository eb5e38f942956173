"""Identify and decode the objects of manifests, and report those that are skipped."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from difflib import get_close_matches
from typing import Any, Final, NamedTuple

import msgspec

from antctl.errors import CommandError
from antctl.whatif.kinds import BY_NAME, KINDS, Kind
from antctl.whatif.repository import Manifest
from client.resources import Resource
from computation.whatif import validation
from runtime.manifestfiles import Document

Identity = tuple[Resource, str, str]  # resource, namespace, name

WORKLOADS: Final = {
    **dict.fromkeys(("Deployment", "StatefulSet", "DaemonSet", "ReplicaSet"), "apps/v1"),
    **dict.fromkeys(("Job", "CronJob"), "batch/v1"),
    "ReplicationController": "v1",
}
_COMPARED: Final = [*((kind.name, kind.resource.api_version) for kind in KINDS), *WORKLOADS.items()]
# The other kinds of the API groups that have compared kinds. Any further kind in them is a mistake.
_SKIPPED: Final = {
    "": "Binding ComponentStatus ConfigMap Endpoints Event LimitRange List PersistentVolume "
    "PersistentVolumeClaim PodTemplate ResourceQuota Secret ServiceAccount",
    "apps": "ControllerRevision",
    "batch": "",
    "extensions": "Ingress PodSecurityPolicy",
    "networking.k8s.io": "Ingress IngressClass IPAddress ServiceCIDR",
    "policy.networking.k8s.io": "",
    "crd.antrea.io": "AntreaAgentInfo AntreaControllerInfo AntreaNodeConfig BGPPolicy Egress ExternalIPPool "
    "ExternalNode FlowExporterDestination IPPool NodeLatencyMonitor PacketCapture SupportBundleCollection "
    "Traceflow TrafficControl",
}


class Entry(NamedTuple):
    """A manifest that affects connections, with its Namespace filled in. A workload has no ``kind``."""

    source: str
    document: Document
    identity: Identity
    kind: Kind | None

    def __str__(self) -> str:
        return f"{self.source}: {self.document['kind']} {self.identity[2]}"


def entries(manifests: Iterable[Manifest], namespace: str, notes: list[str]) -> Iterator[Entry]:
    """Yield each object once. ``namespace`` is for objects that name none. Raises CommandError."""
    seen: dict[Identity, Entry] = {}
    for source, document in manifests:
        entry = _entry(source, document, namespace)
        if entry is None:
            name = (document.get("metadata") or {}).get("name") or "without a name"
            notes.append(f"skipped {document['kind']} {name} in {source}: this kind is not compared")
        elif (first := seen.setdefault(entry.identity, entry)) is entry:
            yield entry
        elif first.document != entry.document:
            raise CommandError(
                f"{entry} is also defined, differently, in {first.source}: "
                "remove one, or name only the file or kustomize overlay that you apply"
            )


def _entry(source: str, document: Document, namespace: str) -> Entry | None:
    written, api_version = str(document["kind"]), str(document["apiVersion"])
    group, _, version = api_version.rpartition("/")
    metadata = dict(document.get("metadata") or {})
    name = metadata.get("name") or (metadata.get("generateName") and f"{metadata['generateName']}new")
    if (written, api_version) not in _COMPARED:
        if remedy := _misspelling(written, group):
            raise CommandError(
                f"{source}: {written} {name} of {api_version} is not understood here: {remedy}"
            )
        if not _is_custom_workload(document):
            return None
    if not name:
        raise CommandError(f"{source}: a {written} has no metadata.name: give it one")
    if not isinstance(name, str):
        raise CommandError(f"{source}: the name {name} of a {written} is not a string: put it in quotes")
    kind = BY_NAME.get((group, written))
    metadata.update(name=name, namespace=metadata.get("namespace") or namespace)
    if kind is not None and not kind.namespaced:
        del metadata["namespace"]
    resource = kind.resource if kind else Resource(group, version, f"{written.lower()}s")
    identity = resource, metadata.get("namespace", ""), name
    entry = Entry(source, {**document, "metadata": metadata}, identity, kind)
    if problem := next(validation.manifest_problems(entry.document), None):
        raise CommandError(f"{entry} {problem}")
    return entry


def _misspelling(kind: str, group: str) -> str:
    """Return a correction hint if an unknown kind looks like a mistake, or "" if it is safe to skip."""
    if kind in _SKIPPED.get(group, "").split():
        return ""
    ours = group in _SKIPPED or get_close_matches(group, _SKIPPED, 1, 0.9)
    nearest = get_close_matches(kind.lower(), [name.lower() for name, _ in _COMPARED], 1, 0.8)
    if nearest and (ours or "." not in group):
        return "write " + " or ".join(
            f"{name} of {api}" for name, api in _COMPARED if name.lower() in nearest
        )
    if group in _SKIPPED or kind.lower().endswith("networkpolicy"):
        return "correct its kind and apiVersion, or leave it out"
    return ""


def _is_custom_workload(document: Document) -> bool:
    """Return whether a custom resource has the shape of a Deployment, as an Argo Rollout has."""
    match document:
        case {"spec": {"selector": {"matchLabels": _}, "template": {"spec": {"containers": _}}}}:
            return True
    return False


def decode(entry: Entry, kind: Kind, document: Document) -> Any:
    """Return the struct for an entry's document, which has its defaults. Raises CommandError."""
    try:
        value = kind.codec.object(msgspec.json.encode(document))
    except msgspec.ValidationError as error:
        raise CommandError(f"{entry}: {error}: correct it") from None
    if kind.strict and (problem := next(validation.policy_problems(document, value), None)):
        raise CommandError(f"{entry} {problem}")
    return value
