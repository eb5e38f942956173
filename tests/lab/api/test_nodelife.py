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
from tests.support.virtualtime import sleep_until

READY = {"type": "Ready", "status": "True", "reason": "KubeletReady"}


@pytest.mark.usefixtures("virtual_time")
async def test_node_is_not_ready_40_seconds_after_last_lease_renewal() -> None:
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

    await sleep_until(40)
    life.sweep()
    assert ready("nodes", "", "silent") == "True"
    await sleep_until(40.1)
    life.sweep()
    assert [ready("nodes", "", "silent"), ready("pods", "default", "p")] == ["Unknown", "False"]
    assert ready("nodes", "", "by-hand") == "True"
