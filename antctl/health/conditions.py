"""Read the heartbeat and the health findings of an Info object or a Lease."""

from __future__ import annotations

from collections.abc import Container, Iterable
from datetime import UTC, datetime, timedelta
from typing import Any

import msgspec
from msgspec.structs import replace

from apis.antrea.health import (
    ANNOTATION,
    CONNECTIVITY,
    ENCRYPTION,
    HELD_PODS,
    PATH_MTU,
    Finding,
    Report,
    has_condition,
    of_conditions,
)

Document = dict[str, Any]

ENCRYPTED = "TrafficEncrypted"
HEARTBEAT = "heartbeat"  # the component of a daemon's silence
SILENT = timedelta(minutes=3)  # agents report once a minute
BETWEEN_NODES = (CONNECTIVITY, HELD_PODS, PATH_MTU)  # antctl status has a line for each


def heartbeat(conditions: list[Document]) -> str:
    return max((each.get("lastHeartbeatTime") or "" for each in conditions), default="")


def silence(conditions: list[Document]) -> str:
    """Describe a missing or old heartbeat, or return "" if it is recent."""
    if not (heard := heartbeat(conditions)):
        return "It has never reported: see whether its Pod runs."
    seconds = (datetime.now(UTC) - datetime.fromisoformat(heard)).total_seconds()
    if seconds > SILENT.total_seconds():
        return f"It has not reported for {seconds // 60:.0f} minutes: it does not run, or a clock is off."
    return ""


def ailment(conditions: list[Document]) -> str:
    """Describe a controller's or agent's unhealthy condition, or return "" if there is none."""
    messages = dict.fromkeys(each.cause for each in of_conditions(conditions) if each.component != ENCRYPTION)
    return silence(conditions) or " ".join(messages)


def conditions_of(info: Document) -> list[Document]:
    return info.get("agentConditions") or info.get("controllerConditions") or []


def _report(obj: Document) -> Report | None:
    text = (obj.get("metadata", {}).get("annotations") or {}).get(ANNOTATION, "")
    try:
        return msgspec.json.decode(text, type=Report)
    except (msgspec.DecodeError, RecursionError):
        return None


def _listed(report: Report) -> list[Finding]:
    omitted = Finding("health", "warning", f"It has {report.omitted} more problems than its report can hold.")
    return [*report.findings, *([omitted] if report.omitted else [])]


def reported(info: Document) -> list[Finding]:
    """Return the findings of a daemon's last report. An older release reports only conditions."""
    report = _report(info)
    if report is None or report.version != info.get("version"):
        return list(of_conditions(conditions_of(info)))
    return _listed(report)


def of_lease(lease: Document) -> list[Finding] | None:
    """Return the findings of a Lease's holder, or its silence. Return None if no holder has reported."""
    spec, report = lease.get("spec", {}), _report(lease)
    if (renewed := spec.get("renewTime")) and (silent := silence([{"lastHeartbeatTime": renewed}])):
        return [Finding(HEARTBEAT, "failure", silent)]
    return _listed(report) if report and report.holder == spec.get("holderIdentity") else None


def findings(info: Document, running: Container[str] | None = None) -> list[Finding]:
    """Return a daemon's current findings, or its silence.

    ``running`` are the Nodes that should carry traffic. That another Node is unreachable is no news.
    """
    if silent := silence(conditions_of(info)):
        held = (each for each in reported(info) if each.component == HELD_PODS)  # holds stay in Open vSwitch
        return [Finding(HEARTBEAT, "failure", silent), *held]
    return [
        each
        for each in reported(info)
        if running is None
        or each.component != CONNECTIVITY
        or not each.nodes
        or any(node in running for node in each.nodes)
    ]


def for_installation(found: Iterable[Finding]) -> list[Finding]:
    """Turn all but the essential failures into warnings.

    A full address pool or a router that is down must not stop an upgrade, which may be the remedy.
    """
    return [
        each if each.component == HEARTBEAT or has_condition(each) else replace(each, severity="warning")
        for each in found
    ]
