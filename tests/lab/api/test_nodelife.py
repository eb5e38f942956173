"""Kubelets that fall silent: what becomes of their nodes and pods."""

from __future__ import annotations

from typing import Any

import pytest

from apiserver.documents.registry import Registry
from apiserver.stores import Stores
from lab.api.cluster import versions_after
from lab.api.controllers import nodelife
from lab.api.kinds import catalogue
from lab.api.reactor import Reactor

READY = {"type": "Ready", "status": "True", "reason": "KubeletReady"}


def test_a_node_that_does_not_renew_its_lease_is_not_ready(monkeypatch: pytest.MonkeyPatch) -> None:
    registry = Registry(Stores(versions_after(0)))
    for kind in catalogue.kinds():
        registry.add_kind(kind)
    life = nodelife.NodeLifecycleController(registry, Reactor())

    def create(resource: str, namespace: str, name: str, **parts: Any) -> None:
        status = parts.pop("status", None)
        body = {"metadata": {"name": name, "namespace": namespace}, **parts}
        registry.create(registry.kinds[resource], body, status=status)

    def ready(resource: str, namespace: str, name: str) -> str:
        return str(registry.get(resource, namespace, name)["status"]["conditions"][0]["status"])  # type: ignore[index]

    for name in ("silent", "by-hand"):
        create("nodes", "", name, status={"conditions": [dict(READY)]})
    create("leases.coordination.k8s.io", "kube-node-lease", "silent", spec={})
    spec = {"nodeName": "silent", "containers": [{"name": "c", "image": "x"}]}
    create("pods", "default", "p", spec=spec, status={"phase": "Running", "conditions": [dict(READY)]})

    life.sweep()
    assert ready("nodes", "", "silent") == "True"
    monkeypatch.setattr(nodelife, "GRACE", -1.0)
    life.sweep()
    assert [ready("nodes", "", "silent"), ready("pods", "default", "p")] == ["Unknown", "False"]
    assert ready("nodes", "", "by-hand") == "True"
