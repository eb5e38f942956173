"""The steps of ``antctl migrate``."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, nullcontext
from dataclasses import dataclass, replace

from antctl.api.lookup import AGENT_INFOS
from antctl.api.session import Session
from antctl.errors import CommandError
from antctl.install import installer, leftovers, preflight
from antctl.install.hosts import Hosts
from antctl.install.installer import Options
from antctl.kube.client import AGENT, Kube, Progress, abbreviate, name_of
from antctl.migrate import detection, lock, policies
from antctl.migrate.cutover import CutOver
from antctl.migrate.flannel import Flannel
from antctl.migrate.method import Method, Run
from antctl.migrate.nodecommands import NodeCommands
from antctl.migrate.nodes import Nodes
from antctl.migrate.plan import Plan
from antctl.migrate.upstream import Upstream
from antctl.status import reporting
from antctl.status.migration import NAME, RECORD, Phase, Record, require_no_traces
from apis import networkplugins
from apis.antrea.agentinfos import AgentCondition
from apis.antrea.migration import Stage
from runtime.interrupts import ending_in_order

_METHODS: dict[str, type[Method]] = {"upstream": Upstream, "flannel": Flannel, "cut-over": CutOver}
_DEVICE = re.compile(r"\w[\w.@-]{0,14}", re.ASCII)


@dataclass(frozen=True, slots=True)
class Request:
    options: Options
    nodes: Sequence[str] = ()  # empty: all
    rollback: bool = False
    confirmed: bool = False
    network_policies: str = ""  # stage, enforce, or empty to ask
    daemon_sets: Sequence[str] = ()
    devices: Sequence[str] = ()


@dataclass(frozen=True, slots=True)
class Terminal:
    show: Callable[[str], None]  # for the plan and the result
    progress: Progress
    ask: Callable[[str], str]  # returns the answer in lower case, or an empty string


def migrate(session: Session, request: Request, terminal: Terminal) -> None:
    """Print the plan and, unless this is a dry run, carry it out. Raises CommandError."""
    kube, dry_run = Kube(session), request.options.dry_run
    terminal.progress(f"Checking the cluster at {session.endpoint().url}")
    preflight.check_version(kube)
    if not dry_run:
        preflight.check_access(kube)
    with ending_in_order(), nullcontext(kube) if dry_run else lock.held(kube, terminal.progress) as kube:
        record = Record.read(kube)
        if record is None or record.phase is Phase.COMPLETE:
            require_no_traces(kube)
        if request.rollback:
            _roll_back(kube, record, request, terminal)
        elif record and record.phase is not Phase.COMPLETE:
            _move(kube, record, request, terminal, is_new=False)
        elif found := detection.detect(kube, request.daemon_sets):
            _move(kube, found, request, terminal, is_new=True)
        else:
            _remove_leftovers(kube, request.options, terminal)


def _move(kube: Kube, record: Record, request: Request, terminal: Terminal, is_new: bool) -> None:
    if record.phase is Phase.RESTORING:
        raise CommandError("a rollback has nearly finished: run antctl migrate --rollback first")
    is_installed = record.installed and bool(kube.get(AGENT))
    options = request.options if is_installed else _with_first_flags(request.options, record)
    if options.image or (is_new and not options.dry_run):
        installer.check_image(options.image)
    Hosts().override(options.cni_bin_dirs, options.cni_conf_dir)  # which validates them
    _check_policy_flag(request.network_policies, record, is_new)
    _add_devices(request.devices, record)
    method = _METHODS[record.method](Run(kube, record, options, terminal.progress))
    nodes = _pending(method, request) if record.phase is Phase.MOVING else []
    moved = f"{len(method.nodes.at(Stage.MOVED))} of {len(method.nodes.by_name)} Nodes have moved"
    plan = Plan(
        f"Found {record.plugin}." if is_new else f"Resuming the migration from {record.plugin}: {moved}.",
        checks_packets=not options.skip_connectivity_check,
    )
    if is_new:
        plan.steps.append(f"Save what a rollback needs in the ConfigMap {NAME}.")
    if is_installed and record.phase is Phase.MOVING and _has_new_flags(options, record):
        plan.steps.append(
            "Apply the changed flags, which can restart the controller and the moved Nodes' agents."
        )
    method.describe(plan, nodes)
    method.webhooks.describe(plan, nodes)
    if method.nodes.at("", among=nodes):
        method.describe_overlaps(plan)
        method.describe_full_nodes(plan, nodes)
    if options.dry_run and options.assignments and not plan.obstacles:  # a real run warns when it installs
        for warning in method.planned_settings().warnings():
            terminal.progress(f"Warning: {warning}")
    if not _present(plan, request, terminal, asks=_has_settled(method, nodes)):
        return
    # The answer to a cut-over's confirmation covers the policies too.
    if is_new and ((plan.closed_connections and method.one_at_a_time) or request.network_policies):
        record.stages_policies = _stages_policies(request, terminal)
    leftovers.delete(kube, terminal.progress)
    prepared = None
    if record.phase is Phase.FINISHING and not is_installed:
        method.reopen()
    if record.phase is Phase.MOVING and (not is_installed or _has_new_flags(options, record)):
        prepared = method.prepare()
        record.image, record.assignments = prepared.image, list(options.assignments)
        record.cni_bin_dirs, record.cni_conf_dir = list(options.cni_bin_dirs), options.cni_conf_dir
    if is_new:
        kube.delete(RECORD)  # of a migration whose installation has been removed by hand
        record.create(kube)
        terminal.progress(f"Saved {record.plugin}'s objects")
    with _resumable("antctl migrate, or go back with antctl migrate --rollback", terminal):
        if prepared:
            method.install(prepared)
        if record.phase is Phase.MOVING:
            method.move_all(request.nodes, forward=True)
            if left := method.nodes.at(""):
                terminal.show(f"Not moved yet: {abbreviate(left)}. To continue, run: antctl migrate\n")
                return
        method.complete()
    report = reporting.wait(kube, installer.POLICY_TIMEOUT, terminal.progress)
    terminal.show(f"\n{reporting.to_text(report)}\n{policies.reminder(kube)}")
    terminal.show("All Nodes run antrea-py. To go back, run: antctl migrate --rollback\n")


def _roll_back(kube: Kube, record: Record | None, request: Request, terminal: Terminal) -> None:
    if record is None:
        raise CommandError("there is no migration to roll back")
    method = _METHODS[record.method](Run(kube, record, request.options, terminal.progress))
    is_finished = record.phase in (Phase.FINISHING, Phase.COMPLETE)
    nodes = _pending(method, request)
    if is_finished:
        nodes = method.order(request.nodes or list(method.nodes.by_name))
    plan = Plan(
        f"Rolling back to {record.plugin}.", checks_packets=not request.options.skip_connectivity_check
    )
    if record.phase is not Phase.RESTORING:
        method.describe_rollback(plan, nodes)
        method.webhooks.describe(plan, nodes)
    if nodes and not kube.get(AGENT):
        command = "install" if record.phase is Phase.COMPLETE else f"migrate --nodes {nodes[0]}"
        plan.obstacles.append(f"The DaemonSet antrea-agent is missing. Restore it with antctl {command}.")
    if not is_finished and (unlabelled := method.nodes.at("", among=record.moved)):
        plan.obstacles.append(
            f"These Nodes have moved, but have lost their label, so antrea-py's state would stay on them. "
            f"Move them again first: antctl migrate --nodes {','.join(unlabelled)}"
        )
    if not _present(plan, request, terminal, asks=_has_settled(method, nodes)):
        return
    leftovers.delete(kube, terminal.progress)
    with _resumable("antctl migrate --rollback, or move the Nodes again with antctl migrate", terminal):
        if is_finished:
            method.reopen()
        if nodes:
            method.prepare_rollback()
            method.move_all(request.nodes, forward=False)
        if left := method.nodes.at(*Stage):
            terminal.show(
                f"Not returned yet: {abbreviate(left)}. To continue, run: antctl migrate --rollback\n"
            )
            return
        terminal.progress("Removing antrea-py")
        record.enter(kube, Phase.RESTORING)
        method.restore()
    terminal.show(f"All Nodes run {record.plugin}, and antrea-py is removed.\n")


def _remove_leftovers(kube: Kube, options: Options, terminal: Terminal) -> None:
    """Clean up after a migration by hand."""
    nodes = [
        name_of(info)
        for info in kube.items(AGENT_INFOS)
        if any(
            each["type"] == AgentCondition.UPSTREAM_REMOVED and each["status"] != "True"
            for each in info.get("agentConditions") or ()
        )
    ]
    if not nodes:
        terminal.show("The cluster runs antrea-py, and no agent reports leftovers of upstream Antrea.\n")
        return
    terminal.show(f"The cluster runs antrea-py. Upstream Antrea has left rules on {abbreviate(nodes)}.\n")
    if not options.dry_run:
        NodeCommands(kube, Nodes(kube), options.wait).steps(nodes, "remove-upstream")
        terminal.show("They are removed.\n")


def _with_first_flags(options: Options, record: Record) -> Options:
    return replace(
        options,
        image=options.image or record.image,
        assignments=[
            *(each for each in record.assignments if each not in options.assignments),
            *options.assignments,
        ],
        cni_bin_dirs=options.cni_bin_dirs or record.cni_bin_dirs,
        cni_conf_dir=options.cni_conf_dir or record.cni_conf_dir,
    )


def _has_new_flags(options: Options, record: Record) -> bool:
    """Whether the installation must change. Repeating the first run's command changes nothing."""
    pairs = (
        (options.image, record.image),
        (list(options.assignments), record.assignments),
        (list(options.cni_bin_dirs), record.cni_bin_dirs),
        (options.cni_conf_dir, record.cni_conf_dir),
    )
    return any(given and given != recorded for given, recorded in pairs)


def _pending(method: Method, request: Request) -> list[str]:
    if unknown := [name for name in request.nodes if name not in method.nodes.by_name]:
        raise CommandError(f"--nodes: the cluster has no Linux Node {abbreviate(unknown)}")
    if request.nodes and not method.one_at_a_time:
        raise CommandError(
            f"--nodes: Pods of {method.record.plugin} could not reach moved ones, so all Nodes move at once"
        )
    return method.pending(request.nodes, forward=not request.rollback)


def _has_settled(method: Method, nodes: list[str]) -> bool:
    """Whether the run disturbs further Nodes. The losses on a Node that is halfway have been confirmed."""
    return bool(method.nodes.at("", Stage.MOVED, among=nodes))


def _check_policy_flag(choice: str, record: Record, is_new: bool) -> None:
    is_ignored = networkplugins.named(record.plugin).enforces_network_policies is False
    if choice and not is_ignored and (choice, record.method) != ("enforce", "flannel"):
        raise CommandError("--network-policies is only for a plugin that ignores NetworkPolicies: omit it")
    if choice and not is_new and (choice == "stage") != record.stages_policies:
        raise CommandError(
            "--network-policies cannot change the first run's answer: annotate the policies instead "
            "(docs/tasks/staged-policies.md)"
        )


def _add_devices(devices: Sequence[str], record: Record) -> None:
    if devices and record.method != "cut-over":
        raise CommandError(f"--device: antctl knows the devices of {record.plugin}, so omit the flag")
    if invalid := [name for name in devices if not _DEVICE.fullmatch(name)]:
        raise CommandError(f"--device: {invalid[0][:100]!r} is not a device name. Write one name per flag")
    record.devices = list(dict.fromkeys(devices)) or record.devices


def _present(plan: Plan, request: Request, terminal: Terminal, asks: bool) -> bool:
    """Print the plan, and return whether to carry it out."""
    if not asks:
        plan.disruptions, plan.losses = plan.disruptions + plan.losses, []
    terminal.show(plan.to_text())
    if plan.obstacles:
        raise CommandError("the plan cannot be carried out, and nothing was changed: see its last section")
    if request.options.dry_run:
        terminal.progress(
            "Dry run: nothing was changed. The image and the Nodes' kernels and ports were not checked, nor "
            "whether their devices' networks overlap a Pod or Service range."
        )
        return False
    if plan.losses and not request.confirmed and terminal.ask("Continue? [y/N] ") not in ("y", "yes"):
        raise CommandError("nothing was changed: to confirm the plan, answer y or add --yes")
    return True


def _stages_policies(request: Request, terminal: Terminal) -> bool:
    question = "Stage the NetworkPolicies, so that they only log, or enforce them? [stage/enforce] "
    answer = request.network_policies or terminal.ask(question)
    if answer not in ("stage", "enforce"):
        raise CommandError(
            "nothing was changed: answer, or add --network-policies=stage or --network-policies=enforce"
        )
    return answer == "stage"


@contextmanager
def _resumable(command: str, terminal: Terminal) -> Iterator[None]:
    try:
        yield
    except CommandError as error:
        raise CommandError(
            f"{str(error).rstrip('.')}.\nStopped. Resume with {command}.", error.output
        ) from error
    except (KeyboardInterrupt, SystemExit):
        terminal.progress(f"Interrupted. Resume with {command}.")
        raise
