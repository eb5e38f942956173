"""Judge the agents' measurements of the MTU between Nodes and between clusters."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

import msgspec

from antctl.api.lookup import AGENT_INFOS
from antctl.health.components import Component, Problem
from antctl.health.conditions import silence
from antctl.kube.client import Kube, Object, abbreviate, annotation, name_of
from apis.antrea.pathmtu import ANNOTATION, Report

IPV6_MINIMUM = 1280


class Path(NamedTuple):
    name: str
    pod_mtu: int
    mtu: int | None  # None if it is not measured


def judge(paths: Sequence[Path], noun: str, where: str, unreported: Sequence[str] = ()) -> Component:
    """Report the narrow paths, each with the one defaultMTU that suits them all, to be set in ``where``."""
    measured = sorted((path.mtu, path) for path in paths if path.mtu)
    lowest = min((size for path in paths for size in (path.mtu, path.pod_mtu) if size), default=0)
    problems = [
        Problem(
            f"Path from {path.name}",
            f"the Pod MTU is {path.pod_mtu}, but packets of more than {mtu} bytes are lost",
            _remedy(lowest, where),
        )
        for mtu, path in measured
        if mtu < path.pod_mtu
    ]
    parts = []
    if measured:
        parts.append(f"full-size packets pass on {len(measured) - len(problems)}/{len(paths)} {noun}")
    if unknown := [*(path.name for path in paths if not path.mtu), *unreported]:
        parts.append(f"not measured from {abbreviate(unknown, 2)}")
    summary = "".join(filter(str.isprintable, "; ".join(parts)))
    return Component(summary or f"no {noun}", problems, complete=not unknown)


def _remedy(mtu: int, where: str) -> str:
    remedy = f"Set defaultMTU to {mtu} in {where}, and restart the agents."
    if mtu < IPV6_MINIMUM:
        return f"Raise the network's MTU, because IPv6 needs {IPV6_MINIMUM}. With only IPv4: {remedy}"
    return remedy


def between_nodes(kube: Kube) -> Component:
    """Raises CommandError."""
    infos = {name_of(info): info for info in kube.items(AGENT_INFOS)}
    nodes = [name_of(node) for node in kube.linux_nodes()]
    reports = {node: report for node in nodes if node in infos and (report := _current_report(infos[node]))}
    if reports and not any(report.pod_mtu for report in reports.values()):
        return Component("not measured in networkPolicyOnly mode", [], complete=False)
    paths = [
        Path(f"{node} to {path.node} (IPv{path.ip_version})", report.pod_mtu or 0, path.mtu)
        for node, report in reports.items()
        for path in report.paths
    ]
    unreported = [node for node in nodes if len(nodes) > 1 and not (node in reports and reports[node].paths)]
    component = judge(paths, "sampled paths between Nodes", "antrea-agent.conf", unreported)
    component.problems.extend(
        Problem(
            f"Pods on {node}",
            f"the Pod MTU is {report.pod_mtu}, but these Pods have a larger one: "
            + ", ".join(report.oversized_pods),
            "Recreate the Pods. If the CNI configuration sets mtu, remove that key first.",
        )
        for node, report in reports.items()
        if report.oversized_pods
    )
    return component


def _current_report(info: Object) -> Report | None:
    try:
        report = msgspec.json.decode(annotation(info, ANNOTATION), type=Report)
    except (msgspec.DecodeError, RecursionError):
        return None
    outdated = report.agent_version != info.get("version") or silence(info.get("agentConditions") or [])
    return None if outdated else report
