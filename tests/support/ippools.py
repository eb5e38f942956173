"""Manifests of IPPools and of the workloads that use them."""

from __future__ import annotations

from collections.abc import Mapping
from ipaddress import ip_address
from typing import Any


def ip_pool(name: str, first: str, size: int, gateway: str, vlan: int = 0) -> dict[str, Any]:
    """Return an IPPool. ``gateway`` includes the prefix length."""
    ip, _, length = gateway.partition("/")
    spec = {
        "ipRanges": [{"start": first, "end": str(ip_address(first) + size - 1)}],
        "subnetInfo": {"gateway": ip, "prefixLength": int(length), "vlan": vlan},
    }
    return {"apiVersion": "crd.antrea.io/v1beta1", "kind": "IPPool", "metadata": {"name": name}, "spec": spec}


def pod(name: str, node: str, annotations: Mapping[str, str], namespace: str = "default") -> dict[str, Any]:
    metadata = {"name": name, "namespace": namespace, "labels": {"app": name}, "annotations": annotations}
    container = {"name": "server", "image": "server", "ports": [{"containerPort": 80}]}
    spec = {"nodeName": node, "containers": [container], "terminationGracePeriodSeconds": 1}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}


def stateful_set(
    name: str, replicas: int, annotations: Mapping[str, str] = {}, namespace: str = "default"
) -> dict[str, Any]:
    labels = {"app": name}
    template = {"metadata": {"labels": labels, "annotations": annotations}, "spec": pod(name, "", {})["spec"]}
    return {
        "apiVersion": "apps/v1",
        "kind": "StatefulSet",
        "metadata": {"name": name, "namespace": namespace},
        "spec": {"replicas": replicas, "selector": {"matchLabels": labels}, "template": template},
    }
