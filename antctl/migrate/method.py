"""The steps that every migration shares. A subclass adds those for one kind of previous plugin."""

from __future__ import annotations

import functools
from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from antctl.errors import CommandError
from antctl.health import components
from antctl.install import addresses, connectivity, existing, installer
from antctl.install.existing import Existing
from antctl.install.hosts import Hosts
from antctl.install.installer import Options, Prepared
from antctl.install.plan import apply as apply_objects
from antctl.install.preflight import Reports
from antctl.install.settings import Settings
from antctl.kube import manifests
from antctl.kube.client import (
    AGENT,
    CONFIG,
    DAEMON_SETS,
    WORKLOADS,
    Kube,
    Object,
    Progress,
    abbreviate,
    condition,
    name_of,
    poll,
)
from antctl.kube.pods import active_pods, has_room, is_ready, is_unreachable
from antctl.migrate import daemonsets, drain, objects, readiness
from antctl.migrate.dependencies import WebhookCheck
from antctl.migrate.nodecommands import NodeCommands
from antctl.migrate.nodes import Nodes
from antctl.migrate.plan import Plan
from antctl.status import reporting
from antctl.status.migration import Phase, Record
from apis.antrea.migration import WITH_AGENT, Stage

_SETTLE_TIMEOUT = 90.0  # seconds for a ready agent to report no problem


@dataclass(frozen=True, slots=True)
class Run:
    """What one ``antctl migrate`` works with. ``options.wait`` limits each step."""

    kube: Kube
    record: Record
    options: Options
    progress: Progress


class Method(ABC):
    """Moves Nodes through their stages. The hooks get the names of the Nodes that move together."""

    one_at_a_time = True
    previous_enforces_policies = False

    def __init__(self, run: Run) -> None:
        self.kube, self.record, self.options, self.progress = run.kube, run.record, run.options, run.progress
        self.timeout = run.options.wait
        self.nodes = Nodes(run.kube)
        self.commands = NodeCommands(run.kube, self.nodes, self.timeout)
        self.webhooks = WebhookCheck(run.kube, self.nodes, run.record.saved.values())

    # Hooks for the plan.

    @abstractmethod
    def describe(self, plan: Plan, nodes: Sequence[str]) -> None: ...

    @abstractmethod
    def describe_rollback(self, plan: Plan, nodes: Sequence[str]) -> None: ...

    def planned_settings(self) -> Settings:
        return installer.settings_for(self.options, self.installed())

    def check_conf_dir(self, reports: Reports) -> None:
        """Agents would write to a wrong directory, and a rollback would leave their file in the right one."""
        hosts = Hosts()
        hosts.override((), self.options.cni_conf_dir)
        hosts.require_conf_dir(reports)

    def order(self, nodes: Sequence[str]) -> list[str]:
        """Sort Nodes for moving. Those with taints, such as the control plane's, come last."""
        return sorted(nodes, key=lambda name: (bool(self.nodes.by_name[name]["spec"].get("taints")), name))

    # Hooks for the cluster.

    @abstractmethod
    def prepare(self) -> Prepared:
        """Check the cluster and its Nodes, and return antrea-py's objects. Changes nothing."""

    @abstractmethod
    def make_room(self) -> None:
        """Prepare the cluster for running both plugins."""

    @abstractmethod
    def retire_previous(self) -> None:
        """Delete the previous plugin's DaemonSets."""

    @abstractmethod
    def finish(self) -> None:
        """Remove what else the migration needed. The Nodes' labels may be gone."""

    @abstractmethod
    def prepare_rollback(self) -> None:
        """Undo ``retire_previous`` and ``finish``, as far as they have run."""

    @abstractmethod
    def restore(self) -> None:
        """Remove antrea-py and the record, after all Nodes have returned."""

    # Hooks for Nodes, in the order of a migration and of a rollback.

    @abstractmethod
    def leave_previous(self, nodes: list[str]) -> None: ...

    @abstractmethod
    def prepare_for_agent(self, nodes: list[str]) -> None: ...

    @abstractmethod
    def complete_move(self, nodes: list[str]) -> None: ...

    @abstractmethod
    def leave_agent(self, nodes: list[str]) -> None: ...

    @abstractmethod
    def prepare_for_previous(self, nodes: list[str]) -> None: ...

    @abstractmethod
    def complete_return(self, nodes: list[str]) -> None: ...

    # The migration.

    def install(self, prepared: Prepared) -> None:
        """Apply antrea-py's objects, with agents only for the Nodes that have moved."""
        self.make_room()
        for path in prepared.objects.keys() & DAEMON_SETS:
            daemonsets.restrict(prepared.objects[path], "In", WITH_AGENT)
        self.progress(f"Installing the controller of {prepared.image}")
        apply_objects(self.kube, prepared.objects, prepared.current)
        self.require_health()
        if not self.record.installed and self.one_at_a_time:
            self.test_network(self._sample(self._peers("")))
        self.record.installed = True
        self.record.update(self.kube)

    def pending(self, selected: Sequence[str], forward: bool) -> list[str]:
        """Return the Nodes to move. Those that an earlier run has left halfway come first."""
        waiting = self.nodes.at("" if forward else Stage.MOVED, among=selected or None)
        halfway = [name for name in self.nodes.in_transit() if forward or not selected or name in selected]
        return [*halfway, *self.order(waiting)]

    def move_all(self, selected: Sequence[str], forward: bool) -> None:
        """Move the selected Nodes, or all, including those that join meanwhile."""
        move, verb = (self._move, "Moving") if forward else (self._return, "Returning")
        while pending := self.pending(selected, forward):
            batches = [[name] for name in pending] if self.one_at_a_time else [pending]
            for number, batch in enumerate(batches, 1):
                self.progress(f"{verb} {abbreviate(batch)} ({number}/{len(batches)})")
                if batch := self.nodes.reread(batch):
                    self._require_reachable(batch)
                    self.webhooks.require(batch)
                    move(batch)
            self.nodes.refresh()

    def _move(self, batch: list[str]) -> None:
        at = functools.partial(self.nodes.at, among=batch)
        if nodes := at(""):  # the agent must be able to start before the previous plugin stops
            self._require_controller()
            self.commands.steps(nodes, "check-space")
        if nodes := at("", Stage.PREVIOUS):
            self.leave_previous(nodes)
            self.nodes.enter(at("", Stage.PREVIOUS), Stage.STOPPED)
        if nodes := at(Stage.STOPPED):
            self.prepare_for_agent(nodes)
            self.nodes.enter(nodes, Stage.STARTING)
        self.progress(f"Waiting for the agent on {abbreviate(batch)}")
        daemonsets.wait_until_ready(self.kube, [self.kube.get(AGENT)], batch, self.timeout)
        self.nodes.enter(at(Stage.STARTING), Stage.CHECKING)
        self.complete_move(batch)
        self._require_healthy_agents(batch)
        self._check(batch)
        self._record_moved({*self.record.moved, *batch})
        self.nodes.enter(batch, Stage.MOVED)

    def _return(self, batch: list[str]) -> None:
        at = functools.partial(self.nodes.at, among=batch)
        if nodes := at(*WITH_AGENT):
            self.leave_agent(nodes)
            self.nodes.enter(nodes, Stage.STOPPED)
        if nodes := at(Stage.STOPPED):
            self.progress(f"Waiting for the agent on {abbreviate(nodes)} to stop")
            daemonsets.wait_until_gone(self.kube, self.own_daemon_sets(), nodes, self.timeout)
            self.prepare_for_previous(nodes)
            self.nodes.enter(nodes, Stage.PREVIOUS)
        self.progress(f"Waiting for {self.record.plugin} on {abbreviate(batch)}")
        self.complete_return(batch)
        self._check(batch)
        self._record_moved(set(self.record.moved) - set(batch))
        self.nodes.enter(batch, None)

    def _record_moved(self, nodes: set[str]) -> None:
        self.record.moved = sorted(nodes)
        self.record.update(self.kube)

    def complete(self) -> None:
        """Leave an ordinary installation, once all Nodes have moved."""
        self.progress(f"Removing {self.record.plugin}")
        if self.record.phase is Phase.MOVING:
            self.retire_previous()
            self.nodes.refresh()
            self.move_all((), forward=True)  # a Node may have joined just before
            self.record.enter(self.kube, Phase.FINISHING)
        for daemon_set in self.own_daemon_sets():
            daemonsets.unrestrict(daemon_set)
            daemonsets.write_without_restart(self.kube, daemon_set, self.timeout)
        self.finish()
        self.nodes.enter(self.nodes.at(*Stage), None)
        self.record.enter(self.kube, Phase.COMPLETE)

    def reopen(self) -> None:
        """Return from a finished migration to one in which all Nodes have moved."""
        self.record.enter(self.kube, Phase.FINISHING)
        self.nodes.enter(self.nodes.at(""), Stage.MOVED)
        for daemon_set in self.own_daemon_sets():
            daemonsets.restrict(daemon_set, "In", WITH_AGENT)
            daemonsets.write_without_restart(self.kube, daemon_set, self.timeout)
        self.record.enter(self.kube, Phase.MOVING)

    # Checks.

    def describe_overlaps(self, plan: Plan) -> None:
        """Add the address ranges with which the agents would cut hosts off."""
        if found := addresses.Ranges(self.kube, self.planned_settings()).overlaps():
            plan.obstacles.append(
                f"Address ranges overlap: {abbreviate(found, 3)}. {addresses.OVERLAP_REMEDY}"
            )

    def describe_full_nodes(self, plan: Plan, nodes: Sequence[str]) -> None:
        """Steps run as Pods. Without a drain, the agent, Open vSwitch and the test Pods need room too."""
        needed = 1 if self.one_at_a_time else 4
        running = Counter(pod["spec"]["nodeName"] for pod in active_pods(self.kube))
        waiting = self.nodes.at("", among=nodes)
        if full := [
            name for name in waiting if not has_room(self.nodes.by_name[name], running[name], needed)
        ]:
            plan.obstacles.append(
                f"These Nodes need room for {needed} more Pod(s): {abbreviate(full)}. Move some Pods away, "
                "or raise kubelet's maxPods."
            )

    def require_health(self) -> None:
        report = reporting.wait(self.kube, self.timeout, self.progress, policies=False)
        if not reporting.is_healthy(report):
            raise CommandError(
                f"antrea-py is not healthy after {self.timeout:g} s", reporting.to_text(report)
            )

    def _require_controller(self) -> None:
        poll(
            lambda: not components.controllers(self.kube, installing=True).problems,
            min(self.timeout, _SETTLE_TIMEOUT),
        )
        if problems := components.controllers(self.kube, installing=True).problems:
            raise error_of(problems[0])

    def _require_reachable(self, nodes: list[str]) -> None:
        if down := [name for name in nodes if is_unreachable(self.nodes.by_name[name])]:
            raise CommandError(f"the Node {abbreviate(down)} is unreachable. Bring it back, or delete it")

    def _require_healthy_agents(self, nodes: list[str]) -> None:
        problems: list[components.Problem] = []

        def are_healthy() -> bool:
            problems[:] = components.agent_reports(self.kube, nodes)
            return not problems

        if not poll(are_healthy, min(self.timeout, _SETTLE_TIMEOUT), interval=1.0):
            raise error_of(problems[0])

    def _check(self, nodes: list[str]) -> None:
        """Check the Nodes' network, uncordon them, and wait for the Pods that were Ready."""
        if self.options.skip_connectivity_check:
            self.progress(f"Not checked: whether Pods on {abbreviate(nodes)} can connect, and are Ready.")
            self.nodes.uncordon(nodes)
            return
        self._require_sandboxes(nodes)
        if self.one_at_a_time:
            self._ping_pods(nodes[0])
        moved = [self.nodes.by_name[name] for name in nodes]
        if not (sampled := self._sample(moved)):
            self.progress(f"Not checked: new Pods on {abbreviate(nodes)}, because there is no room for them.")
        peers = [name for stage in (Stage.MOVED, "") for name in self._sample(self._peers(stage))[:1]]
        self.test_network(list(dict.fromkeys([*sampled, *peers])))
        self.nodes.uncordon(nodes)  # an evicted Pod's replacement may fit nowhere else
        readiness.require(self.kube, moved, self.timeout, self.progress)

    def _sample(self, nodes: list[Object]) -> list[str]:
        return list(map(name_of, connectivity.sample_with_room(self.kube, nodes)))

    def _peers(self, stage: str) -> list[Object]:
        return [node for name in self.nodes.at(stage) if not is_unreachable(node := self.nodes.by_name[name])]

    def _require_sandboxes(self, nodes: list[str]) -> None:
        """Wait until the stopped Pods have new sandboxes, which kubelet reports since Kubernetes 1.29."""

        def stopped() -> list[str]:
            return [
                objects.qualified(pod)
                for pod in drain.pods_on(self.kube, nodes)
                if pod["status"]["phase"] == "Running"
                and "deletionTimestamp" not in pod["metadata"]
                and condition(pod, "PodReadyToStartContainers").get("status") == "False"
            ]

        if not poll(lambda: not stopped(), self.timeout, interval=1.0):
            raise CommandError(f"these Pods have no network: {abbreviate(stopped())}. See their Events")

    def _ping_pods(self, node: str) -> None:
        def ready_pods() -> dict[str, str]:
            pods = filter(is_ready, drain.pod_network_pods(self.kube, node))
            return {
                each["ip"]: objects.qualified(pod) for pod in pods for each in pod["status"].get("podIPs", ())
            }

        if not (before := ready_pods()):
            return
        silent = self.commands.steps([node], "ping", *(f"--address={each}" for each in before))[node].split()
        after = ready_pods()  # a Pod may have stopped meanwhile
        if lost := [f"{after[each]} ({each})" for each in silent if after.get(each) == before[each]]:
            raise CommandError(f"{node} cannot reach its Pod {abbreviate(lost)}. Recreate it, or roll back")
        self.progress(f"{node} reaches its {len(set(before.values()))} ready Pod(s).")

    def test_network(self, nodes: list[str]) -> None:
        if self.options.skip_connectivity_check or not nodes:
            return
        enforcing = nodes if self.previous_enforces_policies else self.nodes.at(*WITH_AGENT, among=nodes)
        tested = [self.nodes.by_name[name] for name in nodes]
        # A plugin that is replaced at once may assign addresses outside the Nodes' Pod CIDRs.
        foreign = self.commands.settings().chained or not (
            self.one_at_a_time or self.nodes.at(*WITH_AGENT, among=nodes)
        )
        result = connectivity.connect(
            self.kube,
            self.commands.image(),
            tested,
            foreign,
            self.timeout,
            self.progress,
            enforcing,
            dns=True,
        )
        self.progress(f"Test Pods have started. {result}")
        if not enforcing:
            self.progress(
                f"Not checked: a denied connection, because {self.record.plugin} may ignore policies."
            )

    # For the hooks.

    def installed(self) -> Existing:
        """Return the workloads of antrea-py and the ConfigMap, as far as they exist."""
        found = {path: obj for path in WORKLOADS if (obj := self.kube.get(path)) and existing.is_managed(obj)}
        return found | ({CONFIG: config} if (config := self.kube.get(CONFIG)) else {})

    def own_daemon_sets(self) -> list[Object]:
        return [obj for path, obj in self.installed().items() if path in DAEMON_SETS]

    def describe_drain(self, plan: Plan, nodes: Sequence[str], is_selected: Callable[[Object], bool]) -> None:
        pods = list(filter(is_selected, drain.pods_on(self.kube, nodes)))
        plan.add_pods(pods, drain.is_evicted)
        budgets = self.kube.items(drain.BUDGETS)
        exhausted = [each for each in budgets if not each.get("status", {}).get("disruptionsAllowed")]
        if blocking := drain.exceeded_budgets(exhausted, pods):
            plan.notes.append(
                f"These PodDisruptionBudgets allow no disruption now, so antctl will wait for them: "
                f"{', '.join(blocking)}."
            )

    def drain(self, node: str, is_selected: Callable[[Object], bool], stage: Stage) -> None:
        """Cordon and drain a Node. ``stage`` marks it as halfway, unless it is already."""
        settled = self.nodes.at("", Stage.MOVED, among=[node])
        self.nodes.enter(settled, stage)
        self.nodes.cordon(node)
        try:
            drain.drain(self.kube, node, is_selected, self.timeout, self.progress)
        except CommandError:
            self.nodes.uncordon(settled)
            self.nodes.enter(settled, None if stage is Stage.PREVIOUS else Stage.MOVED)
            raise

    def stop_pods(self, nodes: list[str], *further: str) -> None:
        """Run the step stop-pods, with its flags and the steps that follow it."""
        self.progress(f"Stopping the Pods on {abbreviate(nodes)}, within their grace periods")
        self.commands.steps(nodes, "stop-pods", *further)

    def own_crds(self) -> list[Object]:
        found = (self.kube.get(path) for path in manifests.own_objects([manifests.CRDS]))
        return [each for each in found if each.get("kind") == "CustomResourceDefinition"]


def error_of(problem: components.Problem) -> CommandError:
    return CommandError(f"{problem.subject}: {problem.reason.rstrip('.')}. Next: {problem.remedy}")
