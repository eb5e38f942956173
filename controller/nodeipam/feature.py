"""Allocate Pod CIDRs to Nodes, in place of kube-controller-manager."""

from __future__ import annotations

from collections.abc import Mapping

from controller.config import Settings
from controller.feature import Feature
from controller.replicas.leader_tasks import Work


class NodeIPAM(Feature):
    gates = ("NodeIPAM",)

    @classmethod
    def wanted(cls, settings: Settings) -> bool:
        return super().wanted(settings) and settings.config.node_ipam.enable_node_ipam

    def duties(self) -> Mapping[str, Work]:
        from controller.nodeipam.allocator import CIDRAllocator

        client, config = self.controller.leader, self.controller.settings.config.node_ipam
        replica = self.controller.environment.pod or "antrea-controller"
        return {"node-ipam": lambda: CIDRAllocator(client, config, replica).run()}
