"""Watch IPPools and the objects that own their addresses."""

from __future__ import annotations

import msgspec

from apis.antrea.ippools import POD_IPS, POOLS, IPPool, Metadata, split_list
from apis.kubernetes.core import Pod
from client.resources import IP_POOLS, NAMESPACES, PODS, STATEFUL_SETS
from controller.core.informers.inputs import Key
from controller.core.informers.tables import Table
from controller.core.informers.watches import Watches


class _PodSpec(msgspec.Struct, frozen=True, rename="camel"):
    host_network: bool = False


class _Template(msgspec.Struct, frozen=True):
    metadata: Metadata = Metadata()
    spec: _PodSpec = _PodSpec()


class _Ordinals(msgspec.Struct, frozen=True):
    start: int = 0


class StatefulSetSpec(msgspec.Struct, frozen=True):
    replicas: int = 1
    ordinals: _Ordinals = _Ordinals()
    template: _Template = _Template()

    @property
    def indexes_to_reserve(self) -> range:
        if self.template.spec.host_network or POD_IPS in self.template.metadata.annotations:
            return range(0)
        return range(self.ordinals.start, self.ordinals.start + self.replicas)


class StatefulSet(msgspec.Struct):
    metadata: Metadata
    spec: StatefulSetSpec = StatefulSetSpec()


class _Namespace(msgspec.Struct):
    metadata: Metadata


def active_node(pod: Pod | None) -> str:
    """Return the Node on which the Pod may have a sandbox, or an empty string."""
    return "" if pod is None or pod.status.phase in ("Succeeded", "Failed") else pod.spec.node_name


class Caches:
    def __init__(self, watches: Watches) -> None:
        self.pools: Table[IPPool] = Table(IP_POOLS, "IPPool", IPPool, lambda pool: pool)
        self.stateful_sets: Table[StatefulSetSpec] = Table(
            STATEFUL_SETS, "StatefulSet", StatefulSet, lambda each: each.spec
        )
        self.namespaces: Table[str] = Table(
            NAMESPACES, "Namespace", _Namespace, lambda each: each.metadata.annotations.get(POOLS)
        )
        self.pod_nodes: dict[Key, str] = {}
        for table in (self.pools, self.stateful_sets, self.namespaces):
            watches.add(table)
        watches.also(PODS, self._on_pod)

    def _on_pod(self, key: Key, pod: Pod | None) -> None:
        if node := active_node(pod):
            self.pod_nodes[key] = node
        else:
            self.pod_nodes.pop(key, None)

    def pools_of(self, namespace: str, spec: StatefulSetSpec | None) -> list[str]:
        """Return the pools that a StatefulSet's new Pods use."""
        if spec is None:
            return []
        inherited = self.namespaces.heard.get(("", namespace), "")
        return split_list(spec.template.metadata.annotations.get(POOLS, inherited))
