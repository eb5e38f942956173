"""SupportBundleCollections: this node's bundle, for whoever collects those of many nodes."""

from __future__ import annotations

from agent.feature import Feature
from agent.localapi.feature import LocalAPI
from agent.supportbundles.collector import Collector
from runtime.tasks import Supervisor


class SupportBundleCollections(Feature):
    gates = ("SupportBundleCollection",)
    on_external_nodes = True

    def start(self, supervisor: Supervisor) -> None:
        local = self.agent.find(LocalAPI)
        assert local is not None, "it always is"
        collector = Collector(self.agent.node.name, self.agent.controller.current, local.bundles.make)
        supervisor.start("support-bundle-collections", collector.run)
