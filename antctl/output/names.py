"""Format references to policies, and to the source or destination of a connection."""

from __future__ import annotations

from typing import Any

CLUSTER_SCOPED = ("AntreaClusterNetworkPolicy", "K8sClusterNetworkPolicy")


def policy_text(reference: dict[str, Any] | None) -> str:
    """Format a policy reference as its type and name, with the Namespace if it is namespaced."""
    if not reference:
        return ""
    kind, name = reference.get("type", ""), reference.get("name", "")
    if kind in CLUSTER_SCOPED:
        return f"{kind}:{name}"
    return f"{kind}:{reference.get('namespace', '')}/{name}"


def end_text(end: dict[str, Any]) -> str:
    if name := end.get("pod") or end.get("service"):
        return f"{'Service ' if 'service' in end else ''}{name['namespace']}/{name['name']}"
    return f"Node {end['node']}" if "node" in end else str(end.get("ip") or end.get("fqdn"))
