"""Collect the health of all components, and format it for one screen."""

from __future__ import annotations

import math
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import replace
from functools import partial

from antctl.api.controller import CONTROLLER_INFO
from antctl.api.transport import TransportError
from antctl.errors import CommandError, Forbidden
from antctl.health import addons, components, connectivity, pathmtu
from antctl.health import policies as policy_health
from antctl.health.components import Component, Problem
from antctl.health.joining import joining_nodes
from antctl.kube.client import (
    AGENT,
    BGP,
    CONTROLLER,
    NFT_OWNER,
    OVS,
    SURICATA,
    Kube,
    Progress,
    name_of,
    poll,
)
from antctl.output.terminal import wrapped
from antctl.status import migration
from apis.antrea.migration import Stage

SHOWN = 3  # problems per component
EXPLAIN_AFTER = 30.0  # seconds without progress

_HALFWAY: dict[str, str] = {
    Stage.PREVIOUS: "it runs the previous plugin, but may be cordoned or refuse new Pods",
    Stage.STOPPED: "it has no Pod network, because it is between two plugins",
    Stage.STARTING: "its agent is starting",
    Stage.CHECKING: "its agent has not passed the checks, and it may be cordoned or refuse new Pods",
}

_COST_OF_RESTART = {
    SURICATA: "This resets the connections that layer 7 rules inspect.",
    BGP: "If the routers use BFD, drain each Node first.",
}

Report = dict[str, Component]


def snapshot(kube: Kube) -> Report:
    """Return a report in which joining Nodes need not be ready. Raises CommandError."""
    report = collect(kube, joining=(joining := _joining(kube)))
    if not is_healthy(report) and not (now := _joining(kube)) <= joining:  # a Node joined during the checks
        return collect(kube, joining=now)
    return report


def _joining(kube: Kube) -> frozenset[str]:
    with suppress(Forbidden):  # the line of the agents reports it
        return frozenset(joining_nodes(kube))
    return frozenset()


def collect(kube: Kube, policies: bool = True, joining: frozenset[str] = frozenset()) -> Report:
    """Raises CommandError if the cluster is unreachable or antrea-py is not installed."""
    record, trace = None, ""
    with suppress(Forbidden):  # to the roles of earlier releases
        record = migration.in_progress(kube)
        trace = migration.find_trace(kube) if policies and not record else ""
    stages = {name_of(node): migration.stage_of(node) for node in kube.linux_nodes()} if record else {}
    is_finishing = record is not None and record.phase is migration.Phase.FINISHING
    unmoved = {node for node, stage in stages.items() if stage != Stage.MOVED and not is_finishing}
    daemon_set = partial(components.workload, may_be_empty=bool(unmoved), joining=joining)
    if not record and not any(map(kube.get, (CONTROLLER, AGENT, CONTROLLER_INFO))):
        raise CommandError(
            f"antrea-py is not installed in the cluster at {kube.session.endpoint().url}: "
            "run antctl install --image IMAGE"
        )
    checks: dict[str, addons.Check] = {
        "Controllers": partial(components.controllers, installing=not policies),
        "Agents": partial(components.agents, unmoved=unmoved, installing=not policies, joining=joining),
        "Open vSwitch": partial(daemon_set, path=OVS),
        "nftables owners": partial(daemon_set, path=NFT_OWNER, rolls=False),
        "Suricata": partial(_left_running, path=SURICATA, joining=joining, may_be_empty=bool(unmoved)),
        "BGP speakers": partial(_left_running, path=BGP, joining=joining, may_be_empty=bool(unmoved)),
        **addons.checks(installing=not policies),
        "APIServices": components.api_services,
    }
    if policies:  # and the other checks that must not fail an installation
        checks["Connectivity"] = partial(connectivity.check, unmoved=unmoved)
        checks["Path MTU"] = pathmtu.between_nodes
        checks["Policies"] = partial(policy_health.policies, unmoved=unmoved | joining)
        checks["New Pods"] = components.held_pods
        checks["Feature gates"] = components.feature_gates
    report = {"Migration": _migration(kube, record, stages)} if record and policies else {}
    if trace:
        report["Migration"] = Component(migration.LOST, [Problem("Migration", trace, migration.RESTORE)])
    return report | run_checks(kube, checks)


def _left_running(kube: Kube, path: str, joining: frozenset[str], may_be_empty: bool) -> Component | None:
    """Check a DaemonSet that does not roll by itself, and warn if an upgrade has left older Pods.

    Agents compare only the program's version, which a distribution's security fix does not change.
    """
    component = components.workload(kube, path, rolls=False, may_be_empty=may_be_empty, joining=joining)
    if component is None or not (found := kube.get(path)):
        return component
    name, status = name_of(found), found.get("status", {})
    if (outdated := status.get("currentNumberScheduled", 0) - status.get("updatedNumberScheduled", 0)) > 0:
        reason = f"{outdated} of its Pods still run with an earlier image or settings"
        remedy = f"Delete the {name} Pods, one Node at a time. {_COST_OF_RESTART[path]}"
        component.warnings.append(Problem(name, reason, remedy))
    return component


def run_checks(kube: Kube, checks: Mapping[str, addons.Check]) -> Report:
    """Return the results by name. A check that raises CommandError has that problem."""
    report = {}
    for name, check in checks.items():
        try:
            if component := check(kube):
                report[name] = component
        except CommandError as error:
            remedy = (
                "Use an administrator's kubeconfig."
                if isinstance(error, Forbidden)
                else components.CONTROLLER_LOG
            )
            report[name] = Component("unknown", [Problem(name, str(error), remedy)])
    return report


def _migration(kube: Kube, record: migration.Record, stages: dict[str, str]) -> Component:
    """A migration may rest between Nodes, but not on one, or in its first or last steps."""
    resume = "Unless antctl migrate is running, resume with it, or go back with antctl migrate --rollback."
    moved = sum(stage == Stage.MOVED for stage in stages.values())
    summary = f"in progress, from {record.plugin}: {moved}/{len(stages)} Nodes moved"
    problems = [
        Problem(node, _HALFWAY.get(stage, f"its label has the unknown stage {stage!r}"), resume)
        for node, stage in stages.items()
        if stage not in ("", Stage.MOVED)
    ]
    with suppress(Forbidden):
        problems += [
            Problem(f"ExternalIPPool {pool}", "it selects no Node, so its Egresses are not in effect", resume)
            for pool in migration.emptied_pools(kube)
        ]
    if record.phase is migration.Phase.RESTORING:
        summary = f"rolling back to {record.plugin}"
        problems.append(Problem("antrea-py", "it is being removed", "antctl migrate --rollback"))
    elif record.phase is migration.Phase.FINISHING:
        summary = f"in progress, from {record.plugin}: all Nodes moved"
        problems.append(Problem(record.plugin, "it is being removed", resume))
    elif not record.installed:
        problems.append(Problem("antrea-controller", "it is being installed", resume))
    return Component(summary, problems)


def is_healthy(report: Report) -> bool:
    return not any(component.problems for component in report.values())


def wait(
    kube: Kube,
    timeout: float,
    progress: Progress,
    policies: bool = True,
    is_done: Callable[[Report], bool] = is_healthy,
) -> Report:
    """Return the first report that ``is_done``, or the last one at the ``timeout``. Raises CommandError."""
    report: Report = {}
    last_line, explain_at = "", math.inf

    def check() -> bool:
        nonlocal report, last_line, explain_at
        try:
            report = collect(kube, policies)
        except TransportError:  # the API server may be restarting
            return False
        line = "; ".join(
            f"{name} ({_printable(each.summary)})" for name, each in report.items() if each.problems
        )
        if line and line != last_line:
            progress(f"Waiting for {line}")
            explain_at = time.monotonic() + EXPLAIN_AFTER
        if line and time.monotonic() >= explain_at:
            progress(_describe(next(each.problems[0] for each in report.values() if each.problems)))
            explain_at = math.inf
        last_line = line
        return is_done(report)

    return report if timeout > 0 and poll(check, timeout) else collect(kube, policies)


def to_text(report: Report, command: str = "antctl status") -> str:
    lines = [f"{name:<17}{each.state:<9}{_printable(each.summary)}" for name, each in report.items()]
    for component in report.values():
        warnings = [replace(each, subject=f"Warning: {each.subject}") for each in component.warnings]
        if listed := component.problems + warnings:
            lines.append("")
        lines += map(_describe, listed[:SHOWN])
        if (more := len(listed) - SHOWN) > 0:
            lines.append(f"... and {more} more: {command} -o yaml")
    return "\n".join(lines) + "\n"


def _printable(text: str) -> str:
    return "".join(c if c.isprintable() else " " for c in text[:1000])


def _describe(problem: Problem) -> str:
    subject, reason, remedy = (_printable(text) for text in (problem.subject, problem.reason, problem.remedy))
    return wrapped(f"{subject}: {reason}") + f"\n  Next: {remedy}"
