"""Collect the health of all components, and format it for one screen."""

from __future__ import annotations

import math
import time
from collections.abc import Callable
from functools import partial

from antctl.controller import CONTROLLER_INFO
from antctl.errors import CommandError, Forbidden
from antctl.install import health, pathmtu
from antctl.install.health import Component, Problem
from antctl.install.kube import (
    AGENT,
    AGGREGATOR,
    BGP,
    CONTROLLER,
    NFT_OWNER,
    OVS,
    SURICATA,
    Kube,
    Progress,
    poll,
)
from antctl.output.terminal import wrapped
from antctl.transport import TransportError

SHOWN = 3  # problems per component
EXPLAIN_AFTER = 30.0  # seconds without progress

Report = dict[str, Component]


def collect(kube: Kube, policies: bool = True) -> Report:
    """Raises CommandError if the cluster is unreachable or antrea-py is not installed."""
    if not any(map(kube.get, (CONTROLLER, AGENT, CONTROLLER_INFO))):
        raise CommandError(
            f"antrea-py is not installed in the cluster at {kube.session.endpoint().url}: "
            "run antctl install --image IMAGE"
        )
    checks: dict[str, Callable[[Kube], Component | None]] = {
        "Controllers": health.controllers,
        "Agents": health.agents,
        "Open vSwitch": partial(health.workload, path=OVS),
        "nftables owners": partial(health.workload, path=NFT_OWNER, rolls=False),
        "Suricata": partial(health.workload, path=SURICATA, rolls=False),
        "BGP speakers": partial(health.workload, path=BGP, rolls=False),
        "Flow aggregator": partial(health.workload, path=AGGREGATOR),
        "APIServices": health.api_services,
    }
    if policies:  # and the other checks that must not fail an installation
        checks["Path MTU"] = pathmtu.between_nodes
        checks["Policies"] = health.policies
        checks["Feature gates"] = health.feature_gates
    report = {}
    for name, check in checks.items():
        try:
            if component := check(kube):
                report[name] = component
        except CommandError as error:
            remedy = (
                "Use an administrator's kubeconfig."
                if isinstance(error, Forbidden)
                else health.CONTROLLER_LOG
            )
            report[name] = Component("unknown", [Problem(name, str(error), remedy)])
    return report


def is_healthy(report: Report) -> bool:
    return not any(component.problems for component in report.values())


def wait(kube: Kube, timeout: float, progress: Progress, policies: bool = True) -> Report:
    """Return the first healthy report, or the last one after ``timeout`` seconds. Raises CommandError."""
    report: Report = {}
    last_line, explain_at = "", math.inf

    def check() -> bool:
        nonlocal report, last_line, explain_at
        try:
            report = collect(kube, policies)
        except TransportError:  # the API server may be restarting
            return False
        line = "; ".join(f"{name} ({each.summary})" for name, each in report.items() if each.problems)
        if line and line != last_line:
            progress(f"Waiting for {line}")
            explain_at = time.monotonic() + EXPLAIN_AFTER
        if line and time.monotonic() >= explain_at:
            progress(_describe(next(each.problems[0] for each in report.values() if each.problems)))
            explain_at = math.inf
        last_line = line
        return is_healthy(report)

    return report if timeout > 0 and poll(check, timeout) else collect(kube, policies)


def to_text(report: Report, command: str = "antctl status") -> str:
    lines = [f"{name:<17}{each.state:<9}{each.summary}" for name, each in report.items()]
    for component in report.values():
        if component.problems:
            lines.append("")
        lines += map(_describe, component.problems[:SHOWN])
        if (more := len(component.problems) - SHOWN) > 0:
            lines.append(f"... and {more} more: {command} -o yaml")
    return "\n".join(lines) + "\n"


def _describe(problem: Problem) -> str:
    reason = "".join(c if c.isprintable() else " " for c in problem.reason[:1000])
    return wrapped(f"{problem.subject}: {reason}") + f"\n  Next: {problem.remedy}"
