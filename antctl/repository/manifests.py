"""Identify and decode the objects of manifests, and report those that are skipped."""

from __future__ import annotations

from bisect import bisect_left
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from difflib import get_close_matches
from functools import lru_cache
from typing import Any, Final, NamedTuple

import msgspec

from antctl.errors import CommandError
from antctl.repository import merge, operators
from antctl.repository.kinds import BY_NAME, KINDS, NAMESPACES, WORDS, Kind
from antctl.repository.reader import Manifest
from antctl.repository.services import routing_of
from antctl.repository.settings import DEFAULTS, Settings
from antctl.repository.sources import Source, place
from antctl.repository.unknowns import Hides, InputError, Unknown, essence, invalid, listing, subject_of
from apis.antrea import externalnodes
from client.resources import Resource
from computation.admission.manifests import Admission
from computation.whatif import validation
from runtime.locations import FieldPath, field_path
from runtime.manifestfiles import Document
from runtime.text import abbreviate

Identity = tuple[Resource, str, str]  # resource, namespace, name

WORKLOADS: Final = {
    **dict.fromkeys(("Deployment", "StatefulSet", "DaemonSet", "ReplicaSet"), "apps/v1"),
    **dict.fromkeys(("Job", "CronJob"), "batch/v1"),
    "ReplicationController": "v1",
}
_POD_FIELDS: Final = frozenset(
    {"labels", "ports", "replicas", "hostNetwork", "nodeName", "serviceAccount", "serviceAccountName"}
)
_KINDS_IN_NOTE: Final = 8
_EXTERNAL_NODE: Final = "ExternalNode", externalnodes.API_VERSION
_COMPARED: Final = [
    _EXTERNAL_NODE,
    *((kind.name, kind.resource.api_version) for kind in KINDS),
    *WORKLOADS.items(),
]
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
    "FlowExporterDestination IPPool NodeLatencyMonitor PacketCapture SupportBundleCollection "
    "Traceflow TrafficControl",
}


class Entry(NamedTuple):
    """A manifest that affects connections, with its Namespace filled in. A workload has no ``kind``."""

    source: str
    document: Document
    identity: Identity
    kind: Kind | None
    derived: bool = False  # whether it is the ExternalEntity of an ExternalNode's manifest

    def __str__(self) -> str:
        return self.at()

    def at(self, *path: str | int) -> str:
        """Return the start of a message about a field: its file and line, and the object's kind and name."""
        return f"{place(self.source, path)}: {self.document['kind']} {self.identity[2]}"


def entries(
    manifests: Iterable[Manifest],
    namespace: str,
    notes: list[str],
    unknowns: list[Unknown] | None = None,
    settings: Settings = DEFAULTS,
) -> Iterator[Entry]:
    """Yield the relevant objects. ``namespace`` is for objects that name none.

    Adds what is not understood to ``unknowns``. Without that list, raises CommandError for it at the end.
    """
    problems = [] if unknowns is None else unknowns
    definitions: dict[tuple[Identity, bool], list[Entry]] = {}
    skipped: Counter[str] = Counter()
    excluded: list[str] = []
    for source, document in manifests:
        if settings.excluded and settings.excludes_object(subject_of(document)):
            excluded.append(subject_of(document))
            continue
        try:
            entry = _entry(source, document, namespace)
        except InputError as error:
            problems.append(invalid(document, error, source))
            continue
        if entry is None:
            skipped[str(document["kind"])] += 1
            problems += filter(None, [operators.hidden_by(source, document)])
        elif settings.excluded and settings.excludes_object(subject_of(entry.document)):
            excluded.append(subject_of(entry.document))
        else:
            definitions.setdefault((entry.identity, entry.derived), []).append(entry)
    for (identity, derived), some in definitions.items():
        problems += filter(None, [_conflict(some)] if len(some) > 1 else ())
        if derived or (identity, True) not in definitions:  # the controller overwrites a node's entity
            yield some[0]
    if skipped:
        counts = [f"{count} {kind}" for kind, count in sorted(skipped.items(), key=lambda each: -each[1])]
        notes.append(f"skipped objects of kinds that are not analyzed: {abbreviate(counts, _KINDS_IN_NOTE)}")
    if excluded:
        notes.append(f"excluded {abbreviate(excluded, 3)}")
    if unknowns is None and (refused := [each for each in problems if each.hides is Hides.ANYTHING]):
        raise CommandError(listing(refused))


def _conflict(definitions: Sequence[Entry]) -> Unknown | None:
    """Return an unknown if the definitions of one object leave open what is applied."""
    first, *others = definitions
    inputs = tuple(each.document for each in definitions)
    if found := next(filter(None, (alternatives(first, each) for each in others)), None):
        return found._replace(inputs=inputs, digest=repr(sorted(map(_subfolder, definitions))))
    meaning = _meaning(first)
    for each in others:
        if _meaning(each) != meaning:
            deployers = [name for one in (each, first) if (name := deployer_of(one))]
            return Unknown(
                subject_of(each.document),
                f"{each} is also defined, differently, in {place(first.source)}"
                + (f" (deployed by {' and '.join(deployers)})" if deployers else ""),
                "remove one, or name only the file or kustomize overlay that you apply",
                namespace=each.identity[2] if each.kind is NAMESPACES else each.identity[1],
                inputs=inputs,
                invalid=True,
            )
    return None


def _meaning(entry: Entry) -> object:
    """Return a value that is equal for definitions that allow the same connections."""

    def of_pods(value: Any) -> Iterator[object]:
        for name, each in (
            sorted(value.items(), key=lambda item: str(item[0])) if isinstance(value, dict) else ()
        ):
            yield from [(name, each)] if name in _POD_FIELDS else of_pods(each)
        for each in value if isinstance(value, list) else ():
            yield from of_pods(each)

    return essence(entry.document) if entry.kind else list(of_pods(entry.document.get("spec")))


def deployer_of(entry: Entry) -> str:
    return entry.source.deployer if isinstance(entry.source, Source) else ""


def alternatives(first: Entry, second: Entry) -> Unknown | None:
    """Return an unknown if one object comes from two kustomizations, neither of which the user named.

    They are alternative overlays, or a base that an overlay starts or ceases to list. To assume that both are
    applied would hide a change. Independent applications often repeat their Namespace, so that is accepted.
    """
    if len({_subfolder(first), _subfolder(second)} - {""}) < 2 or first.kind is NAMESPACES:
        return None
    subject = subject_of(second.document)
    text = f"{subject} is built by both {first.source} and {second.source}"
    remedy = "name the kustomization that you apply instead of the folder above it"
    if deployer_of(first) or deployer_of(second):
        text = f"{subject} is deployed by both {_subfolder(first)} and {_subfolder(second)}"
        remedy = "name the folder of one cluster, and check a move to another cluster or @branch separately"
    return Unknown(subject, text, remedy, invalid=True, source=second.source)


def check_same_kustomization(first: Entry, second: Entry) -> None:
    """Raise CommandError if two definitions of an object are `alternatives`."""
    if found := alternatives(first, second):
        raise CommandError(found.sentence)


def _subfolder(entry: Entry) -> str:
    return entry.source.subfolder if isinstance(entry.source, Source) else ""


def _entry(source: str, document: Document, namespace: str) -> Entry | None:
    written, api_version = str(document["kind"]), str(document["apiVersion"])
    group = api_version.rpartition("/")[0]
    metadata = dict(document.get("metadata") or {})
    name = metadata.get("name") or (metadata.get("generateName") and f"{metadata['generateName']}new")
    if (written, api_version) not in _COMPARED:
        if reason := _rejection(written, group):
            subject = f"{written} {name}" if name else written
            raise InputError(f"{place(source, ['kind'])}: {subject} of {api_version} {reason}")
        if not _is_custom_workload(document):
            return None
    if not name:
        raise InputError(f"{place(source, ['metadata'])}: a {written} has no metadata.name: give it one")
    if not isinstance(name, str):
        where = place(source, ["metadata", "name"])
        raise InputError(f"{where}: the name {name} of a {written} is not a string: put it in quotes")
    kind = BY_NAME.get((group, written))
    metadata.update(name=name, namespace=metadata.get("namespace") or namespace)
    if kind is not None and not kind.namespaced:
        del metadata["namespace"]
    resource = kind.resource if kind else resource_of(api_version, written)
    identity = resource, metadata.get("namespace", ""), name
    entry = Entry(source, {**document, "metadata": metadata}, identity, kind)
    if problem := _manifest_problem(entry.document):
        raise InputError(f"{entry.at(*faulty_field(entry.document, _manifest_problem))} {problem}")
    return _external_entity(entry) if (written, api_version) == _EXTERNAL_NODE else entry


def _external_entity(entry: Entry) -> Entry:
    """Return the ExternalEntity that the controller creates for an ExternalNode."""
    try:
        node = msgspec.convert(merge.with_defaults(entry.document), externalnodes.ExternalNode)
    except msgspec.ValidationError as error:
        raise InputError(f"{entry}: {error}: correct it") from None
    if not node.interface.addresses:
        raise InputError(f"{entry.at('spec')} has no valid address: write one into spec.interfaces[0].ips")
    kind, namespace = WORDS["externalentity"], node.metadata.namespace
    document = externalnodes.entity_of(node)
    document["metadata"]["namespace"] = namespace
    return Entry(entry.source, document, (kind.resource, namespace, node.entity_name), kind, derived=True)


def resource_of(api_version: str, kind: str) -> Resource:
    """Return the resource of a kind of workload."""
    group, _, version = api_version.rpartition("/")
    return Resource(group, version, f"{kind.lower()}s")


def _manifest_problem(document: Document) -> str:
    return next(validation.manifest_problems({"metadata": {}, **document}), "")


def faulty_field(value: Any, problem: Callable[[Any], object]) -> FieldPath:
    """Return the path of the field that causes a problem, for checks that report no path.

    At each level, that is the last field of the shortest beginning of the value that has the same problem.
    """
    if not isinstance(value, dict | list):
        return ()
    expected = problem(value)
    items = list(value.items() if isinstance(value, dict) else enumerate(value))

    def check(kept: list[tuple[Any, Any]]) -> object:
        return problem(dict(kept) if isinstance(value, dict) else [each for _, each in kept])

    count = bisect_left(range(len(items)), True, key=lambda size: check(items[:size]) == expected)
    if not count:
        return ()
    *before, (step, child) = items[:count]
    return step, *faulty_field(child, lambda part: check([*before, (step, part)]))


@lru_cache(maxsize=256)
def _rejection(kind: str, group: str) -> str:
    """Return why an unknown kind cannot be skipped, with the remedy, or "" if it can."""
    if group in operators.OTHER_PLUGINS:
        return ""
    if group == "kustomize.config.k8s.io":
        return "is not built: save it as kustomization.yaml, and name its folder"
    remedy = _misspelling(kind, group)
    return remedy and f"is not understood here: {remedy}"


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
        case {
            "kind": str(),
            "spec": {"selector": {"matchLabels": _}, "template": {"spec": {"containers": _}}},
        }:
            return True
    return False


def decode(entry: Entry, kind: Kind, document: Document, path: FieldPath = ()) -> Any:
    """Return the struct for a document that has its defaults and is at ``path`` in the entry.

    Raises CommandError."""
    value, problem = _decode(kind, document)
    if problem:
        field = faulty_field(document, lambda part: _decode(kind, part)[1])
        raise InputError(entry.at(*path, *field) + problem)
    return value


def _decode(kind: Kind, document: Document) -> tuple[Any, str]:
    """Return the struct, and the end of an error message if the document is invalid."""
    try:
        encoded = msgspec.json.encode(document)
        value = kind.codec.object(encoded)
        routing = routing_of(document) if kind.name == "Service" else None
    except msgspec.ValidationError as error:
        return None, f": {error}: correct it"
    problem = next(validation.policy_problems(document, value), "") if kind.strict else ""
    if b"${" in encoded and b"${" in msgspec.json.encode([value, routing and routing.routes]):
        problem = "has a variable in a field that affects connections"
    return value, problem and f" {problem}"


def admission_error(admission: Admission, entry: Entry, document: Document, value: Any) -> str:
    """Return why a cluster would not take the object as written, with the line and remedy, or ""."""
    problem = admission.problem(document, value)
    if problem is None:
        return ""
    path = field_path(problem.field) or (
        "spec",
        *faulty_field(document.get("spec"), lambda part: admission.refusal(part, value)),
    )
    if problem.message.endswith("Required value"):
        return (
            f"{entry.at(*path)} {problem.message}: set it, or name the kustomization if this file is a patch"
        )
    return f"{entry.at(*path)} {problem.message}: correct it"
