"""Read the observations of a Traceflow."""

from __future__ import annotations

from typing import Any

from apis.antrea.drops import DropReason
from apis.antrea.traceflows import drop_reason


def steps_of(result: dict[str, Any]) -> list[dict[str, Any]]:
    """Return a node's observations, each merged with its ``details``."""
    return [step | (step.get("details") or {}) for step in result.get("observations") or ()]


def reason_of(step: dict[str, Any]) -> DropReason | None:
    """Return why the packet was dropped or rejected at this step, if it was."""
    return drop_reason(*(str(step.get(key, "")) for key in ("component", "componentInfo", "action")))
