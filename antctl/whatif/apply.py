"""Apply manifests to a state, as kubectl and the cluster's controllers would."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from msgspec.structs import replace

from antctl.repository import cluster, manifests, merge, workloads
from antctl.repository.deployers import reference
from antctl.repository.kinds import NAMESPACES, PODS, TIERS, Kind
from antctl.repository.manifests import Entry
from antctl.repository.state import Document, State
from antctl.repository.unknowns import InputError, Unknown, invalid, refuse_invalid
from computation.lint.spelling import closest
from computation.pods import ENDED

_IDLE: Final = "unchanged workloads without a running Pod are not compared"


def check_namespaces(state: State, entries: Sequence[Entry], offline: bool) -> None:
    """Raise CommandError for objects in a Namespace that neither the state nor the change has."""
    refuse_invalid(list(in_unknown_namespaces(state, entries, offline)))


def in_unknown_namespaces(state: State, entries: Sequence[Entry], offline: bool) -> Iterator[Unknown]:
    known = {name if kind is NAMESPACES else namespace for kind, namespace, name in state.objects}
    known.update(each.identity[2] for each in entries if each.kind is NAMESPACES)
    if offline:  # repositories often lack Namespace manifests
        known.update(each.identity[1] for each in entries if each.kind in (None, PODS))
        known.update(reference(one)[1] for each in state.unknowns for one in each.inputs)
    for entry in entries:
        if (namespace := entry.identity[1]) and namespace not in known:
            hint = f" (did you mean {near}?)" if (near := closest(namespace, known)) else ""
            yield invalid(
                entry.document,
                f"{entry.at('metadata', 'namespace')} is in the unknown Namespace {namespace}{hint}: "
                "set metadata.namespace or -n, or add the Namespace's manifest",
            )


def apply(state: State, entries: Sequence[Entry], *, replacing: bool, dry_run: bool) -> None:
    """Apply manifests to the in-memory cluster state. Invalid ones become unknowns. Raises CommandError.

    ``replacing`` ignores stored fields; ``dry_run`` has the cluster validate policies.
    """
    running = workloads.PodIndex(pod for pod in state.pods().values() if pod.status.phase not in ENDED)
    for entry in entries:
        known = state.entries.get(entry.identity)
        state.unknowns += filter(None, [manifests.alternatives(known or entry, entry)])
        if entry.kind is not None and entry.kind.gate in state.off:
            state.notes.append(
                f"{entry.kind.name} {entry.identity[2]} decides nothing: {entry.kind.gate} is off"
            )
        elif known is not None and known.document == entry.document:
            state.entries[entry.identity] = entry
        else:
            try:
                _apply(state, entry, running, replacing, dry_run)
            except InputError as error:
                state.unknowns.append(invalid(entry.document, error, entry.source))


def _apply(state: State, entry: Entry, running: workloads.PodIndex, replacing: bool, dry_run: bool) -> None:
    first = entry.identity not in state.applied
    previous, stored = _stored(state, entry)
    document = written = merge.with_defaults(entry.document)
    if stored is not None and not replacing and not entry.derived:
        document = merge.merged(previous, entry.document, stored)
    if entry.kind is None:
        _roll_out(state, entry, document, stored, running)
    else:
        _store(state, entry, entry.kind, document)
    state.entries[entry.identity], state.applied[entry.identity] = entry, (entry.document, document)
    if entry.kind is not None and entry.kind.strict:
        spec = written.get("spec", {})
        kept = [f"spec.{name}" for name, value in document.get("spec", {}).items() if value != spec.get(name)]
        if kept:
            state.notes.append(f"{entry} keeps stored values in {', '.join(kept)}: see --replace")
        if dry_run and first and state.session is not None:
            cluster.check_admission(state.session, entry, document, stored)


def prune(state: State, entries: Sequence[Entry]) -> None:
    """Delete the objects and workloads that were read from manifests and are not among ``entries``."""
    removed = state.applied.keys() - {each.identity for each in entries}
    pods = {key for identity in removed for key in state.replicas.get(identity, ())}
    for key in list(state.objects):
        if key not in state.sources and (key in pods or (key[0].resource, *key[1:]) in removed):
            del state.objects[key]


def _stored(state: State, entry: Entry) -> tuple[Document, Document | None]:
    if entry.identity in state.applied:
        return state.applied[entry.identity]
    stored = cluster.stored_object(state.session, entry) if state.session is not None else None
    return merge.last_applied(stored) if stored else {}, stored


def _store(state: State, entry: Entry, kind: Kind, document: Document) -> None:
    value = manifests.decode(entry, kind, document)
    known = state.objects.get((kind, *entry.identity[1:]))
    # The UID orders policies of equal priority. That of a copied manifest belongs to another object.
    value = replace(value, metadata=replace(value.metadata, uid=known.metadata.uid if known else ""))
    if kind is PODS and known is not None:
        value = replace(value, status=known.status, spec=replace(value.spec, node_name=known.spec.node_name))
    if kind is PODS and value.spec.host_network and value != known:
        state.notes.append(f"{entry} uses hostNetwork: no policy for Pods protects or restricts it")
    key = state.put(kind, value, entry.source)
    if (kind.strict or kind is TIERS) and (known is None or known.spec != value.spec):
        state.drafts.add(key)


def _roll_out(
    state: State, entry: Entry, document: Document, stored: Document | None, running: workloads.PodIndex
) -> None:
    new = workloads.read(entry, document)
    old = None if stored is None else workloads.read(entry, merge.with_defaults(stored))
    if new.template.spec.host_network and new != old:
        state.notes.append(f"{entry} uses hostNetwork: no policy for Pods protects or restricts it")
    elif not new.replicas and new != old:
        state.notes.append(f"{entry} has no replicas")
    if old is None:
        state.set_replicas(entry, new.pods())
        return
    if entry.identity not in state.replicas:
        state.replicas[entry.identity] = [
            (PODS, pod.metadata.namespace, pod.metadata.name) for pod in running.owned_by(old)
        ]
    pods = [state.objects[key] for key in state.replicas[entry.identity] if key in state.objects]
    if pods and new.replicas:
        state.set_replicas(entry, [workloads.rolled_out(pod, old.template, new.template) for pod in pods])
    elif old != new:
        state.set_replicas(entry, new.pods())
    elif new.replicas:
        state.notes.append(_IDLE)
