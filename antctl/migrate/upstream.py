"""Move from upstream Antrea, one Node at a time. Pods keep their interfaces and addresses.

Both projects use the same names. The controller and the shared objects are replaced first. Upstream's agents
keep running under another DaemonSet, with a copy of their role, until each Node's label changes.
"""

from __future__ import annotations

import copy
from collections.abc import Sequence

from antctl.errors import CommandError
from antctl.health import components
from antctl.install import existing, installer, preflight
from antctl.install.existing import Existing
from antctl.install.hosts import host_paths
from antctl.install.installer import Prepared
from antctl.install.settings import Settings
from antctl.install.uninstaller import CREATED_BY_CONTROLLER
from antctl.kube import manifests
from antctl.kube.client import (
    AGENT,
    AGGREGATOR,
    CONTROLLER,
    CORE,
    DAEMON_SETS,
    OVS,
    Kube,
    Object,
    containers,
    name_of,
    path_of,
    poll,
)
from antctl.migrate import daemonsets, egress, objects, upstream_features
from antctl.migrate.method import Method, Run, error_of
from antctl.migrate.nodecommands import NodeCommands
from antctl.migrate.plan import Plan
from antctl.status.migration import PREVIOUS, RECORD, is_renamed
from apis.antrea.migration import WITH_AGENT, Stage
from client.resources import AGENT_INFOS

RBAC = "/apis/rbac.authorization.k8s.io/v1"
ROLES = (f"{RBAC}/clusterroles/antrea-agent", f"{RBAC}/clusterrolebindings/antrea-agent")
_TOKEN = f"{CORE}/secrets/antrea-agent-service-account-token"  # it names no Node, so it could act for any
_HIDDEN = "antctl-migrate"  # replaces "helm" as the owner of a release's records
_NODE_ANNOTATIONS = ("node.antrea.io/refused-egress-ips", "node.antrea.io/honors-load-balancer-exclusion")


def save(kube: Kube) -> dict[str, Object]:
    """Return upstream's objects that a migration overwrites or deletes. None of them holds a key."""
    saved = {path: objects.portable(obj) for path in (*_own_objects(), _TOKEN) if (obj := kube.get(path))}
    saved.get(_TOKEN, {}).pop("data", None)
    return saved


class Upstream(Method):
    previous_enforces_policies = True

    def __init__(self, run: Run) -> None:
        super().__init__(run)
        self._saved = run.record.saved
        self._previous = _renamed(self._saved[AGENT])
        self._pools = egress.EgressPools(
            self.kube,
            self.nodes,
            self._release_egress_ips,
            self.progress,
            upstream_assigns=not self.commands.settings().egress_in_no_encap,
        )
        self._recreation = upstream_features.Recreation(self.kube, self.commands.settings())

    # The plan.

    def describe(self, plan: Plan, nodes: Sequence[str]) -> None:
        if not self.record.installed:
            plan.steps.append(
                "Replace the controller, CRDs, roles and webhooks. Upstream's agents keep running."
            )
        plan.add_node_step(
            "Move", nodes, "replace the agent and Open vSwitch, remove upstream's iptables rules and ipsets"
        )
        plan.steps.append(
            "When all Nodes have moved, delete upstream's DaemonSet, and limit each agent to its own Node."
        )
        self._describe_features(plan, nodes)
        if self.options.assignments:
            plan.obstacles.append(
                "Both kinds of agent read the same settings: use antctl install --set afterwards."
            )
        if not self.record.installed:
            upstream_features.describe_installation(self.kube, self._saved, self.nodes, plan)
            crds = (obj for obj in _own_objects().values() if obj["kind"] == "CustomResourceDefinition")
            upstream_features.describe_version(self.kube, self.record.plugin, crds, plan)
        plan.notes.append("Some policies and settings act differently: read docs/reference/compatibility.md.")
        plan.notes.append(
            "antrea-py's tests run this migration against a stand-in for upstream's agent, which uses "
            "flows and host rules recorded from v2.7.0. Move one Node first, with --nodes."
        )

    def describe_rollback(self, plan: Plan, nodes: Sequence[str]) -> None:
        plan.add_node_step("Return", nodes, "remove the agent's state, start upstream's agent")
        plan.steps.append(
            "When all Nodes have returned, restore upstream's controller, CRDs, roles and webhooks."
        )
        self._describe_features(plan, nodes)
        upstream_features.describe_rollback(
            self.kube, self._saved, self.own_crds(), self.commands.settings(), plan
        )
        if AGGREGATOR in self.installed():
            plan.obstacles.append("Remove antrea-py's flow aggregator (docs/operations/uninstall.md).")
        if nodes and (problems := components.controllers(self.kube, installing=True).problems):
            plan.obstacles.append(
                f"Upstream's agents need a controller to start, but {problems[0].subject} is not ready: "
                f"{problems[0].reason}. Next: {problems[0].remedy}"
            )

    def _describe_features(self, plan: Plan, nodes: Sequence[str]) -> None:
        if not nodes:
            return
        upstream_features.describe(self.kube, self.commands.settings(), plan)
        in_use = self._pools.in_use()
        plan.obstacles += [text for pool in in_use if pool.members and (text := pool.obstacle())]
        if pools := [pool.name for pool in in_use if len(pool.members) > 1]:
            plan.disruptions.append(
                f"Egress ({', '.join(pools)}): each pool is limited to Nodes of one implementation. When its "
                "addresses must change Nodes, their connections break, and for some seconds new ones leave "
                "with a Node's address."
            )
        if self._recreation.is_needed:
            self.describe_drain(plan, nodes, self._is_recreated)

    def planned_settings(self) -> Settings:
        return self.commands.settings()

    def order(self, nodes: Sequence[str]) -> list[str]:
        """The owners of Egress IPs come last, so that an address usually changes Nodes once."""
        owners = {node for pool in self._pools.in_use() for node in pool.owners}
        return sorted(super().order(nodes), key=owners.__contains__)

    # The cluster.

    def prepare(self) -> Prepared:
        installed = self.installed()
        installed.pop(AGGREGATOR, None)
        # Upstream's workloads tell the checks which ports and directories are in use already.
        current = {
            AGENT: self._saved[AGENT],
            CONTROLLER: self.kube.get(CONTROLLER) or self._saved[CONTROLLER],
        }
        prepared = installer.prepare(
            self.kube, self.options, current | installed, self.progress, self._check_reports
        )
        for path in (AGENT, CONTROLLER):
            if path not in installed:
                _carry_over(self._saved[path], prepared.objects, path)
        if OVS in prepared.objects:  # the agents' port keeps their Pods apart, but this one has none
            term = {
                "topologyKey": "kubernetes.io/hostname",
                "labelSelector": self._previous["spec"]["selector"],
            }
            apart = {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [term]}}
            prepared.objects[OVS]["spec"]["template"]["spec"]["affinity"] = apart
        for path, obj in list(prepared.objects.items()):
            if _is_admission_policy(obj):  # it would reject some writes of upstream's agents
                del prepared.objects[path]
            elif obj["kind"] == "CustomResourceDefinition" and path in self._saved:
                self._check_crd(obj)
        if AGENT not in installed:
            del prepared.current[AGENT]
        return prepared

    def _check_reports(self, reports: preflight.Reports) -> None:
        self.check_conf_dir(reports)
        if self._recreation.is_needed:
            preflight.require_known_runtimes(reports)

    def _check_crd(self, crd: Object) -> None:
        stored = self.kube.get(path_of(crd))["status"]["storedVersions"]
        if old := set(stored) - {each["name"] for each in crd["spec"]["versions"]}:
            raise CommandError(
                f"objects of {name_of(crd)} may still be stored as {', '.join(sorted(old))}. "
                "Run antctl upgrade api-storage first"
            )

    def make_room(self) -> None:
        role, binding = (self._saved[path] | {"metadata": {"name": PREVIOUS}} for path in ROLES)
        objects.ensure(self.kube, role)
        objects.ensure(self.kube, binding | {"roleRef": binding["roleRef"] | {"name": PREVIOUS}})
        for path, obj in _own_objects().items():
            if _is_admission_policy(obj):
                self.kube.delete(path)
        self._set_helm_owner("helm", _HIDDEN)  # helm uninstall would delete antrea-py's objects
        if not existing.is_managed(self.kube.get(AGENT) or self._saved[AGENT]) and not is_renamed(self.kube):
            daemonsets.release_pods(self.kube, self._saved[AGENT], self._previous, self.timeout)
        objects.ensure(self.kube, self._previous)

    def retire_previous(self) -> None:
        self.kube.delete(path_of(self._previous))

    def finish(self) -> None:
        self._pools.restore()
        if ovs := self.kube.get(OVS):
            ovs["spec"]["template"]["spec"].pop("affinity", None)
            daemonsets.write_without_restart(self.kube, ovs, self.timeout)
        self._delete_previous_role()
        self.kube.delete(_TOKEN)
        if preflight.check_version(self.kube) >= installer.ADMISSION_POLICIES_SINCE:
            for obj in filter(_is_admission_policy, _own_objects().values()):
                self.kube.apply(obj)

    def prepare_rollback(self) -> None:
        self.make_room()

    def restore(self) -> None:
        kube, original = self.kube, self._saved[AGENT]
        self._pools.restore()
        own = _own_objects()
        for daemon_set in self.own_daemon_sets():
            kube.delete(path_of(daemon_set))
        if existing.is_managed(kube.get(CONTROLLER) or original):
            self._remove_controller()
        for path in reversed(own):
            if path not in self._saved:
                kube.delete(path)
        for path, obj in self._saved.items():
            if path == _TOKEN:
                objects.ensure(kube, obj)
            elif path not in (AGENT, CONTROLLER):
                objects.restore(kube, obj)
        objects.restore(kube, self._saved[CONTROLLER])
        if not kube.get(AGENT):
            daemonsets.release_pods(kube, self._previous, original, self.timeout)
        daemonsets.write_without_restart(kube, original, self.timeout)
        objects.restore(kube, original)
        self._delete_previous_role()
        self._set_helm_owner(_HIDDEN, "helm")
        self._wait_for_upstream()
        kube.delete(RECORD)

    def _remove_controller(self) -> None:
        """Stop antrea-py's controller, and delete what it has created and upstream's cannot use."""
        controller = self.kube.get(CONTROLLER)
        self.kube.patch(CONTROLLER, {"spec": {"replicas": 0}})
        daemonsets.wait_until_gone(self.kube, [controller], self.nodes.reachable(), self.timeout)
        for path in set(CREATED_BY_CONTROLLER) - set(self.record.kept):
            self.kube.delete(path)
        if self.commands.settings().effective("selfSignedCert", "controller"):
            self.kube.delete(f"{CORE}/secrets/antrea-controller-tls")

    def _wait_for_upstream(self) -> None:
        self.progress("Waiting for upstream's controller")
        problems: list[components.Problem] = []

        def is_ready() -> bool:
            found = (components.workload(self.kube, path) for path in (CONTROLLER, AGENT))
            problems[:] = [problem for component in found if component for problem in component.problems]
            return not problems

        if not poll(is_ready, self.timeout):
            raise error_of(problems[0])

    def _delete_previous_role(self) -> None:
        for kind in ("clusterrolebindings", "clusterroles"):
            self.kube.delete(f"{RBAC}/{kind}/{PREVIOUS}")

    def _set_helm_owner(self, old: str, new: str) -> None:
        if release := existing.helm_release(self._saved[AGENT]):
            secrets = f"/api/v1/namespaces/{release[0]}/secrets"
            for secret in self.kube.items(secrets, labelSelector=f"owner={old},name={release[1]}"):
                self.kube.patch(f"{secrets}/{name_of(secret)}", {"metadata": {"labels": {"owner": new}}})

    # Nodes.

    def leave_previous(self, nodes: list[str]) -> None:
        self._vacate(nodes[0], forward=True)
        self.nodes.enter(nodes, Stage.STARTING)  # Kubernetes completes the exchange, even if antctl is killed

    def prepare_for_agent(self, nodes: list[str]) -> None:
        """The agent starts from upstream's state."""

    def complete_move(self, nodes: list[str]) -> None:
        self.commands.steps(nodes, "start-pods", "remove-upstream")

    def move_all(self, selected: Sequence[str], forward: bool) -> None:
        super().move_all(selected, forward)
        if selected and self.nodes.at(Stage.MOVED):
            self._pools.vacate((), forward)

    def leave_agent(self, nodes: list[str]) -> None:
        if working := self.nodes.at(Stage.MOVED, among=nodes):  # upstream's agent must be able to start
            self.commands.steps(working, "check-space")
        self._vacate(nodes[0], forward=False)
        daemonsets.delete_unscheduled(self.kube, self._previous, nodes)

    def prepare_for_previous(self, nodes: list[str]) -> None:
        daemonsets.wait_until_gone(self.kube, [self._previous], nodes, self.timeout)
        self.commands.steps(nodes, "prepare-hand-back")

    def complete_return(self, nodes: list[str]) -> None:
        daemonsets.wait_until_ready(self.kube, [self._previous], nodes, self.timeout)
        self.commands.steps(nodes, "finish-hand-back", "start-pods")
        self.nodes.annotate(nodes, dict.fromkeys(_NODE_ANNOTATIONS))
        if self.kube.get(info := AGENT_INFOS.path(nodes[0])):
            self.kube.patch(info, {"metadata": {"annotations": None}})

    def _vacate(self, node: str, forward: bool) -> None:
        """Move away the Pods and the Egress IPs that the other implementation cannot take over."""
        stage = Stage.PREVIOUS if forward else Stage.CHECKING
        if self._recreation.is_needed:
            self.drain(node, self._is_recreated, stage)
        self.nodes.enter(self.nodes.at("", Stage.MOVED, among=[node]), stage)
        self._pools.vacate([node], forward)
        if self._recreation.is_needed:
            self.stop_pods([node], *self._recreation.flags)

    def _is_recreated(self, pod: Object) -> bool:
        return self._recreation.applies_to(pod, self.nodes.by_name[pod["spec"]["nodeName"]])

    def _release_egress_ips(self, nodes: list[str], addresses: list[str]) -> None:
        commands = NodeCommands(self.kube, self.nodes, min(self.timeout, egress.TIMEOUT))
        commands.steps(nodes, "release-egress-ips", *(f"--address={each}" for each in addresses))


def _own_objects() -> dict[str, Object]:
    return manifests.own_objects(
        [manifests.CRDS, manifests.BASE, *(p for p in manifests.OPTIONAL if p != manifests.FLOWS)]
    )


def _is_admission_policy(obj: Object) -> bool:
    return bool(obj["kind"].startswith("ValidatingAdmissionPolicy"))


def _renamed(original: Object) -> Object:
    """Return upstream's DaemonSet under another name and selector, for the Nodes that have not moved."""
    renamed, labels = copy.deepcopy(original), {"component": PREVIOUS}
    renamed["metadata"] = {"name": PREVIOUS, "namespace": original["metadata"]["namespace"]}
    spec = renamed["spec"]
    spec["selector"]["matchLabels"] |= labels
    spec["template"]["metadata"]["labels"] |= labels
    spec["updateStrategy"] = {"type": "OnDelete"}  # its Pods were made from a template without these changes
    daemonsets.restrict(renamed, "NotIn", (Stage.STOPPED, *WITH_AGENT))
    return renamed


def _carry_over(original: Object, planned: Existing, path: str) -> None:
    """Copy the user's placement, pull Secrets, host paths and environment from upstream's workload."""
    old, new = original["spec"]["template"]["spec"], planned[path]["spec"]["template"]["spec"]
    placement = ("nodeSelector", "affinity", "tolerations") if path == CONTROLLER else ()
    new |= {key: old[key] for key in placement if key in old}
    paths = host_paths(old)
    for workload in (planned[each] for each in (DAEMON_SETS if path == AGENT else [path]) if each in planned):
        pod = workload["spec"]["template"]["spec"]
        pod |= {key: old[key] for key in ("imagePullSecrets",) if key in old}
        for volume in pod["volumes"]:
            if "hostPath" in volume and not volume["name"].startswith("host-cni-"):  # those are detected
                volume["hostPath"]["path"] = paths.get(volume["name"], volume["hostPath"]["path"])
    variables = {each["name"]: each.get("env", []) for each in containers(original)}
    for container in containers(planned[path]):
        merged = {
            each["name"]: each for each in (*container.get("env", ()), *variables.get(container["name"], ()))
        }
        if merged:
            container["env"] = list(merged.values())
