"""Compute policy.networking.k8s.io policies like Antrea-native ones, and write their status.

Their CRDs come from sigs.k8s.io/network-policy-api and may be installed at any time.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from apis.kubernetes import clusterpolicies as kinds
from apis.kubernetes import codec
from client.resources import (
    ADMIN_NETWORK_POLICIES,
    BASELINE_ADMIN_NETWORK_POLICIES,
    CLUSTER_NETWORK_POLICIES,
    Resource,
)
from controller.core.context import Controller
from controller.core.feature import Feature
from controller.core.informers.inputs import Key
from controller.core.informers.watches import Watches
from controller.features.antreapolicy.feature import AntreaPolicy


class ClusterNetworkPolicy(Feature):
    """Computes ClusterNetworkPolicies. Their admission needs Tiers, so ``AntreaPolicy`` does it."""

    gates = ("AntreaPolicy", "ClusterNetworkPolicy")
    all_gates = True

    def add_watches(self, watches: Watches) -> None:
        compute = _into(self.controller, watches)
        compute(CLUSTER_NETWORK_POLICIES, codec.CLUSTER_POLICIES, kinds.ClusterNetworkPolicy)


class AdminNetworkPolicy(Feature):
    """Computes AdminNetworkPolicy and BaselineAdminNetworkPolicy, ClusterNetworkPolicy's predecessors."""

    gates = ("AntreaPolicy", "AdminNetworkPolicy")
    all_gates = True

    def add_watches(self, watches: Watches) -> None:
        compute = _into(self.controller, watches)
        compute(ADMIN_NETWORK_POLICIES, codec.ADMIN_POLICIES, kinds.AdminNetworkPolicy)
        compute(
            BASELINE_ADMIN_NETWORK_POLICIES, codec.BASELINE_ADMIN_POLICIES, kinds.BaselineAdminNetworkPolicy
        )


def _into(
    controller: Controller, watches: Watches
) -> Callable[[Resource, codec.Codec[Any], type[kinds.ClusterPolicy]], None]:
    """Return a function that watches one policy kind and feeds it into the graph."""
    graph, antrea = controller.graph, controller.find(AntreaPolicy)
    assert antrea is not None

    def compute(resource: Resource, json: codec.Codec[Any], kind: type[kinds.ClusterPolicy]) -> None:
        def policy(key: Key, value: Any) -> None:
            fault = None
            if value is None:
                graph.delete_cluster_policy(kind, key[1])
            else:
                fault = graph.upsert_cluster_policy(value)
            antrea.outcomes.cluster_policy_seen(kind, key[1], value, fault)

        watches.compute(resource, json, policy)

    return compute
