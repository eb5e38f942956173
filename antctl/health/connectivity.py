"""Show the results of the agents' probes, and which Nodes they do not cover."""

from __future__ import annotations

from collections.abc import Container
from dataclasses import replace

from antctl.api.lookup import AGENT_INFOS
from antctl.health import components
from antctl.health.components import Component
from antctl.health.conditions import conditions_of, silence
from antctl.kube.client import Kube, abbreviate, name_of
from apis.antrea.connectivity import State, current_report
from apis.antrea.health import CONNECTIVITY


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
        f"{node} to {path.node}"
        for node, report in reports.items()
        for path in report.paths
        if path.node in nodes and path.state is State.UNKNOWN
    }:
        summary += f"; no result from {abbreviate(sorted(unknown), 2)}"
    return replace(component, summary=summary, complete=not missing and passing == len(paths))
