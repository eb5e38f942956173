"""Predict the object that the API server stores after a client-side ``kubectl apply``."""

from __future__ import annotations

import json
from typing import Any, Final

from runtime.manifestfiles import Document

LAST_APPLIED: Final = "kubectl.kubernetes.io/last-applied-configuration"


def last_applied(stored: Document) -> Document:
    """Return the manifest that kubectl recorded in an object; empty if there is none."""
    try:
        found = json.loads((stored["metadata"].get("annotations") or {}).get(LAST_APPLIED, ""))
    except (TypeError, ValueError, RecursionError):
        return {}
    return found if isinstance(found, dict) else {}


def merged(previous: Document, manifest: Document, stored: Document) -> Document:
    """Merge three ways: set the manifest's fields, remove those that only ``previous`` has, keep the rest."""
    # kubectl always sends its own annotation, so it never removes the annotations as a whole.
    metadata = {**manifest["metadata"], "annotations": manifest["metadata"].get("annotations") or {}}
    return with_defaults(_merge(previous, {**manifest, "metadata": metadata}, stored, ""))


def _merge(previous: Any, new: Any, stored: Any, field: str) -> Any:
    if isinstance(new, dict) and isinstance(stored, dict):
        previous = previous if isinstance(previous, dict) else {}
        kept = {name: value for name, value in stored.items() if name not in previous}
        return kept | {name: _merge(previous.get(name), new[name], stored.get(name), name) for name in new}
    if isinstance(new, list) and (keyed := _by_merge_key(new, field)) is not None:
        items = _merge(_by_merge_key(previous, field), keyed, _by_merge_key(stored, field), "")
        return list(items.values())
    return new


def _by_merge_key(items: Any, field: str) -> Document | None:
    """Index containers and container ports. Every other list that affects connections is replaced whole."""
    key = {"containers": "name", "initContainers": "name", "ports": "containerPort"}.get(field)
    if not key or not isinstance(items, list) or not all(isinstance(e, dict) and key in e for e in items):
        return None
    return {f"{each[key]}/{each.get('protocol') or 'TCP'}": each for each in items}


def with_defaults(manifest: Document) -> Document:
    """Return a copy without nulls, and with the defaults of a Kubernetes NetworkPolicy."""
    builtin = manifest["apiVersion"] == "networking.k8s.io/v1"
    result: Document = _without_nulls(manifest, builtin)
    if builtin and isinstance(spec := result.setdefault("spec", {}), dict):
        spec.setdefault("podSelector", {})
        if not spec.get("policyTypes"):
            spec["policyTypes"] = ["Ingress", "Egress"] if spec.get("egress") else ["Ingress"]
        for rule in _mappings(spec.get("ingress")) + _mappings(spec.get("egress")):
            for port in _mappings(rule.get("ports")):
                port.setdefault("protocol", "TCP")
    return result


def _mappings(items: Any) -> list[Document]:
    return [each for each in items if isinstance(each, dict)] if isinstance(items, list) else []


def _without_nulls(value: Any, builtin: bool) -> Any:
    """Return a copy without null fields. In a built-in kind, a null list item becomes an empty object."""
    if isinstance(value, dict):
        return {name: _without_nulls(each, builtin) for name, each in value.items() if each is not None}
    if isinstance(value, list):
        return [{} if each is None and builtin else _without_nulls(each, builtin) for each in value]
    return value
