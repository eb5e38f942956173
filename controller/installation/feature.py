"""Publish the cluster's identity, and clean up after a removed flow aggregator."""

from __future__ import annotations

from collections.abc import Mapping

from controller.feature import Feature
from controller.installation.apiservice import OrphanCollector
from controller.installation.identity import publish_identity
from controller.replicas.leader_tasks import Work


class Installation(Feature):
    def duties(self) -> Mapping[str, Work]:
        client = self.controller.leader
        collector = OrphanCollector(client)
        return {
            "cluster-identity": lambda: publish_identity(client, self.controller.environment.namespace),
            "watch-flow-apiservice": collector.watch,
            "orphaned-flow-apiservice": collector.run,
        }
