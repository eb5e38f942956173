"""Scale periodic work with the cluster, so that the controller's total load stays bounded."""

from __future__ import annotations

NODES_PER_STEP = 500


def period_factor(nodes: int) -> int:
    """Return the factor for the periods of heartbeats, reports and the Lease: 1 below 1,000 Nodes."""
    return max(1, nodes // NODES_PER_STEP)


def max_reconnect_delay(nodes: int) -> float:
    """Return the most seconds between attempts to reach a server that is down, which bounds recovery."""
    return 3.0 * period_factor(nodes)
