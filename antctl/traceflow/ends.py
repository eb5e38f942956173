"""Format a Traceflow's source or destination."""

from __future__ import annotations

from collections.abc import Mapping


def end_text(end: Mapping[str, str]) -> str:
    """Format a source or destination as an IP or namespace/name. Return "" if it is unset."""
    name = end.get("pod") or end.get("service")
    return end.get("ip") or (f"{end.get('namespace', '')}/{name}" if name else "")
