"""Allocate external IPs, and provide the key for the memberlist cluster in which agents elect IP owners."""

from __future__ import annotations

from collections.abc import Mapping

from apiserver.admission import Handler
from client.leaderelection.leader_tasks import Work
from controller.core.context import Controller
from controller.core.feature import Feature
from controller.core.informers.watches import Watches
from controller.core.providers import OverlapChecker
from controller.features.egress.externalips.admission import ExternalIPPoolRules
from controller.features.egress.externalips.assignment import Assignment, Tables
from controller.features.egress.externalips.conversion import external_ip_pool
from controller.features.egress.externalips.gossip_key import GossipKey
from controller.features.egress.externalips.known_pools import LivePoolReader
from runtime.metrics import REGISTRY
from runtime.pool_metrics import PoolCollector
from runtime.tasks import Supervisor

_POOL_METRICS = PoolCollector("antrea_controller_external_ip_pool", kind="ExternalIPPool")
REGISTRY.register(_POOL_METRICS)


class ExternalIPs(Feature):
    gates = ("Egress", "ServiceExternalIP")
    webhooks = ("/validate/externalippool",)
    conversions = {"/convert/externalippool": external_ip_pool}

    def __init__(self, controller: Controller) -> None:
        super().__init__(controller)
        self.now = LivePoolReader(controller.kube)
        self._gossip_key = GossipKey(controller.leader, controller.environment.namespace)

    def add_watches(self, watches: Watches) -> None:
        self.tables = Tables.among(watches, self.controller.settings.gates)
        _POOL_METRICS.usage = self.tables.pools.usage

    def admit(self, path: str) -> Handler:
        pools, overlaps = self.tables.pools, self.controller.find(OverlapChecker)
        assert overlaps is not None
        return overlaps.check_pools(pools, lambda pool: pool.ranges, ExternalIPPoolRules(pools, self.now))

    def start(self, supervisor: Supervisor) -> None:
        supervisor.start("gossip-key", self._gossip_key.follow)

    def leader_tasks(self) -> Mapping[str, Work]:
        return {
            "gossip-key": self._gossip_key.provide,
            "external-ips": lambda: Assignment(self.controller.leader, self.tables).run(),
        }
