"""Short manifests for the tests of what-if, in Namespace shop, and a short form of its output."""

from __future__ import annotations

import json
from itertools import product


def manifest(api: str, kind: str, name: str, spec: str, metadata: str = "namespace: shop") -> str:
    return f"---\napiVersion: {api}\nkind: {kind}\nmetadata: {{name: {name}, {metadata}}}\nspec: {{{spec}}}\n"


def policy(name: str, spec: str) -> str:
    return manifest("networking.k8s.io/v1", "NetworkPolicy", name, spec)


def antrea_policy(name: str, spec: str) -> str:
    spec = "priority: 1, appliedTo: [{podSelector: {}}], " + spec
    return manifest("crd.antrea.io/v1beta1", "NetworkPolicy", name, spec)


def _containers(ports: tuple[int, ...]) -> str:
    return f"containers: [{{name: c, image: x, ports: {json.dumps([{'containerPort': p} for p in ports])}}}]"


def pod(name: str, labels: str, *ports: int) -> str:
    return manifest("v1", "Pod", name, _containers(ports), f"namespace: shop, labels: {{{labels}}}")


def deployment(name: str, labels: str, *ports: int, replicas: int = 1) -> str:
    template = f"metadata: {{labels: {{app: {name}, {labels}}}}}, spec: {{{_containers(ports)}}}"
    spec = f"replicas: {replicas}, selector: {{matchLabels: {{app: {name}}}}}, template: {{{template}}}"
    return manifest("apps/v1", "Deployment", name, spec)


def connections(output: str, scope: str = "") -> set[str]:
    """Return "CHANGE SOURCE DESTINATION PORT" for each pair of one scope in what-if's JSON output."""
    return {
        f"{each['change']} {source} {destination} {each.get('portRanges') or each['port']}".replace(
            "shop/", ""
        )
        for each in json.loads(output)["changes"]
        for source, destination in product(each["sources"], each["destinations"])
        if source != destination and each.get("scope", "") == scope
    }
