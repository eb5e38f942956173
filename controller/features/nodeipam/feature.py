"""Allocate Pod CIDRs to Nodes, in place of kube-controller-manager."""

from __future__ import annotations

from collections.abc import Mapping

from client.leaderelection.leader_tasks import Work
from controller.config import Settings
from controller.core.feature import Feature


class NodeIPAM(Feature):
    gates = ("NodeIPAM",)

    @classmethod
    def is_enabled(cls, settings: Settings) -> bool:
        return super().is_enabled(settings) and settings.config.node_ipam.enable_node_ipam

    def leader_tasks(self) -> Mapping[str, Work]:
        from controller.features.nodeipam.allocator import CIDRAllocator

        client, config = self.controller.leader, self.controller.settings.config.node_ipam
        replica = self.controller.environment.pod or "antrea-controller"
        return {"node-ipam": lambda: CIDRAllocator(client, config, replica).run()}
