"""Find the held Pods in the agents' reports, and the Nodes that cause their holds."""

from __future__ import annotations

from collections.abc import Iterable

import msgspec

from antctl.api.lookup import AGENT_INFOS
from antctl.health.components import Component, Problem
from antctl.kube.client import Kube, Object, annotation, name_of
from apis.antrea.heldpods import ANNOTATION, MAX_PODS, Cause, Report

_PAGE = "docs/operations/new-pods.md"


def check(kube: Kube) -> Component | None:
    """Return None if no agent reports a held Pod. Raises CommandError."""
    nodes = set(map(name_of, kube.linux_nodes()))
    return judge(info for info in kube.items(AGENT_INFOS) if name_of(info) in nodes)


def judge(infos: Iterable[Object]) -> Component | None:
    """Return one problem for each Node that causes holds, or None if these AntreaAgentInfos report none."""
    reports = {name_of(info): report for info in infos if (report := _report(info)) and report.causes}
    if not reports:
        return None
    by_late_node: dict[str, list[Cause]] = {}
    problems = []
    for node, report in sorted(reports.items()):
        for cause in report.causes:
            if cause.node:
                by_late_node.setdefault(cause.node, []).append(cause)
            else:
                problems.append(_unannounced(node, cause))
    problems += [_late(node, causes) for node, causes in sorted(by_late_node.items())]
    count = sum(report.count for report in reports.values())
    summary = f"{count} held" + (
        "; not all late Nodes are listed" if any(each.omitted_nodes for each in reports.values()) else ""
    )
    return Component(summary, problems)


def _late(node: str, causes: list[Cause]) -> Problem:
    return Problem(
        f"Node {_printable(node)}",
        "its agent has not confirmed the addresses of these Pods, so some of their connections with it "
        f"are held: {_pods(causes)}",
        f"Start or repair that Node's agent, or delete the Node if it is gone for good ({_PAGE}).",
    )


def _unannounced(node: str, cause: Cause) -> Problem:
    return Problem(
        f"Node {node}",
        "its agent could not announce the addresses of these Pods, so some of their connections "
        f"are held: {_pods([cause])}",
        f"Let the ServiceAccount antrea-agent patch pods/status, and check that agent's log ({_PAGE}).",
    )


def _pods(causes: list[Cause]) -> str:
    named = sorted(pod for cause in causes for pod in cause.pods)[:MAX_PODS]
    more = sum(cause.count for cause in causes) - len(named)
    return _printable(", ".join(named)) + (f" and {more} more" if more > 0 else "")


def _printable(text: str) -> str:
    return "".join(filter(str.isprintable, text))


def _report(info: Object) -> Report | None:
    """A silent agent's report still counts, because its holds stay in Open vSwitch."""
    try:
        report = msgspec.json.decode(annotation(info, ANNOTATION), type=Report)
    except (msgspec.DecodeError, RecursionError):
        return None
    return report if report.agent_version == info.get("version") else None
