"""Mark a Node and its Pods not Ready when its kubelet stops sending heartbeats."""

from __future__ import annotations

import asyncio

from apiserver.documents.kind import Kind
from apiserver.documents.registry import Registry
from apiserver.resources import Object
from lab.api.reactor import Reactor
from runtime import clock
from runtime.loopclock import loop_time

GRACE = 40.0  # seconds without a heartbeat; the former default of node-monitor-grace-period
_LEASES, _NAMESPACE = "leases.coordination.k8s.io", "kube-node-lease"
_LOOK = 5.0


class NodeLifecycleController:
    """Watches kubelet Leases. Manually created Nodes without a Lease are ignored."""

    def __init__(self, registry: Registry, reactor: Reactor) -> None:
        self._registry = registry
        self._reactor = reactor
        self._renewed: dict[str, float] = {}  # by node; local time, to avoid clock skew
        registry.observe(self._observe)

    def _observe(self, kind: Kind, old: Object | None, new: Object | None) -> None:
        if kind.resource != _LEASES:
            return
        metadata = (new or old or {})["metadata"]
        if metadata["namespace"] != _NAMESPACE:
            return
        if new is None:
            self._renewed.pop(metadata["name"], None)
        else:
            self._renewed[metadata["name"]] = loop_time()

    async def run(self) -> None:
        while True:
            await asyncio.sleep(_LOOK)
            self._reactor.soon("silent-nodes", self.sweep)

    def sweep(self) -> None:
        for name, renewed in list(self._renewed.items()):
            if loop_time() - renewed > GRACE:
                self._lost(name)

    def _lost(self, name: str) -> None:
        node = self._registry.get("nodes", "", name)
        if node is None or _status(node) != "True":
            return
        silent = {"reason": "NodeStatusUnknown", "message": "Kubelet stopped posting node status."}
        self._write("nodes", node, "Unknown", silent, [c["type"] for c in node["status"]["conditions"]])
        for pod in self._registry.items("pods"):
            if pod["spec"].get("nodeName") == name and _status(pod) == "True":
                self._write("pods", pod, "False", {"reason": "NodeNotReady"}, ["Ready"])

    def _write(self, resource: str, obj: Object, status: str, why: Object, types: list[str]) -> None:
        metadata = obj["metadata"]

        def change(current: Object, _version: int) -> Object:
            for condition in current["status"]["conditions"]:
                if condition["type"] in types:
                    condition.update(status=status, lastTransitionTime=clock.stamp(), **why)
            return current

        self._registry.update(
            self._registry.kinds[resource],
            metadata.get("namespace", ""),
            metadata["name"],
            change,
            subresource="status",
            unconditional=True,
        )


def _status(obj: Object) -> str:
    """Return the status of the object's Ready condition."""
    conditions = obj.get("status", {}).get("conditions", ())
    return next((str(c.get("status")) for c in conditions if c.get("type") == "Ready"), "")
