"""What a Kubernetes NetworkPolicy stopped.

It has no rule that denies: it isolates Pods, and the record of what is dropped there names just one of the
policies that do, or none if it comes from upstream's agent. So ``--policy`` asks for all those records, and
keeps the ones at Pods that the policy selects today.
"""

from __future__ import annotations

from collections.abc import Sequence

import msgspec

from antctl.flows.cluster import Cluster
from antctl.flows.printing import note
from apis.flow import words
from apis.flow.query import FlowQuery
from apis.flow.record import Flow, PolicyType
from apis.kubernetes import enforcement
from apis.labels import LabelSelector, from_label_selector

STAGED = {enforcement.ANNOTATION: "audit"}


class Isolation:
    def __init__(self, cluster: Cluster, query: FlowQuery) -> None:
        self._cluster = cluster
        self._denied = query.denied
        self._namespace, self._name = query.named_policy()
        place = self._namespace or query.namespace
        found = cluster.items("networkpolicies", place, "/apis/networking.k8s.io/v1") if self._name else []
        self.policies = {
            (each["metadata"]["namespace"], direction.lower()): from_label_selector(
                msgspec.convert(each["spec"].get("podSelector") or {}, LabelSelector)
            )
            for each in found
            if each["metadata"]["name"] == self._name
            and not STAGED.items() <= (each["metadata"].get("annotations") or {}).items()
            for direction in each["spec"].get("policyTypes") or ()
        }
        for what in cluster.forbidden:
            note(f"you may not list {what}, so what a NetworkPolicy stops by isolating Pods may be missing")

    def sift(self, flows: Sequence[Flow]) -> list[Flow]:
        return [flow for flow in flows if not self.policies or self._concerns(flow)]

    def _concerns(self, flow: Flow) -> bool:
        for end, decision in zip(("source", "destination"), words.decisions(flow), strict=True):
            named = decision.name == self._name and self._namespace in ("", decision.namespace)
            if named and (decision.stops or not self._denied):
                return True
            selector = self.policies.get((getattr(flow, f"{end}_pod_namespace"), decision.direction))
            if selector is not None and decision.stops and decision.type <= PolicyType.NETWORK_POLICY:
                labels = self._cluster.labels(flow, end)
                if labels is None or selector.matches(labels):
                    return True
        return False
