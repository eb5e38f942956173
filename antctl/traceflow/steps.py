"""Read the observations of a Traceflow."""

from __future__ import annotations

from typing import Any


def steps_of(result: dict[str, Any]) -> list[dict[str, Any]]:
    """Return a node's observations, each merged with its ``details``."""
    return [step | (step.get("details") or {}) for step in result.get("observations") or ()]
