"""Publish the cluster's identity, and clean up after a removed flow aggregator."""

from __future__ import annotations

from collections.abc import Mapping

from client.leaderelection.leader_tasks import Work
from controller.core.feature import Feature
from controller.features.installation.apiservice import OrphanCollector
from controller.features.installation.identity import publish_identity


class Installation(Feature):
    def leader_tasks(self) -> Mapping[str, Work]:
        client = self.controller.leader
        collector = OrphanCollector(client)
        return {
            "cluster-identity": lambda: publish_identity(client, self.controller.environment.namespace),
            "watch-flow-apiservice": collector.watch,
            "orphaned-flow-apiservice": collector.run,
        }
