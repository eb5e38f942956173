"""Choose the endpoints of other clusters that this cluster can reach.

An endpoint must lie in its exporter's ranges. Otherwise a member could direct clients to any address.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from ipaddress import IPv4Address

from apis.multicluster.names import DIRECT, REFUSED
from computation.clusterset.claims import Claims
from computation.clusterset.exports import ExportedEndpoints, Subset, Subsets
from computation.clusterset.peers import Cluster, Decision


@dataclass(frozen=True, slots=True)
class Routes:
    decisions: Mapping[str, Decision]
    ranges: Mapping[str, Claims]  # by cluster ID
    has_gateway: bool
    taken: Claims | None
    """With endpointIPType PodIP the underlay may route Pods. Any address outside these is then usable too."""

    @classmethod
    def build(cls, local: Cluster, decisions: Mapping[str, Decision], pod_endpoints: bool) -> Routes:
        ranges = {cluster: Claims() for cluster in decisions}
        for cluster, decision in decisions.items():
            ranges[cluster].add(decision.ranges, cluster)
        taken = None
        if pod_endpoints:
            taken = Claims()
            remote = (network for each in decisions.values() for network in each.ranges)
            taken.add([*local.services, *local.pods, *local.hosts, *remote], "")
        return cls(decisions, ranges, bool(local.details and local.details.gateways), taken)

    def usable(self, cluster: str, endpoints: ExportedEndpoints, headless: bool) -> tuple[Subsets, str]:
        """Return a cluster's usable endpoints and, if some are left out, a sentence that says why."""
        decision = self.decisions.get(cluster)
        if decision and decision.path == REFUSED:
            return (), decision.message
        if self.taken is None and not (decision and self.has_gateway):
            return (
                (),
                f"Cluster {cluster} has no Gateway." if self.has_gateway else "This cluster has no Gateway.",
            )
        if headless or (decision and decision.path == DIRECT):
            offered = endpoints.pods or endpoints.subsets
        else:
            offered = endpoints.subsets or endpoints.pods
        kept = tuple(
            Subset(tuple(each for each in subset.addresses if self._reaches(cluster, each.ip)), subset.ports)
            for subset in offered
        )
        return (
            kept,
            "" if kept == offered else f"Cluster {cluster} has endpoints outside the ranges routed to it.",
        )

    def _reaches(self, cluster: str, ip: str) -> bool:
        address = IPv4Address(ip)
        return address in self.ranges.get(cluster, ()) or (
            self.taken is not None and address not in self.taken
        )
