"""The agent feature that contributes this Node's bundle to SupportBundleCollections."""

from __future__ import annotations

from agent.core.feature import Feature
from agent.core.providers import SupportBundleProvider
from agent.features.supportbundles.collector import Collector
from runtime.tasks import Supervisor


class SupportBundleCollections(Feature):
    gates = ("SupportBundleCollection",)
    on_external_nodes = True

    def start(self, supervisor: Supervisor) -> None:
        local = self.agent.find(SupportBundleProvider)
        assert local is not None, "the local API is always enabled"
        collector = Collector(self.agent.node.name, self.agent.controller.current, local.bundles.make)
        supervisor.start("support-bundle-collections", collector.run)
