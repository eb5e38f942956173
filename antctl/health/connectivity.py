"""Show the results of the agents' probes, and which Nodes they do not cover."""

from __future__ import annotations

from collections.abc import Container, Mapping
from dataclasses import replace

from antctl.api.lookup import AGENT_INFOS
from antctl.health import components
from antctl.health.components import Component, Problem
from antctl.health.conditions import conditions_of, silence
from antctl.kube.client import Kube, abbreviate, name_of
from apis.antrea.connectivity import Report, State, current_report, differing_keys
from apis.antrea.health import CONNECTIVITY

RESTART_AGENTS = "kubectl -n kube-system delete pods -l component=antrea-agent"


def check(kube: Kube, unmoved: Container[str] = ()) -> Component:
    """``unmoved`` are the Nodes that a migration has not finished moving. Raises CommandError."""
    component = components.between_nodes(kube, CONNECTIVITY, unmoved)
    nodes = dict.fromkeys(map(name_of, kube.linux_nodes()))
    if len(nodes) < 2:
        return replace(component, summary="no paths between Nodes")
    reports = {
        name_of(info): report
        for info in kube.items(AGENT_INFOS)
        if name_of(info) in nodes and not silence(conditions_of(info)) and (report := current_report(info))
    }
    if split := _split({node: report for node, report in reports.items() if node not in unmoved}):
        return split  # the agents' own findings would blame a firewall
    if reports and not any(report.ip_versions for report in reports.values()):
        return replace(component, summary="not probed in networkPolicyOnly mode", complete=False)
    paths = [path for report in reports.values() for path in report.paths if path.node in nodes]
    probed = {path.node for path in paths if path.state is not State.UNKNOWN}
    passing = sum(path.state is State.REACHABLE for path in paths)
    summary = f"{len(probed)}/{len(nodes)} Nodes probed"
    if paths:
        summary += f"; packets pass on {passing}/{len(paths)} sampled paths"
    if missing := [node for node in nodes if node not in probed]:
        summary += f"; no result for {abbreviate(missing, 2)}"
    elif unknown := {
        f"{node} to {path.egress_ip or path.node}"
        for node, report in reports.items()
        for path in report.paths
        if path.node in nodes and path.state is State.UNKNOWN
    }:
        summary += f"; no result from {abbreviate(sorted(unknown), 2)}"
    return replace(component, summary=summary, complete=not missing and passing == len(paths))


def _split(reports: Mapping[str, Report]) -> Component | None:
    """Name the settings in which Nodes differ, if there are any."""
    keys, problems = differing_keys(report.modes for report in reports.values()), []
    for key in keys:
        nodes: dict[str, list[str]] = {}
        for node, report in sorted(reports.items()):
            if key in report.modes:
                nodes.setdefault(report.modes[key], []).append(node)
        values = "; ".join(f"{value} on {abbreviate(names, 3)}" for value, names in nodes.items())
        reason = f"it is {values}. Pods on Nodes with different values cannot reach each other."
        remedy = f"If the restarted agents are ready, restart all at once: {RESTART_AGENTS}"
        problems.append(Problem(key, reason, remedy))
    return Component(f"Nodes differ in {' and '.join(keys)}", problems) if keys else None
