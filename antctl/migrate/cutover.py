"""Replace any other plugin on all Nodes at once, because its Pods could not reach those of antrea-py."""

from __future__ import annotations

from collections.abc import Sequence

from antctl.errors import CommandError
from antctl.install import preflight
from antctl.kube.client import abbreviate, condition
from antctl.migrate import dependencies, drain, objects
from antctl.migrate.plan import Plan
from antctl.migrate.replacement import Replacement
from apis.antrea.migration import WITH_AGENT, Stage


class CutOver(Replacement):
    one_at_a_time = False

    def describe(self, plan: Plan, nodes: Sequence[str]) -> None:
        super().describe(plan, nodes)
        plugin, stopped = self.record.plugin, ", ".join(map(objects.qualified, self.record.saved.values()))
        plan.steps += [
            f"Stop {plugin}{stopped and f' ({stopped})'} and all Pods that use the Pod network.",
            "Remove the plugin's devices, routes and firewall rules, and start the agents.",
        ]
        plan.add_checked_step("Restart the Pods with new addresses")
        if devices := ", ".join(self.record.devices):
            plan.notes.append(f"These devices lose their addresses and routes in the Pod CIDRs: {devices}.")
        self._describe_pause(plan, nodes)
        self._describe_services(plan)
        plan.notes.append(
            "antrea-py's tests run this migration against a stand-in made of the standard CNI plugins, and "
            "not against Calico, Cilium or another real network. Rehearse it on a test cluster."
        )

    def _describe_services(self, plan: Plan) -> None:
        if (
            self.record.installed
            or not self.plugin.may_handle_services
            or preflight.has_kube_proxy(self.kube)
        ):
            return
        found = (
            f"antctl does not find kube-proxy on every Node, so {self.plugin.name} may handle the Services"
        )
        if self.planned_settings().get("antreaProxy.proxyAll") is False:
            plan.losses.append(
                f"{found}. With antreaProxy.proxyAll=false, hosts and NodePorts would lose them."
            )
        else:
            plan.notes.append(f"{found}. antrea-py takes them over, with antreaProxy.proxyAll.")

    def describe_rollback(self, plan: Plan, nodes: Sequence[str]) -> None:
        super().describe_rollback(plan, nodes)
        plan.steps.append("Stop the agents and all Pods that use the Pod network, and clean up the Nodes.")
        plan.add_checked_step(f"Start {self.record.plugin}, restart the Pods with new addresses")
        plan.steps.append("Uninstall antrea-py.")
        self._describe_pause(plan, nodes)

    def _describe_pause(self, plan: Plan, nodes: Sequence[str]) -> None:
        if not nodes:
            return
        pods = drain.pod_network_pods(self.kube)
        plan.add_pods(pods, lambda _: False)
        plan.losses.append("All Pod traffic pauses, on all Nodes at once, until the Pods have restarted.")
        dependencies.describe_api_access(self.kube, plan, pods)
        if budgets := drain.exceeded_budgets(self.kube.items(drain.BUDGETS), pods):
            plan.losses.append(f"That exceeds these PodDisruptionBudgets: {', '.join(budgets)}.")
        if down := sorted(self.nodes.by_name.keys() - self.nodes.reachable()):
            plan.obstacles.append(
                f"These Nodes are unreachable: {abbreviate(down)}. Bring them back, or delete them."
            )

    def check_reports(self, reports: preflight.Reports) -> None:
        super().check_reports(reports)
        if not self.record.installed and not any(report["otherPlugins"] for report in reports.values()):
            raise CommandError("no Node has the configuration of a CNI plugin: use antctl install")
        for report in reports.values() if self.plugin.may_handle_services else ():
            report["servicesWork"] = False  # the plugin may be what makes them work

    def leave_previous(self, nodes: list[str]) -> None:
        """Budgets cannot be kept, so no Pod is evicted."""

    def prepare_for_agent(self, nodes: list[str]) -> None:
        self.retire_previous()
        stored = objects.of_crd(self.kube, self.plugin.pools) if self.plugin.pools else []
        pools = [f"--pool={each['spec']['cidr']}" for each in stored]
        devices = [f"--device={name}" for name in self.record.devices]
        removal = ["remove-bridges", "remove-plugin", f"--name={self.record.plugin}", *pools, *devices]
        self.stop_pods(nodes, *removal)

    def complete_move(self, nodes: list[str]) -> None:
        self._clear_network_unavailable(nodes)
        routes = self.commands.steps(nodes, "start-pods")
        if affected := [name for name in nodes if routes[name]]:
            self.progress(
                f"Warning: other routes in the Pod CIDRs remain on {abbreviate(affected)}, such as those to "
                f"{abbreviate(routes[affected[0]].split())}. They can take traffic away from Pods. If they "
                f"belong to {self.record.plugin}, delete them or reboot the Nodes."
            )

    def _clear_network_unavailable(self, nodes: list[str]) -> None:
        """Calico sets this condition when it stops, which would keep Pods off the Node for good."""
        cleared = {"type": "NetworkUnavailable", "status": "False", "reason": "AntreaIsUp", "message": ""}
        for name in self.nodes.reread(nodes):
            if condition(self.nodes.by_name[name], "NetworkUnavailable").get("status") == "True":
                self.kube.patch(
                    f"/api/v1/nodes/{name}/status", {"status": {"conditions": [cleared]}}, strategic=True
                )

    def test_network(self, nodes: list[str]) -> None:
        try:
            super().test_network(nodes)
        except CommandError as error:
            if self.nodes.at(*WITH_AGENT) and (remedy := self.features.ebpf_remedy()):
                raise CommandError(f"{str(error).rstrip('.')}. {remedy}") from error
            raise

    def finish(self) -> None:
        """The cut-over has removed the previous plugin already."""

    def prepare_rollback(self) -> None:
        """The previous plugin starts only when the agents have stopped."""

    def leave_agent(self, nodes: list[str]) -> None:
        self.nodes.enter(self.nodes.at(Stage.MOVED, among=nodes), Stage.CHECKING)
        self.stop_pods(nodes)

    def complete_return(self, nodes: list[str]) -> None:
        self.revive_previous()
        super().complete_return(nodes)
