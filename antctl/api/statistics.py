"""Read policy statistics from the Kubernetes API, as rows like those that an agent reports."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from antctl.api.session import Session, refusal, resource_name
from antctl.errors import CommandError, Forbidden
from antctl.output import decode

Document = dict[str, Any]

_NAMESPACED = {"networkpolicystats": "K8sNetworkPolicy", "antreanetworkpolicystats": "AntreaNetworkPolicy"}
_CLUSTER_PATH = "/apis/reachability.antrea.io/v1alpha1/clusternetworkpolicystats"
_CLUSTER_TYPES = {
    "acnp": "AntreaClusterNetworkPolicy",
    "cnp": "K8sClusterNetworkPolicy",
    "anp": "AdminNetworkPolicy",
    "banp": "BaselineAdminNetworkPolicy",
}


def read(session: Session, namespace: str) -> list[Document]:
    """Return a row for each rule of a Namespace's policies. Raises CommandError.

    Without a Namespace, return all policies, or those of the context's Namespace if that is forbidden.
    """
    try:
        return list(_read(session, namespace))
    except Forbidden:
        if namespace:
            raise
    return list(_read(session, session.context_namespace()))


def _read(session: Session, namespace: str) -> Iterator[Document]:
    scope = f"namespaces/{resource_name(namespace)}/" if namespace else ""
    for plural, kind in _NAMESPACED.items():
        for item in _list(session, f"/apis/stats.antrea.io/v1alpha1/{scope}{plural}"):
            yield from _rows(kind, item["metadata"]["name"], item)
    if not namespace:
        for item in _list(session, _CLUSTER_PATH):
            short, _, name = item["metadata"]["name"].partition(":")
            yield from _rows(_CLUSTER_TYPES.get(short, short), name, item)


def _list(session: Session, path: str) -> list[Document]:
    response = session.request(path)
    if response.status >= 400:
        error = Forbidden if response.status == 403 else CommandError
        raise error(f"request to server failed: {refusal(path, response)}")
    return decode(response.body).get("items") or []


def _rows(kind: str, name: str, item: Document) -> Iterator[Document]:
    policy = {"type": kind, "namespace": item["metadata"].get("namespace", ""), "name": name}
    for rule in item.get("ruleTrafficStats") or [item]:
        counters = {key: rule["trafficStats"].get(key, 0) for key in ("sessions", "packets", "bytes")}
        yield {**policy, "rule": rule.get("name", ""), **counters}
