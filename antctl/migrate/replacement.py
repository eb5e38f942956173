"""Replace a plugin other than Antrea. Its Pods cannot be adopted, so each gets a new sandbox."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from antctl.install import existing, installer, preflight, versions
from antctl.install.installer import Prepared
from antctl.install.uninstaller import TRANSIENT, Uninstaller
from antctl.kube.client import Object, abbreviate, path_of
from antctl.migrate import cniwriters, daemonsets, objects, policies, reinstallers
from antctl.migrate.features import Features
from antctl.migrate.method import Method, Run
from antctl.migrate.plan import Plan
from apis import networkplugins
from client.resources import AGENT_INFOS


class Replacement(Method):
    """What the migrations from Flannel and from any other plugin have in common."""

    def __init__(self, run: Run) -> None:
        super().__init__(run)
        self.plugin = networkplugins.named(run.record.plugin)
        self.previous_enforces_policies = bool(self.plugin.enforces_network_policies)
        self.features = Features(self.kube, self.plugin, self.previous(), self.nodes.by_name.values())

    def previous(self, kind: str = "DaemonSet") -> list[Object]:
        return [obj for obj in self.record.saved.values() if obj["kind"] == kind]

    def describe(self, plan: Plan, nodes: Sequence[str]) -> None:
        if not self.record.installed:
            plan.steps.append("Install antrea-py's controller.")
        elif self.options.image in ("", self.record.image):
            self._describe_installed_image(plan)
        settings = self.planned_settings()
        if settings.chained:
            plan.obstacles.append("networkPolicyOnly keeps the installed plugin: use antctl install instead.")
        without_cidr = [name for name, node in self.nodes.by_name.items() if not node["spec"].get("podCIDR")]
        if without_cidr and not settings.allocates_pod_cidrs:
            plan.obstacles.append(
                f"These Nodes have no Pod CIDR: {abbreviate(without_cidr)}. Run kube-controller-manager with "
                "--allocate-node-cidrs and --cluster-cidr, or use NodeIPAM (docs/tasks/node-ipam.md)."
            )
        self.features.describe(plan, settings)
        if nodes and self.plugin.enforces_network_policies is False:
            policies.describe_ignored(self.kube, plan)
        reinstallers.describe(self.kube, self.record.saved.values(), plan, bool(self.previous("Deployment")))
        for _, release in {
            found for each in self.record.saved.values() if (found := existing.helm_release(each))
        }:
            plan.notes.append(f"An upgrade of the Helm release {release} would reinstall {self.plugin.name}.")
        cniwriters.describe(self.kube, self.record, plan)

    def _describe_installed_image(self, plan: Plan) -> None:
        """The steps on Nodes come from the installed image, which an earlier antctl may have chosen."""
        if versions.installed(self.kube, self.installed()) != "0.2.0":
            return
        found, remedy = "The installed image has antrea-py 0.2.0", "Upgrade it with --image IMAGE."
        if self.record.devices:
            plan.obstacles.append(f"{found}, which does not support --device. {remedy}")
        else:
            plan.notes.append(
                f"{found}, which also deletes the hosts' own addresses and routes in the Pod CIDRs, and "
                f"does not undo a step that disconnects a Node. {remedy}"
            )

    def describe_rollback(self, plan: Plan, nodes: Sequence[str]) -> None:
        plan.notes.append(
            "Antrea's own policies stop being enforced. If any exist, they and the CRDs are kept."
        )
        if nodes:
            with plan.checking("which policies stop being enforced"):
                policies.describe_abandoned(self.kube, plan, self.plugin)
            self.features.describe_rollback(plan, self.commands.settings())
            cniwriters.describe_meshes(self.kube, plan)
        if missing := [path for path in self.record.needed if not self.kube.get(path)]:
            names = ", ".join("/".join(path.split("/")[-2:]) for path in missing)
            plan.obstacles.append(
                f"{self.record.plugin} cannot start without {names}. Apply them again from its manifest, "
                "without the DaemonSet."
            )

    def prepare(self) -> Prepared:
        options = replace(
            self.options, previous_plugin=self.record.plugin, previous_devices=self.record.devices
        )
        return installer.prepare(self.kube, options, self.installed(), self.progress, self.check_reports)

    def check_reports(self, reports: preflight.Reports) -> None:
        preflight.require_known_runtimes(reports)
        self.check_conf_dir(reports)

    def make_room(self) -> None:
        if self.record.stages_policies and not self.record.installed:
            policies.stage(self.kube, self.progress)

    def retire_previous(self) -> None:
        for deployment in self.previous("Deployment"):  # first, because an operator would restore the rest
            if self.kube.get(path_of(deployment)):
                self.kube.patch(path_of(deployment), {"spec": {"replicas": 0}})
        nodes = self.nodes.reachable()
        daemonsets.wait_until_gone(self.kube, self.previous("Deployment"), nodes, self.timeout)
        for daemon_set in self.previous():
            self.kube.delete(path_of(daemon_set))
        daemonsets.wait_until_gone(self.kube, self.previous(), nodes, self.timeout)

    def revive_previous(self) -> None:
        for daemon_set in self.previous():
            objects.ensure(self.kube, daemon_set)
        for deployment in self.previous("Deployment"):
            if self.kube.get(path_of(deployment)):
                self.kube.patch(path_of(deployment), {"spec": {"replicas": deployment["spec"]["replicas"]}})

    def prepare_for_previous(self, nodes: list[str]) -> None:
        self.commands.clean(nodes)
        for name in nodes:  # its last report would look healthy for minutes
            if info := self.kube.get(AGENT_INFOS.path(name)):
                self.kube.replace({key: info[key] for key in ("apiVersion", "kind", "metadata")})

    def complete_return(self, nodes: list[str]) -> None:
        if self.previous():
            daemonsets.wait_until_ready(self.kube, self.previous(), nodes, self.timeout)
        self.commands.steps(nodes, "restore-plugin", "start-pods")

    def restore(self) -> None:
        self.revive_previous()
        policies.unstage(self.kube)
        crds = [crd for crd in self.own_crds() if crd["spec"]["names"]["plural"] not in TRANSIENT]
        unused = not any(objects.instances(self.kube, crd) for crd in crds)
        Uninstaller(self.kube, "", unused, self.timeout, self.progress).run(clean_nodes=False)
