"""Read the heartbeat and the health findings of an Info object or a Lease."""

from __future__ import annotations

from collections.abc import Callable, Container, Iterable
from datetime import UTC, datetime, timedelta
from typing import Any

import msgspec
from msgspec.structs import replace

from apis.antrea.agentinfos import NOT_CONNECTED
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
_UNREADABLE = Finding(
    "health",
    "warning",
    f"Its annotation {ANNOTATION} cannot be read, so its problems may be missing here.",
    "Use the antctl of the daemon's release. If it already is, restart the daemon.",
)


def heartbeat(conditions: list[Document]) -> str:
    return max((each.get("lastHeartbeatTime") or "" for each in conditions), default="")


def age(timestamp: str) -> timedelta:
    return datetime.now(UTC) - datetime.fromisoformat(timestamp)


def silence(conditions: list[Document]) -> str:
    """Describe a missing or old heartbeat, or return "" if it is recent."""
    if not (heard := heartbeat(conditions)):
        return "It has never reported: see whether its Pod runs."
    seconds = age(heard).total_seconds()
    if seconds > SILENT.total_seconds():
        return f"It has not reported for {seconds // 60:.0f} minutes: it does not run, or a clock is off."
    return ""


def ailment(conditions: list[Document]) -> str:
    """Describe a controller's or agent's unhealthy condition, or return "" if there is none."""
    messages = dict.fromkeys(each.cause for each in of_conditions(conditions) if each.component != ENCRYPTION)
    return silence(conditions) or " ".join(messages)


def conditions_of(info: Document) -> list[Document]:
    return info.get("agentConditions") or info.get("controllerConditions") or []


def _annotated(obj: Document, is_current: Callable[[Report], bool]) -> list[Finding] | None:
    """Return the findings in the object's annotation, or None if it has none that is current."""
    if not (text := (obj.get("metadata", {}).get("annotations") or {}).get(ANNOTATION)):
        return None
    try:
        report = msgspec.json.decode(text, type=Report)
    except (msgspec.DecodeError, RecursionError):
        return [*of_conditions(conditions_of(obj)), _UNREADABLE]
    omitted = Finding("health", "warning", f"It has {report.omitted} more problems than its report can hold.")
    return [*report.findings, *([omitted] if report.omitted > 0 else [])] if is_current(report) else None


def reported(info: Document) -> list[Finding]:
    """Return the findings of a daemon's last report. An older release reports only conditions."""
    found = _annotated(info, lambda report: report.version == info.get("version"))
    return list(of_conditions(conditions_of(info))) if found is None else found


def of_lease(lease: Document) -> list[Finding] | None:
    """Return the findings of a Lease's holder, or its silence. Return None if no holder has reported."""
    spec = lease.get("spec", {})
    if (renewed := spec.get("renewTime")) and (silent := silence([{"lastHeartbeatTime": renewed}])):
        return [Finding(HEARTBEAT, "failure", silent)]
    return _annotated(lease, lambda report: report.holder == spec.get("holderIdentity"))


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

    A full address pool or a router that is down must not stop an upgrade, which may be the remedy. Neither
    must Pods of another plugin, which can be recreated only once the installation works.
    """
    return [
        each
        if each.component == HEARTBEAT or (has_condition(each) and not each.cause.startswith(NOT_CONNECTED))
        else replace(each, severity="warning")
        for each in found
    ]
