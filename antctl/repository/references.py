"""Turn what the policies of manifests refer to, and the manifests lack, into unknowns."""

from __future__ import annotations

from collections.abc import Iterator

from antctl.repository.state import State
from antctl.repository.unknowns import Unknown
from apis.antrea.policies import AntreaPolicy
from apis.kubernetes.core import Service
from computation.lint.references import missing_references
from computation.reachability.snapshot import Snapshot
from computation.whatif.findings import fields, title, uses_namespace_labels


def unresolved(state: State, snapshot: Snapshot, kinds: tuple[type, ...] = ()) -> Iterator[Unknown]:
    """Yield an unknown for each missing object, or for those of some ``kinds``. A cluster lacks nothing."""
    if state.session is not None:
        return
    applied: dict[str, frozenset[tuple[str, str]]] = {}
    for key, policy in state.objects.items():
        if not isinstance(policy, AntreaPolicy) or policy.metadata.staged:
            continue
        for reference in missing_references(policy, snapshot):
            kind, namespace, _ = reference.missing
            if kinds and kind not in kinds:
                continue
            applied = applied or {each.uid: frozenset(pods) for each, pods in snapshot.applied.items()}
            pods = applied.get(snapshot.objects[AntreaPolicy, *key[1:]].metadata.uid, frozenset())
            section = reference.path[1]
            text = (
                f"{state.location(key, reference.path) or 'the change'}: {title(policy)} {reference.problem}"
            )
            found = Unknown(state.subject(key), text, namespace=key[1])
            if "appliedTo" in reference.path:
                yield found
            else:
                yield found._replace(
                    pods=(None if section == "ingress" else pods, None if section == "egress" else pods),
                    peer_namespace=namespace if kind is Service else "",
                )
        if not kinds and _compares_namespaces(policy):
            reason = f"{title(policy)} has rules for each Namespace with some labels"
            yield from (unlabeled(name, reason) for name in snapshot.undefined_namespaces)


def unlabeled(namespace: str, reason: str) -> Unknown:
    """Return the unknown for a Namespace without a manifest."""
    text = f"the labels of Namespace {namespace} are not known, and {reason}"
    return Unknown(f"Namespace/{namespace}", text, "add its manifest with --from", namespace=namespace)


def _compares_namespaces(policy: AntreaPolicy) -> bool:
    """Return whether the policy has rules for each Namespace with some labels, which must be known."""
    found = list(fields(policy.spec))
    return any(name == "namespaces" for name, _ in found) and any(
        uses_namespace_labels(*each) for each in found
    )
