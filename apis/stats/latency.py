"""Conventions of NodeLatencyStats that the agent, the controller and antctl share."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

MONITOR_NAME = "default"  # the only name that a NodeLatencyMonitor can have


def report_interval(ping_interval: int) -> int:
    """Return the seconds between an agent's periodic reports."""
    return max(ping_interval, 10)


def is_unreachable(target: Mapping[str, Any]) -> bool:
    """Return whether an entry of ``targetIPLatencyStats`` was probed but has no round-trip time."""
    return bool(target.get("lastSendTime")) and not target.get("lastMeasuredRTTNanoseconds")
