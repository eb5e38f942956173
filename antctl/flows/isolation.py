"""Find the flows that a Kubernetes NetworkPolicy dropped.

Such a policy has no deny rules; it isolates Pods. A drop record names only one of the isolating policies, or
none if it comes from upstream's agent. So ``--policy`` fetches all isolation drops, and keeps those at Pods
that the policy now selects, unless they are older than the policy.
"""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from typing import NamedTuple

import msgspec

from antctl.errors import CommandError
from antctl.flows.cluster import Cluster, Object
from antctl.flows.printing import note
from apis.flow import words
from apis.flow.query import FlowQuery
from apis.flow.record import Flow, PolicyType
from apis.kubernetes import enforcement
from apis.labels import LabelSelector, Selector, from_label_selector

STAGED = {enforcement.ANNOTATION: "audit"}


class _Isolating(NamedTuple):
    selector: Selector
    created: float


class Isolation:
    def __init__(self, cluster: Cluster, query: FlowQuery) -> None:
        self._cluster = cluster
        self._denied = query.denied
        self._namespace, self._name = query.named_policy()
        try:
            self._type = query.policy_type()
        except ValueError as error:
            raise CommandError(str(error)) from None
        self.policies: dict[tuple[str, str], _Isolating] = {}  # by Namespace and direction
        self._staged = False
        if self._name and self._type in (None, PolicyType.NETWORK_POLICY):
            place = self._namespace or query.namespace
            for each in cluster.items("networkpolicies", place, "/apis/networking.k8s.io/v1"):
                if each["metadata"]["name"] == self._name:
                    self._add(each["metadata"], each["spec"])
        for what in cluster.forbidden:
            note(f"you may not list {what}, so what a NetworkPolicy stops by isolating Pods may be missing")

    def _add(self, metadata: Object, spec: Object) -> None:
        if STAGED.items() <= (metadata.get("annotations") or {}).items():
            self._staged = True
            note(f"{metadata['namespace']}/{self._name} is staged and stops nothing: see kubectl get staged")
            return
        selector = from_label_selector(msgspec.convert(spec.get("podSelector") or {}, LabelSelector))
        assert selector is not None
        created = datetime.fromisoformat(metadata.get("creationTimestamp") or "1970-01-01T00:00:00Z")
        for direction in spec.get("policyTypes") or ():
            self.policies[metadata["namespace"], direction.lower()] = _Isolating(
                selector, created.timestamp()
            )

    def tell_if_gone(self, flows: Sequence[Flow]) -> None:
        """Warn if the policy was deleted, because the Pods that it selected are then unknown."""
        if self.policies or self._staged or self._cluster.forbidden or not self._name:
            return
        decisions = (each for flow in flows for each in words.decisions(flow))
        if any((each.name, each.type) == (self._name, PolicyType.NETWORK_POLICY) for each in decisions):
            note(f"the NetworkPolicy {self._name} is gone: you see only the drops that name it")

    def sift(self, flows: Sequence[Flow]) -> list[Flow]:
        return [flow for flow in flows if not self.policies or self._concerns(flow)]

    def _concerns(self, flow: Flow) -> bool:
        for end, decision in zip(("source", "destination"), words.decisions(flow), strict=True):
            named = decision.name == self._name and self._namespace in ("", decision.namespace)
            if named and self._type in (None, decision.type) and (decision.stops or not self._denied):
                return True
            policy = self.policies.get((getattr(flow, f"{end}_pod_namespace"), decision.direction))
            if policy is not None and decision.isolates and flow.flow_end_seconds >= policy.created:
                labels = self._cluster.labels(flow, end)
                if labels is None or policy.selector.matches(labels):
                    return True
        return False
