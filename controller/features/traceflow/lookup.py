"""Look up the Pods and tiers that the results of a Traceflow refer to."""

from __future__ import annotations

from functools import partial
from typing import Any, Final

from apis.addresses import AddressError, from_bytes, to_bytes
from apis.antrea.traceflows import End
from apis.controlplane.v1beta2_pb2 import AddressGroup
from client import resources
from computation.graph import Graph
from controller.core.informers.batch_processor import BatchProcessor
from controller.core.informers.inputs import Key
from controller.core.informers.watches import Watches

# By the type that agents report: the resource, and the tier of a policy that names none.
_CLUSTER_POLICIES: Final = {
    "AntreaClusterNetworkPolicy": (resources.CLUSTER_POLICIES, "application"),
    "K8sClusterNetworkPolicy": (resources.CLUSTER_NETWORK_POLICIES, "Admin"),
    "AdminNetworkPolicy": (resources.ADMIN_NETWORK_POLICIES, "Admin"),
    "BaselineAdminNetworkPolicy": (resources.BASELINE_ADMIN_NETWORK_POLICIES, "Baseline"),
}


class Lookup:
    def __init__(self, graph: Graph, pump: BatchProcessor, watches: Watches) -> None:
        self._graph = graph
        self._pump = pump
        self._tiers: dict[str, str] = {}
        for kind, (resource, default) in _CLUSTER_POLICIES.items():
            watches.also(resource, partial(self._record_tier, kind, default))

    def _record_tier(self, kind: str, default: str, key: Key, policy: Any) -> None:
        if policy is None:
            self._tiers.pop(f"{kind}:{key[1]}", None)
        else:
            self._tiers[f"{kind}:{key[1]}"] = policy.spec.tier or default

    def tier_of(self, policy: str) -> str:
        """Return the tier of the cluster policy TYPE:NAME, or an empty string."""
        return self._tiers.get(policy.replace(":/", ":"), "")

    def pod_ips(self, pod: End) -> list[str]:
        endpoint = self._graph.pod(pod.namespace, pod.pod)
        if endpoint is None:
            return []
        members = AddressGroup.FromString(endpoint.address or b"").groupMembers
        return [str(from_bytes(ip)) for member in members for ip in member.ips]

    async def find_pod(self, ip: str) -> str:
        """Return NAMESPACE/NAME of the Pod with this address, or an empty string."""
        try:
            address = to_bytes(ip)
        except AddressError:
            return ""
        await self._pump.synced.wait()
        for owner in await self._pump.ask(self._graph.with_address(address)):
            for member in AddressGroup.FromString(owner.address or b"").groupMembers:
                if member.HasField("pod"):
                    return f"{member.pod.namespace}/{member.pod.name}"
        return ""
