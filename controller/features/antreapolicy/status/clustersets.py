"""Report in a policy's status where ``scope: ClusterSet`` cannot select Pods of other clusters."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from apis.antrea.policies import AntreaPolicy
from apis.kubernetes.meta import Condition
from controller.core.status.writer import condition
from runtime.text import abbreviate

SHOWN: Final = 5  # fields listed in the message


def waiting(policy: AntreaPolicy, enabled: bool = False, gate: bool = False) -> Condition | None:
    """Return a condition that names such peers, if any.

    ``enabled`` means that stretched policies are turned on, and ``gate`` that the gate Multicluster is.
    """
    peers = dict(_peers(policy))
    fields = [field for field, supported in peers.items() if supported]
    services = [] if gate else list(_services(policy))
    if not enabled and (fields or services):
        kind, reason = "WaitingForMulticluster", "ClusterSetNotSupported"
        message = (
            "The scope ClusterSet needs the feature gate Multicluster and "
            "multicluster.enableStretchedNetworkPolicy in antrea-controller. Until then Allow rules match "
            "only this cluster's Pods, and other rules drop all traffic from other clusters"
        )
        if services:
            message += ". In toServices it selects only an imported Service, never the local one"
            fields += services
    elif fields := [field for field, supported in peers.items() if not supported]:
        kind, reason = "ScopeIgnored", "UnsupportedPeer"
        message = (
            "The scope ClusterSet works only in toServices, and in ingress peers with podSelector, "
            "namespaceSelector or namespaces. These peers use the scope Cluster"
        )
    else:
        return None
    return condition(kind, True, reason, f"{message}: {abbreviate(fields, SHOWN)}")


def _services(policy: AntreaPolicy) -> Iterator[str]:
    for index, rule in enumerate(policy.spec.egress or ()):
        for number, service in enumerate(rule.to_services or ()):
            if service.scope == "ClusterSet":
                yield f"spec.egress[{index}].toServices[{number}]"


def _peers(policy: AntreaPolicy) -> Iterator[tuple[str, bool]]:
    """Yield the path of each peer with ``scope: ClusterSet``, and whether that scope is supported there."""
    for index, rule in enumerate(policy.spec.ingress or ()):
        for number, peer in enumerate(rule.from_ or ()):
            if peer.scope == "ClusterSet":
                yield f"spec.ingress[{index}].from[{number}]", peer.selects_other_clusters
    for index, rule in enumerate(policy.spec.egress or ()):
        for number, peer in enumerate(rule.to or ()):
            if peer.scope == "ClusterSet":
                yield f"spec.egress[{index}].to[{number}]", False
