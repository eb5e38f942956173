"""Interpret the conditions of an AntreaAgentInfo or AntreaControllerInfo."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from typing import Any

Document = dict[str, Any]

ENCRYPTED = "TrafficEncrypted"
SILENT = timedelta(minutes=3)  # agents report once a minute
_DOWN = {
    "ControllerConnectionUp": "It has no connection to the controller, so changes of policies wait.",
    "OVSDBConnectionUp": "It has no connection to ovsdb-server.",
    "OpenflowConnectionUp": "It has no connection to ovs-vswitchd.",
}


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
    messages = dict.fromkeys(
        each.get("message") or _DOWN.get(each["type"], f"{each['type']} is {each['status']}.")
        for each in conditions
        if each["status"] != "True" and each["type"] != ENCRYPTED
    )
    return silence(conditions) or " ".join(messages)
