"""Aggregate agents' counters and serve stats.antrea.io, which reports it if the feature gate is off."""

from __future__ import annotations

import functools

from apiserver.server import ApiServer
from client import resources
from controller.config import Settings
from controller.core.context import Controller
from controller.core.feature import Feature
from controller.core.informers.watches import Watches
from controller.core.providers import PolicyProvider
from controller.features.statistics import overviews, stats
from controller.features.statistics.counters import Statistics
from controller.features.statistics.states import PolicyStates
from runtime.tasks import Supervisor

KINDS = {
    "netpol": resources.NETWORK_POLICIES,
    "annp": resources.POLICIES,
    "acnp": resources.CLUSTER_POLICIES,
    "cnp": resources.CLUSTER_NETWORK_POLICIES,
    "anp": resources.ADMIN_NETWORK_POLICIES,
    "banp": resources.BASELINE_ADMIN_NETWORK_POLICIES,
}


class NetworkPolicyStats(Feature):
    gates = ("NetworkPolicyStats", "Multicast")

    @classmethod
    def is_enabled(cls, settings: Settings) -> bool:
        return True

    def __init__(self, controller: Controller) -> None:
        super().__init__(controller)
        enabled = controller.settings.gates.enabled("NetworkPolicyStats")
        self.statistics = Statistics(enabled, controller.exchange)
        self.statistics.multicast.enabled = controller.settings.gates.enabled("Multicast")
        controller.exchange.topics |= self.statistics.topics
        policies = controller.find(PolicyProvider)
        assert policies is not None
        self._states = PolicyStates(
            controller.stores,
            policies.realization,
            self.statistics,
            controller.settings.config.namespace_limits,
        )
        controller.published.append(self._states.published)
        # Replicated realization reports and counters are keyed by policy UID.
        controller.exchange.listeners.append(lambda key: self._states.changed(key[0]))

    def add_watches(self, watches: Watches) -> None:
        watches.also(resources.NODES, self.statistics.latency.node_changed)
        for kind, resource in KINDS.items():
            watches.also(resource, functools.partial(self.statistics.seen, kind))

    def serve(self, server: ApiServer) -> None:
        for endpoint in (
            *stats.endpoints(self.statistics),
            *stats.stats_endpoints(self.statistics),
            *overviews.endpoints(self.statistics),
            self._states,
        ):
            server.register(endpoint)

    def start(self, supervisor: Supervisor) -> None:
        supervisor.on_close("policy states", self._states.close)
