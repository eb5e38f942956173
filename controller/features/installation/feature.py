"""Publish the cluster's identity, and stand in for a stopped flow aggregator or clean up after it."""

from __future__ import annotations

from collections.abc import Mapping

from client.leaderelection.leader_tasks import Work
from controller.core.context import Controller
from controller.core.feature import Feature
from controller.features.installation.apiservice import OrphanCollector
from controller.features.installation.identity import publish_identity
from controller.features.installation.standin import StandIn
from runtime.tasks import Supervisor


class Installation(Feature):
    def __init__(self, controller: Controller) -> None:
        super().__init__(controller)
        self._stand_in = StandIn(controller.kube, controller.leader, controller.server)

    def start(self, supervisor: Supervisor) -> None:
        supervisor.start("watch-flow-stand-in", self._stand_in.watch)

    def leader_tasks(self) -> Mapping[str, Work]:
        client = self.controller.leader
        collector = OrphanCollector(client)
        return {
            "cluster-identity": lambda: publish_identity(client, self.controller.environment.namespace),
            "watch-flow-apiservice": collector.watch,
            "orphaned-flow-apiservice": collector.run,
            "flow-stand-in": self._stand_in.run,
        }
