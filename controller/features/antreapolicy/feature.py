"""The AntreaPolicy feature: computation, admission and status of Antrea-native policies, Tiers and groups."""

from __future__ import annotations

import functools
from collections.abc import Mapping
from typing import Any, Final

from apis.antrea import codec as antrea
from apis.kubernetes import codec
from apis.naming import group_key
from apiserver.admission import ByKind, GroupVersionKind, Handler
from apiserver.server import ApiServer
from client.leaderelection.leader_tasks import Work
from client.resources import (
    CLUSTER_GROUPS,
    CLUSTER_POLICIES,
    EXTERNAL_ENTITIES,
    GROUPS,
    POLICIES,
    SERVICES,
    TIERS,
)
from controller.core.context import Controller
from controller.core.feature import Feature
from controller.core.informers.inputs import Key
from controller.core.informers.watches import Watches
from controller.core.providers import PolicyProvider
from controller.core.status.writer import Statuses
from controller.features.antreapolicy.admission.groups import ClusterGroup, Group, GroupRules, Groups
from controller.features.antreapolicy.admission.policies import naming
from controller.features.antreapolicy.admission.policies.rules import PolicyRules
from controller.features.antreapolicy.admission.references import TierReferences
from controller.features.antreapolicy.admission.tier_access import RestrictedTiers, TierAccess
from controller.features.antreapolicy.admission.tiers import TierRules, Tiers, look_up
from controller.features.antreapolicy.admission.upstream_policies import UpstreamPolicyRules
from controller.features.antreapolicy.built_in_tiers import BuiltInTiers
from controller.features.antreapolicy.status.outcomes import Outcomes

MUTATED: Final = ("/mutate/acnp", "/mutate/annp", "/mutate/anp")  # old manifests call annp "anp"
VALIDATED: Final = tuple(f"/validate/{name}" for name in ("tier", "acnp", "annp", "clustergroup", "group"))
UPSTREAM: Final = "/validate/cnp"


class AntreaPolicy(Feature):
    gates = ("AntreaPolicy",)
    admission_gates = ("L7NetworkPolicy",)
    webhooks = (*MUTATED, *VALIDATED, UPSTREAM)

    def __init__(self, controller: Controller) -> None:
        super().__init__(controller)
        policies = controller.find(PolicyProvider)
        assert policies is not None
        self._limits = policies.limits
        self._statuses = Statuses(controller.leader, name="policy-status")
        self.outcomes = Outcomes(
            self._statuses,
            policies.realization,
            controller.settings.stretches_policies,
            controller.settings.gates.enabled("Multicluster"),
            controller.checkpoints.is_overdue,
        )
        policies.realization.reported = self.outcomes.reported
        controller.published.append(self.outcomes.published)
        self._built_in = BuiltInTiers(controller.leader)

    # --- the computation ---

    def add_watches(self, watches: Watches) -> None:
        graph = self.controller.graph

        def external_entity(key: Key, value: Any) -> None:
            graph.delete_external_entity(*key) if value is None else graph.upsert_external_entity(value)

        def service(key: Key, value: Any) -> None:
            graph.delete_service(*key) if value is None else graph.upsert_service(value)

        def tier(key: Key, value: Any) -> None:
            graph.delete_tier(key[1]) if value is None else graph.upsert_tier(value)

        watches.compute(TIERS, antrea.TIERS, tier)
        watches.compute(CLUSTER_POLICIES, antrea.CLUSTER_POLICIES, self._policy)
        watches.compute(POLICIES, antrea.POLICIES, self._policy)
        watches.compute(CLUSTER_GROUPS, antrea.CLUSTER_GROUPS, self._group)
        watches.compute(GROUPS, antrea.GROUPS, self._group)
        watches.compute(EXTERNAL_ENTITIES, antrea.EXTERNAL_ENTITIES, external_entity)
        watches.compute(SERVICES, codec.SERVICES, service)
        watches.also(TIERS, self._built_in.seen)
        # State for the admission checks.
        watches.also(POLICIES, self._limits.policy_seen)
        watches.also(GROUPS, self._limits.group_seen)
        self._tiers = watches.add(Tiers())
        self._restricted_tiers = watches.add(RestrictedTiers())
        self._cluster_references = watches.add(TierReferences(CLUSTER_POLICIES, "ClusterNetworkPolicy"))
        self._references = watches.add(TierReferences(POLICIES, "NetworkPolicy"))
        self._cluster_groups = watches.add(Groups(CLUSTER_GROUPS, "ClusterGroup"))
        self._groups = watches.add(Groups(GROUPS, "Group"))

    def _policy(self, key: Key, value: Any) -> None:
        graph = self.controller.graph
        fault = None
        if value is None:
            graph.delete_antrea_policy(*key)
        else:
            fault = graph.upsert_antrea_policy(value)
        self.outcomes.policy_seen(key, value, fault)

    def _group(self, key: Key, value: Any) -> None:
        graph = self.controller.graph
        graph.delete_group(*key) if value is None else graph.upsert_group(value)
        self.outcomes.group_seen(key, value)
        for each, computed in graph.groups.computed(group_key(*key)):
            namespace, _, name = each.rpartition("/")
            self.outcomes.group_computed((namespace, name), computed)

    # --- admission ---

    def admit(self, path: str) -> Handler:
        if path in MUTATED:
            return naming.mutate
        return self._upstream_rules if path == UPSTREAM else self._rules

    @functools.cached_property
    def _rules(self) -> Handler:
        """The handler for all policies, Tiers and groups. It dispatches on the kind, not the path."""
        enabled = self.controller.settings.gates.enabled
        tier_in_cluster = functools.partial(look_up, self.controller.kube)
        policies = PolicyRules(self._tiers.has, tier_in_cluster, layer7=enabled("L7NetworkPolicy"))
        tiers = TierRules(
            self._tiers,
            self._cluster_references,
            self._references,
            account=self.controller.environment.account,
            upstream_policies=enabled("ClusterNetworkPolicy"),
        )
        by_kind: dict[str, Handler] = {
            "ClusterNetworkPolicy": policies,
            "NetworkPolicy": self._limits.guard(policies),
            "Tier": tiers,
            "ClusterGroup": GroupRules(ClusterGroup, self._cluster_groups),
            "Group": self._limits.guard(GroupRules(Group, self._groups)),
        }
        for kind in ("ClusterNetworkPolicy", "NetworkPolicy"):
            by_kind[kind] = TierAccess(self._restricted_tiers, self.controller.kube, by_kind[kind])
        rules = ByKind()
        for kind, rule in by_kind.items():
            rules.add(GroupVersionKind("crd.antrea.io", "v1beta1", kind), rule)
        return rules

    @property
    def _upstream_rules(self) -> Handler:
        enabled = self.controller.settings.gates.enabled("ClusterNetworkPolicy")
        return UpstreamPolicyRules(self._tiers, enabled=enabled)

    # --- health and leader tasks ---

    def serve(self, server: ApiServer) -> None:
        server.health.add(
            "poststarthook/initialize-tiers",
            lambda: self._built_in.problem(leading=bool(self.controller.leadership.left())),
        )

    def leader_tasks(self) -> Mapping[str, Work]:
        return {
            "built-in-tiers": self._built_in.maintain,
            "statuses": self._statuses.run,
            "quarantine-status": self.outcomes.recheck.run,
        }
