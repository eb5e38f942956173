"""The objects that decide about connections, read from a cluster or from manifests."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Any

import msgspec
from msgspec.structs import replace

from antctl.api.controller import GATES_PATH
from antctl.api.session import Session
from antctl.errors import CommandError
from antctl.repository import cluster, manifests, merge, reader
from antctl.repository.cluster import PAGE
from antctl.repository.kinds import BY_SOURCE_TYPE, KINDS, PODS, WORDS, Kind
from antctl.repository.manifests import Entry, Identity
from antctl.repository.reader import read
from antctl.repository.services import routing_of
from antctl.repository.settings import DEFAULTS, Settings
from antctl.repository.sources import Source, redacted
from antctl.repository.unknowns import InputError, Unknown, invalid, refuse_invalid, subject_of
from antctl.repository.workloads import TEMPLATES, PodIndex, controller_of, template_metadata
from antctl.repository.workloads import read as read_workload
from apis.kubernetes.core import Pod
from client import kubeconfig, kubeconfigfile
from client.resources import SERVICES, Resource
from computation import querying
from computation.admission.manifests import Admission
from computation.graph import Graph
from computation.reachability.ends import Traffic
from computation.reachability.services import Routing
from computation.reachability.snapshot import NAME_LABEL, Snapshot, declared_ports, key_of
from computation.reachability.snapshot import UNKNOWN_IPV4 as NOT_KNOWN
from computation.reachability.snapshot import UNKNOWN_NODE as SOMEWHERE
from computation.whatif.validation import NAMESPACE
from runtime.locations import FieldPath, Location, field_path
from runtime.manifestfiles import Document

__all__ = [
    "GATES_PATH",
    "NAME_LABEL",
    "NOT_KNOWN",
    "PAGE",
    "SOMEWHERE",
    "TEMPLATES",
    "Document",
    "Key",
    "Location",
    "State",
    "default_namespace",
    "kind_of",
    "load",
    "of_cluster",
    "of_files",
    "read",
    "understood",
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
        self.entries: dict[Identity, Entry] = {}  # the manifest of each object and workload that has one
        self.drafts: set[Key] = set()  # the objects whose spec no cluster is known to have accepted
        self.settings = DEFAULTS
        self.unknowns: list[Unknown] = []
        self.inherited: set[Key] = set()  # the drafts of the state that a change starts from
        self.validating = False  # whether `snapshot` calls `validate`; not before a change, which may repair
        self._workloads: dict[Key, Entry] = {}  # the reverse of ``replicas``
        self._listed: dict[tuple[Resource, str], dict[str, Document]] = {}  # by Namespace, then name

    def copy(self) -> State:
        """Return a copy to apply a change to, without the notes, unknowns and source files."""
        other = State(self.objects, off=self.off)
        other.session, other.applied, other.replicas = self.session, dict(self.applied), dict(self.replicas)
        other.entries, other._workloads = dict(self.entries), dict(self._workloads)
        other.drafts, other.inherited, other.settings = set(self.drafts), self.inherited, self.settings
        return other

    def put(self, kind: Kind, value: Any, source: str) -> Key:
        key = kind, value.metadata.namespace, value.metadata.name
        self.objects[key], self.sources[key] = value, str(source)
        self._workloads.pop(key, None)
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
            self._workloads[keys[-1]] = entry

    def location(self, key: Key, path: FieldPath = ()) -> Location | None:
        """Return the file and line of an object, or of its field at ``path``; None without a manifest.

        For a Pod that stands for a workload, the location and the path are the workload's.
        """
        entry = self._workloads.get(key) or self.entries.get((key[0].resource, *key[1:]))
        return entry.source.locate(path) if entry and isinstance(entry.source, Source) else None

    def annotations(self, key: Key) -> Mapping[str, str]:
        """Return an object's annotations; for a Pod, also its workload's. Raises CommandError."""
        owner = self._owner(key)
        workload = self.document(owner[1]) if owner else {}
        own = template_metadata(workload) if key in self._workloads else self._metadata(key)
        found = (each.get("annotations") for each in (workload.get("metadata", {}), own))
        return {name: str(text) for each in found if isinstance(each, dict) for name, text in each.items()}

    def workload(self, key: Key) -> tuple[str, str] | None:
        """Return the kind and name of a Pod's workload, if it has one. Raises CommandError."""
        owner = self._owner(key)
        return (owner[0], owner[1][2]) if owner else None

    def policy_key(self, source: querying.Source) -> Key | None:
        """Return the key of the object that a policy was computed from, if the state has it."""
        kind = BY_SOURCE_TYPE.get(source.type)
        return key if kind and (key := (kind, source.namespace, source.name)) in self.objects else None

    def document(self, identity: Identity) -> Document:
        """Return an object with the fields that its struct omits; empty if there is none.

        A cluster is asked once per resource and Namespace, and only for metadata unless the resource is
        Services. Raises CommandError.
        """
        if identity in self.applied:
            return self.applied[identity][1]
        resource, namespace, name = identity
        if self.session is not None and (resource, namespace) not in self._listed:
            try:
                found = list(
                    cluster.list_documents(self.session, resource, namespace, whole=resource == SERVICES)
                )
            except cluster.Forbidden:
                found, note = [], f"you may not list {resource.full_name}, so their details were not read"
                if note not in self.notes:
                    self.notes.append(note)
            self._listed[resource, namespace] = {each["metadata"]["name"]: each for each in found}
        return self._listed.get((resource, namespace), {}).get(name, {})

    def routing(self, key: Key) -> Routing | None:
        """Return where a Service leads, or None if it cannot be read. Raises CommandError."""
        document = self.document((SERVICES, *key[1:])) if key in self.objects else {}
        try:
            return routing_of(document) if document else None
        except msgspec.ValidationError as error:
            where = self.location(key, ["spec"]) or "the cluster"
            raise CommandError(f"{where}: Service {key[2]}: {error}: correct it") from None

    def _metadata(self, key: Key) -> Document:
        return self.document((key[0].resource, *key[1:])).get("metadata") or {}

    def _owner(self, key: Key) -> tuple[str, Identity] | None:
        if entry := self._workloads.get(key):
            return entry.document["kind"], entry.identity
        owner = controller_of(self._metadata(key)) if key[0] is PODS else None
        if owner and owner[0] in ("Job", "ReplicaSet"):  # of a CronJob or a custom workload
            return controller_of(self.document(owner[1]).get("metadata", {})) or owner
        return owner

    def pods(self) -> dict[tuple[str, str], Pod]:
        return {key[1:]: value for key, value in self.objects.items() if key[0] is PODS}

    def ports(self) -> dict[tuple[str, str], tuple[Traffic, ...]]:
        return {key: declared_ports(pod) for key, pod in self.pods().items()}

    def validate(self) -> None:
        """Raise CommandError with all input errors, including the drafts that a cluster would reject.

        An inherited draft becomes an unknown instead, and any other manifest gets a note.
        """
        admission = Admission(self.objects.values())
        reported = {each.subject for each in self.unknowns if each.invalid}
        for identity, entry in self.entries.items():
            if entry.kind is None or (key := (entry.kind, *identity[1:])) not in self.objects:
                continue
            error = manifests.admission_error(admission, entry, self.document(identity), self.objects[key])
            if error and key not in self.drafts and key not in self.inherited:
                self.notes.append(redacted(entry.source, error))
            elif error and subject_of(entry.document) not in reported:
                unknown = invalid(entry.document, error, entry.source)
                self.unknowns.append(unknown._replace(invalid=key in self.drafts))
        refuse_invalid(self.unknowns)

    def snapshot(self) -> Snapshot:
        """Compute the policies. Raises CommandError with all input errors."""
        found = Snapshot(self.objects.values())
        for key, value in self.objects.items() if found.malformed else ():
            if error := found.malformed.get(key_of(value)):
                if key in self.sources:
                    where = self.location(key, field_path(error.field)) or self.sources[key]
                    text = f"{where}: {error.summary}: correct it, or leave it out"
                    self.unknowns.append(
                        Unknown(self.subject(key), redacted(self.sources[key], text), invalid=True)
                    )
                else:
                    self.notes.append(str(error))
        if self.validating:
            self.validate()
        refuse_invalid(self.unknowns)
        warnings = found.warnings
        for source in (each.source for each in self.entries.values()) if warnings else ():
            if isinstance(source, Source) and source.secrets:
                warnings = [redacted(source, each) for each in warnings]
        self.notes = list(dict.fromkeys(self.notes + warnings))
        return found

    @staticmethod
    def subject(key: Key) -> str:
        return "/".join(filter(None, (key[0].name, *key[1:])))

    def graph(self) -> Graph:
        return self.snapshot().graph


def load(session: Session, paths: Sequence[str], namespace: str = "", settings: Settings = DEFAULTS) -> State:
    """Read the manifests at ``paths`` or, without any, the cluster. Raises CommandError.

    ``namespace`` is for manifests that name none; by default, it is that of the kubeconfig's context.
    """
    if namespace and not NAMESPACE.fullmatch(namespace):
        raise CommandError(f"{namespace!r} is not a valid Namespace name: correct -n")
    if paths:
        state = of_manifests(paths, namespace or default_namespace(session, offline=True), settings)
        state.validating = True
        state.notes += settings.unmatched()
    else:
        state = of_cluster(session)
        state.settings = settings
    if any(each.invalid for each in state.unknowns):
        state.snapshot()  # which reports them together with those that it finds
    return state


def default_namespace(session: Session, offline: bool) -> str:
    """Return the Namespace that kubectl uses: the context's or, in a Pod without a kubeconfig, the Pod's."""
    if not offline and not kubeconfigfile.present(session.kubeconfig_path):
        with suppress(OSError):
            return (kubeconfig.SERVICE_ACCOUNT / "namespace").read_text().strip()
    try:
        return session.context_namespace()
    except CommandError:
        if offline:  # needs no working kubeconfig
            return "default"
        raise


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
    state = of_manifests(paths, namespace, DEFAULTS)
    refuse_invalid(state.unknowns)
    return state


def read_entries(
    paths: Sequence[str], namespace: str, settings: Settings, notes: list[str]
) -> tuple[list[Entry], list[Unknown]]:
    """Return the relevant objects that some paths deploy, and what is not understood. Raises CommandError."""
    found, unknowns = reader.scan(paths, settings, notes)
    return list(manifests.entries(found, namespace, notes, unknowns, settings)), unknowns


def of_manifests(paths: Sequence[str], namespace: str, settings: Settings) -> State:
    """Do the work of `of_files`, but keep input errors in ``unknowns``. Raises CommandError."""
    state = State({})
    state.settings = settings
    found, state.unknowns = read_entries(paths, namespace, settings, state.notes)
    if not found and not state.unknowns:
        raise CommandError(f"{' with '.join(paths)} has no policy, Pod or workload: name their manifests")
    running: PodIndex | None = None
    for entry in sorted(found, key=lambda each: each.kind is None):  # Pods come before their workloads
        stored = merge.with_defaults(entry.document)
        exported = "resourceVersion" in stored["metadata"]
        try:
            if entry.kind is not None:
                key = state.put(entry.kind, manifests.decode(entry, entry.kind, stored), entry.source)
                state.drafts.update(() if exported else [key])
            else:
                workload = read_workload(entry, stored)
                running = running or PodIndex(state.pods().values())
                if not exported or not running.owned_by(workload):
                    state.set_replicas(entry, workload.pods())
        except InputError as error:
            state.unknowns.append(invalid(entry.document, error, entry.source))
            continue
        state.entries[entry.identity] = entry
        state.applied[entry.identity] = merge.last_applied(stored) if exported else entry.document, stored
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
