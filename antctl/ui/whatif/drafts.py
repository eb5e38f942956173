"""Initial manifests for the what-if editor."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from typing import Any

from antctl.flows.workloads import Workloads
from antctl.repository.state import NAME_LABEL
from apis.kubernetes.core import Pod
from apis.kubernetes.enforcement import ANNOTATION
from computation.reachability.ends import Traffic
from runtime.yamlwriting import dump

Document = dict[str, Any]


def example(namespace: str) -> str:
    spec = {"podSelector": {}, "policyTypes": ["Ingress"], "ingress": [{"from": [{"podSelector": {}}]}]}
    return "# Paste policies of any kind, or change this one.\n" + dump(
        _policy(namespace, "same-namespace-only", spec)
    )


def editable(stored: Document, enforce: bool) -> str:
    """Return a policy's manifest with only the fields that affect connections. Applying it keeps the rest."""
    meta = stored["metadata"]
    metadata = {key: meta[key] for key in ("name", "namespace") if key in meta}
    if not enforce and ANNOTATION in (meta.get("annotations") or {}):
        metadata["annotations"] = {ANNOTATION: meta["annotations"][ANNOTATION]}
    return dump(
        {
            "apiVersion": stored["apiVersion"],
            "kind": stored["kind"],
            "metadata": metadata,
            "spec": stored.get("spec", {}),
        }
    )


def allowing(
    source: Pod, destination: Pod, traffic: Traffic, directions: Iterable[str], pods: Collection[Pod] = ()
) -> str:
    """Draft a NetworkPolicy that allows the connection, for each direction in which it is isolated.

    The selectors exclude other workloads among ``pods``. Return "" if an end has no stable label.
    """
    if not (_selector(source, pods) and _selector(destination, pods)):
        return ""
    documents = []
    for direction in directions:
        own, other, side = (
            (source, destination, "to") if direction == "egress" else (destination, source, "from")
        )
        peer = {
            "namespaceSelector": {"matchLabels": {NAME_LABEL: other.metadata.namespace}},
            "podSelector": _selector(other, pods),
        }
        port = {"protocol": traffic.protocol, **({"port": traffic.port} if traffic.port else {})}
        spec = {
            "podSelector": _selector(own, pods),
            "policyTypes": [direction.title()],
            direction: [{side: [peer], "ports": [port]}],
        }
        name = f"{own.metadata.name}-{side}-{other.metadata.name}-{traffic.port or 'any'}"
        documents.append(_policy(own.metadata.namespace, name, spec))
    return dump(*documents)


def _selector(pod: Pod, pods: Iterable[Pod]) -> Document | None:
    meta = pod.metadata
    neighbours = (each.metadata for each in pods if each.metadata.namespace == meta.namespace)
    workloads = Workloads(meta.namespace, ((each.name, each.labels or {}) for each in neighbours))
    found = workloads.find(meta.name, meta.labels or {})
    return found.selector() if found else None


def _policy(namespace: str, name: str, spec: Document) -> Document:
    return {
        "apiVersion": "networking.k8s.io/v1",
        "kind": "NetworkPolicy",
        "metadata": {"name": name, "namespace": namespace},
        "spec": spec,
    }
