"""Move from Flannel with VXLAN, one Node at a time.

Flannel uses the Nodes' Pod CIDRs, as antrea-py does. flanneld keeps running on all Nodes until the end, and
carries the traffic between two Nodes until both have moved.
"""

from __future__ import annotations

from collections.abc import Sequence

from antctl.kube.client import annotation
from antctl.migrate import daemonsets, policies
from antctl.migrate.plan import Plan
from antctl.migrate.replacement import Replacement
from apis.antrea.migration import SHARED_ROUTES, Stage


class Flannel(Replacement):
    def describe(self, plan: Plan, nodes: Sequence[str]) -> None:
        super().describe(plan, nodes)
        plan.add_node_step(
            "Move", nodes, "cordon and drain the Node, replace Flannel's bridge with the agent"
        )
        plan.steps.append(
            "When all Nodes have moved, remove Flannel's DaemonSet, devices and iptables rules."
        )
        self.describe_drain(plan, nodes, lambda _: True)
        plan.disruptions.append(
            "Open connections from a Node to other Nodes' Pods, such as those through a NodePort, can "
            "break when Flannel is removed, because their source is the address of flannel.1."
        )
        if self.planned_settings().encryption != "none":
            plan.obstacles.append("Flannel's Nodes cannot decrypt traffic: turn on encryption afterwards.")
        plan.notes.append(
            "antrea-py's tests run this migration against a stand-in for flanneld, with the real bridge and "
            "host-local plugins and a kernel VXLAN device. Move one Node first, with --nodes."
        )

    def describe_rollback(self, plan: Plan, nodes: Sequence[str]) -> None:
        super().describe_rollback(plan, nodes)
        plan.add_node_step("Return", nodes, "cordon and drain the Node, remove the agent")
        plan.steps.append("When all Nodes have returned, uninstall antrea-py.")
        self.describe_drain(plan, nodes, lambda _: True)

    def leave_previous(self, nodes: list[str]) -> None:
        self.drain(nodes[0], lambda _: True, Stage.PREVIOUS)

    def prepare_for_agent(self, nodes: list[str]) -> None:
        self.nodes.annotate(nodes, {SHARED_ROUTES: "true"})
        self.stop_pods(nodes, "remove-bridges")

    def complete_move(self, nodes: list[str]) -> None:
        self.commands.steps(nodes, "start-pods", "--with-antrea")

    def finish(self) -> None:
        self.nodes.annotate(self._sharing(True), {SHARED_ROUTES: None})
        self.commands.steps(
            list(self.nodes.by_name), "remove-plugin", f"--name={self.record.plugin}", "start-pods"
        )

    def prepare_rollback(self) -> None:
        # flanneld would replace the agents' routes.
        self.nodes.annotate(set(self._sharing(False)) - set(self.nodes.at("")), {SHARED_ROUTES: "true"})
        self.revive_previous()
        daemonsets.wait_until_ready(self.kube, self.previous(), self.nodes.reachable(), self.timeout)

    def leave_agent(self, nodes: list[str]) -> None:
        self.drain(nodes[0], lambda _: True, Stage.CHECKING)
        self.stop_pods(nodes)

    def complete_return(self, nodes: list[str]) -> None:
        super().complete_return(nodes)
        self.nodes.annotate(nodes, {SHARED_ROUTES: None})
        policies.withdraw_reports(self.kube, nodes[0], self.progress)

    def _sharing(self, shares: bool) -> list[str]:
        return [
            name
            for name, node in self.nodes.by_name.items()
            if bool(annotation(node, SHARED_ROUTES)) == shares
        ]
