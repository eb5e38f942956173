"""The objects of a cluster that decide about connections, from the cluster itself or from manifests.

Manifests say less than a cluster does: pods have no addresses yet, Deployments stand for their pods, and what
kube-apiserver fills in is missing. Here it is filled in in the same way.
"""

from __future__ import annotations

import sys
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any, Final

import msgspec
from msgspec.structs import replace

from antctl.errors import CommandError
from antctl.output import decode
from antctl.session import Session, refusal
from antctl.whatif.fields import strangers
from antctl.whatif.kinds import BY_NAME, KINDS, NAMESPACES, PODS, TIERS, WORDS, Kind
from apis.antrea.tiers import BUILT_IN, Tier, TierSpec
from apis.kubernetes.core import Namespace as KubernetesNamespace
from apis.kubernetes.core import NamespaceMeta, Pod, PodIP
from apis.kubernetes.enforcement import PolicyMeta
from apis.kubernetes.meta import ObjectMeta
from apis.kubernetes.networking import NetworkPolicy
from computation.errors import MalformedObject
from computation.graph import Graph
from computation.pods import ENDED
from computation.reachability.ends import Traffic
from runtime import manifestfiles
from runtime.features import FeatureGates
from runtime.userfiles import UserFileError

Document = dict[str, Any]
Key = tuple[Kind, str, str]  # kind, namespace, name

GATES_PATH: Final = "/apis/system.antrea.io/v1beta1/controllerinfos/antrea-controller/featuregates"
PAGE: Final = 5000  # objects of a list that are asked for at once
SOMEWHERE: Final = "(not known)"  # the node of a pod that has none yet
NOT_KNOWN: Final = (PodIP("0.0.0.0"),)
NAME_LABEL: Final = "kubernetes.io/metadata.name"
# Where what makes pods has their template.
TEMPLATES: Final = {
    **dict.fromkeys(
        ("Deployment", "StatefulSet", "DaemonSet", "ReplicaSet", "ReplicationController", "Job"), ()
    ),
    "CronJob": ("jobTemplate", "spec"),
}


class State:
    """Objects by their keys, as the computation takes them. ``notes`` say what does not count; ``off`` are
    the feature gates that are not on."""

    def __init__(
        self, objects: Mapping[Key, Any], notes: Iterable[str] = (), off: frozenset[str] = frozenset()
    ) -> None:
        self.objects = dict(objects)
        self.notes = list(notes)
        self.off = off

    def pods(self) -> dict[tuple[str, str], Pod]:
        return {key[1:]: value for key, value in self.objects.items() if key[0] is PODS}

    def ports(self) -> dict[tuple[str, str], tuple[Traffic, ...]]:
        """The pods, and where connections to each are looked at: a pod that declares no port may have any."""
        found = {}
        for key, pod in self.pods().items():
            declared = {Traffic(port.protocol, port.container_port) for port in pod.spec.declared_ports()}
            found[key] = tuple(sorted(declared)) or (Traffic(),)
        return found

    def graph(self) -> Graph:
        """Everything computed. Raises CommandError for an object that cannot be computed with."""
        graph = Graph(self._note)
        for name, priority in BUILT_IN.items():
            if (TIERS, "", name) not in self.objects:
                graph.upsert_tier(Tier(ObjectMeta(name), TierSpec(priority)))
        for namespace in sorted({key[1] for key in self.objects} - {""}):
            if (NAMESPACES, "", namespace) not in self.objects:
                metadata = NamespaceMeta(name=namespace, labels={NAME_LABEL: namespace})
                graph.upsert_namespace(KubernetesNamespace(metadata))
        for (kind, _, _), value in self.objects.items():
            try:
                kind.add(graph, _completed(kind, value))
            except MalformedObject as error:
                raise CommandError(f"{error}: correct it, or leave it out") from None
        for _ in graph.steps():
            pass
        return graph

    def _note(self, sentence: str) -> None:
        if sentence not in self.notes:
            self.notes.append(sentence)


def _completed(kind: Kind, value: Any) -> Any:
    """With what kube-apiserver and the cluster would add."""
    meta = value.metadata
    if isinstance(value, KubernetesNamespace):
        labels = {**(meta.labels or {}), NAME_LABEL: meta.name}
        return replace(value, metadata=replace(meta, labels=labels))
    if isinstance(value, Pod):
        return _placed(value)
    if not meta.uid:
        value = replace(value, metadata=replace(meta, uid=f"{kind.words[0]}/{meta.namespace}/{meta.name}"))
    if isinstance(value, NetworkPolicy) and not value.spec.policy_types:
        types = ("Ingress", "Egress") if value.spec.egress else ("Ingress",)
        return replace(value, spec=replace(value.spec, policy_types=types))
    return value


def _placed(pod: Pod) -> Pod:
    """Running somewhere, with an address, whether that is known or not."""
    if pod.spec.host_network or pod.status.phase in ENDED:
        return pod
    if not pod.status.pod_ips:
        pod = replace(pod, status=replace(pod.status, pod_ips=NOT_KNOWN))
    if not pod.spec.node_name:
        pod = replace(pod, spec=replace(pod.spec, node_name=SOMEWHERE))
    return pod


# --- from the cluster ---


def of_cluster(session: Session) -> State:
    """Raises CommandError."""
    objects: dict[Key, Any] = {}
    notes: list[str] = []
    off = _gates_that_are_off(session, notes)
    for kind in KINDS:
        if kind.gate in off:
            continue
        for value in _listed(session, kind, notes):
            objects[(kind, value.metadata.namespace, value.metadata.name)] = value
    return State(objects, notes, off)


def _gates_that_are_off(session: Session, notes: list[str]) -> frozenset[str]:
    answer = session.request(GATES_PATH)
    if answer.status < 400:
        found = decode(answer.body)
        return frozenset(
            str(gate["name"])
            for gate in found
            if gate["component"] == "controller" and gate["status"] != "Enabled"
        )
    notes.append("the controller does not say which feature gates are on: the defaults are taken")
    defaults = FeatureGates("C")
    return frozenset(kind.gate for kind in KINDS if kind.gate and not defaults.enabled(kind.gate))


def _listed(session: Session, kind: Kind, notes: list[str]) -> Iterator[Any]:
    path, following = kind.resource.path(), ""
    while True:
        answer = session.request(path, {"limit": str(PAGE)} | ({"continue": following} if following else {}))
        if answer.status == 404 and kind.gate:
            return  # Antrea, or this kind, is not installed
        if answer.status >= 400:
            raise CommandError(f"{kind.resource.full_name} cannot be listed: {refusal(path, answer)}")
        metadata, items, malformed = kind.codec.page(answer.body)
        notes += map(str, malformed)
        yield from items
        following = metadata.continue_
        if not following:
            return


# --- from manifests ---


def of_files(*paths: str) -> State:
    """Of files, and of folders with those in them. Raises CommandError."""
    state = State({})
    for source, document in (each for path in paths for each in read(path)):
        for kind, value in understood(source, document, state.notes, workloads=True):
            state.objects[(kind, value.metadata.namespace, value.metadata.name)] = value
    if not state.pods():
        where = " with ".join(paths)
        raise CommandError(f"{where} has no Pod, Deployment or the like: nobody is there who could connect")
    return state


def read(path: str) -> list[tuple[str, Document]]:
    """The objects of manifests; the path "-" is stdin. Raises CommandError."""
    try:
        if path == "-":
            return [("stdin", document) for document in manifestfiles.read_stream(sys.stdin.buffer, "stdin")]
        return [(str(file), document) for file, document in manifestfiles.read([Path(path)], below=True)]
    except UserFileError as error:
        raise CommandError(str(error)) from None


def understood(
    source: str, document: Document, notes: list[str], *, workloads: bool
) -> Iterator[tuple[Kind, Any]]:
    """The objects that a document stands for. ``workloads``: Deployments and the like count as their pods.
    Raises CommandError."""
    name = (document.get("metadata") or {}).get("name") or ""
    group, written = str(document["apiVersion"]).rpartition("/")[0], str(document["kind"])
    if not isinstance(name, str) or not name:
        raise CommandError(f"{source}: a {written} has no metadata.name: give it one")
    if written in TEMPLATES and group in ("", "apps", "batch"):
        if workloads:
            yield from ((PODS, pod) for pod in _pods_of(source, written, document))
        else:
            notes.append(f"{written} {name} is passed over: the Pods of today are looked at, see --label")
        return
    kind = BY_NAME.get((group, written))
    if kind is None:
        if written.endswith("NetworkPolicy"):
            raise CommandError(
                f"{source}: {written} {name} of {document['apiVersion']} is not understood here"
            )
        return
    metadata = dict(document["metadata"])
    if kind.namespaced:
        metadata.setdefault("namespace", "default")
    else:
        metadata.pop("namespace", None)
    value = _decoded(kind, {**document, "metadata": metadata}, source)
    if kind.strict and (unknown := list(strangers(document.get("spec"), type(value.spec)))):
        raise CommandError(f"{source}: {written} {name} has the unknown field spec.{unknown[0]}: correct it")
    if isinstance(value.metadata, PolicyMeta) and value.metadata.misspelling:
        raise CommandError(f"{source}: {written} {name}: {value.metadata.misspelling}")
    yield kind, value


def _decoded(kind: Kind, document: Document, source: str = "") -> Any:
    try:
        return kind.codec.object(msgspec.json.encode(document))
    except msgspec.ValidationError as error:
        raise CommandError(f"{source}: {kind.name} {document['metadata']['name']}: {error}") from None


def _pods_of(source: str, kind: str, document: Document) -> Iterator[Pod]:
    """One pod, or two where several are wanted: more would be their equals."""
    spec: Any = document.get("spec") or {}
    replicas = spec.get("replicas", 2 if kind == "DaemonSet" else 1) if isinstance(spec, dict) else 0
    for step in (*TEMPLATES[kind], "template"):
        spec = spec.get(step) if isinstance(spec, dict) else None
    meta = document["metadata"]
    if not isinstance(spec, dict) or not isinstance(replicas, int):
        raise CommandError(f"{source}: {kind} {meta['name']} has no template of Pods: correct it")
    for number in range(min(replicas, 2)):
        name = f"{meta['name']}-{number}" if replicas > 1 else meta["name"]
        metadata = {
            **(spec.get("metadata") or {}),
            "name": name,
            "namespace": meta.get("namespace") or "default",
        }
        yield _decoded(PODS, {"metadata": metadata, "spec": spec.get("spec") or {}}, source)


def kind_of(word: str) -> Kind:
    """Raises CommandError."""
    kind = WORDS.get(word.lower()) or WORDS.get(word.lower().removesuffix("s").removesuffix("ie") + "y")
    kind = kind or WORDS.get(word.lower().removesuffix("s"))
    if kind is None:
        known = ", ".join(each.words[0] for each in KINDS)
        raise CommandError(f"{word!r} is no kind that decides about connections: these are {known}")
    return kind
