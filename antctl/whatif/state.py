"""The objects that decide about connections, read from a cluster or from manifests."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from msgspec.structs import replace

from antctl.errors import CommandError
from antctl.session import Session
from antctl.whatif import cluster, manifests, merge
from antctl.whatif.cluster import GATES_PATH, PAGE
from antctl.whatif.kinds import KINDS, PODS, WORDS, Kind
from antctl.whatif.manifests import Entry, Identity
from antctl.whatif.repository import read
from antctl.whatif.workloads import TEMPLATES
from antctl.whatif.workloads import read as read_workload
from apis.kubernetes.core import Pod
from computation.graph import Graph
from computation.reachability.ends import Traffic
from computation.whatif.snapshot import NAME_LABEL, Snapshot, declared_ports, key_of
from computation.whatif.snapshot import UNKNOWN_IPV4 as NOT_KNOWN
from computation.whatif.snapshot import UNKNOWN_NODE as SOMEWHERE
from runtime.manifestfiles import Document

__all__ = [
    "GATES_PATH", "NAME_LABEL", "NOT_KNOWN", "PAGE", "SOMEWHERE", "TEMPLATES", "Document", "Key", "State",
    "kind_of", "of_cluster", "of_files", "read", "understood",
]  # fmt: skip

Key = tuple[Kind, str, str]  # kind, namespace, name


class State:
    """The cluster objects that affect connections, by key. ``off`` has the disabled feature gates."""

    def __init__(
        self, objects: Mapping[Key, Any], notes: Iterable[str] = (), off: frozenset[str] = frozenset()
    ) -> None:
        self.objects = dict(objects)
        self.notes = list(notes)
        self.off = off
        self.session: Session | None = None  # the cluster that the objects come from
        self.sources: dict[Key, str] = {}  # the file of each object that comes from one
        self.applied: dict[Identity, tuple[Document, Document]] = {}  # last applied manifest, stored object
        self.replicas: dict[Identity, list[Key]] = {}  # the Pods that stand for a workload

    def copy(self) -> State:
        """Return a copy to apply a change to, without the notes and the objects' source files."""
        other = State(self.objects, off=self.off)
        other.session, other.applied, other.replicas = self.session, dict(self.applied), dict(self.replicas)
        return other

    def put(self, kind: Kind, value: Any, source: str) -> Key:
        key = kind, value.metadata.namespace, value.metadata.name
        self.objects[key], self.sources[key] = value, source
        return key

    def set_replicas(self, entry: Entry, pods: Iterable[Pod]) -> None:
        """Replace the Pods that stand for a workload."""
        for key in self.replicas.get(entry.identity, ()):
            self.objects.pop(key, None)
        keys = self.replicas[entry.identity] = []
        for pod in pods:
            while (PODS, pod.metadata.namespace, pod.metadata.name) in self.objects:
                name = f"{pod.metadata.name}-{entry.document['kind'].lower()}"
                pod = replace(pod, metadata=replace(pod.metadata, name=name))
            keys.append(self.put(PODS, pod, entry.source))

    def pods(self) -> dict[tuple[str, str], Pod]:
        return {key[1:]: value for key, value in self.objects.items() if key[0] is PODS}

    def ports(self) -> dict[tuple[str, str], tuple[Traffic, ...]]:
        return {key: declared_ports(pod) for key, pod in self.pods().items()}

    def snapshot(self) -> Snapshot:
        """Compute the policies. Raises CommandError for a malformed object from a file."""
        found = Snapshot(self.objects.values())
        for key, value in self.objects.items() if found.malformed else ():
            if error := found.malformed.get(key_of(value)):
                if key in self.sources:
                    raise CommandError(f"{self.sources[key]}: {error}: correct it, or leave it out")
                self.notes.append(str(error))
        self.notes = list(dict.fromkeys(self.notes + found.warnings))
        return found

    def graph(self) -> Graph:
        return self.snapshot().graph


def of_cluster(session: Session) -> State:
    """Read the whole cluster. Raises CommandError, or its subclass `cluster.Forbidden`."""
    state = State({})
    state.session, state.off = session, cluster.disabled_gates(session, state.notes)
    for kind in KINDS:
        for value in cluster.list_objects(session, kind, state.notes) if kind.gate not in state.off else ():
            state.objects[kind, value.metadata.namespace, value.metadata.name] = value
    return state


def of_files(*paths: str, namespace: str = "default") -> State:
    """Read files and folders as if they were applied to an empty cluster. Raises CommandError."""
    state = State({})
    found = [
        each for path in paths for each in manifests.entries(read(path, state.notes), namespace, state.notes)
    ]
    for entry in sorted(found, key=lambda each: each.kind is None):  # Pods come before their workloads
        stored = merge.with_defaults(entry.document)
        exported = "resourceVersion" in stored["metadata"]
        state.applied[entry.identity] = merge.last_applied(stored) if exported else entry.document, stored
        if entry.kind is not None:
            state.put(entry.kind, manifests.decode(entry, entry.kind, stored), entry.source)
            continue
        workload = read_workload(entry, stored)
        if not exported or not any(map(workload.owns, state.pods().values())):
            state.set_replicas(entry, workload.pods())
    if not state.pods():
        where = " with ".join(paths)
        raise CommandError(f"{where} has no Pod, Deployment or the like: add the manifests of the workloads")
    return state


def understood(
    source: str, document: Document, notes: list[str], *, workloads: bool
) -> Iterator[tuple[Kind, Any]]:
    """Yield the objects of one document; with ``workloads``, the Pods of a workload. Raises CommandError."""
    for entry in manifests.entries([(source, document)], "default", notes):
        stored = merge.with_defaults(entry.document)
        if entry.kind is not None:
            yield entry.kind, manifests.decode(entry, entry.kind, stored)
        elif workloads:
            yield from ((PODS, pod) for pod in read_workload(entry, stored).pods())
        else:
            notes.append(f"{entry} was skipped: only Pods are compared")


def kind_of(word: str) -> Kind:
    """Return the kind with this command-line name. Raises CommandError."""
    kind = WORDS.get(word.lower()) or WORDS.get(word.lower().removesuffix("s").removesuffix("ie") + "y")
    kind = kind or WORDS.get(word.lower().removesuffix("s"))
    if kind is None:
        known = ", ".join(each.words[0] for each in KINDS)
        raise CommandError(f"{word!r} is no kind that decides about connections: these are {known}")
    return kind
