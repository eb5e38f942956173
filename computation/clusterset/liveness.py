"""Find dead gateways and unreachable clusters in the reports of a cluster's gateways."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import datetime

from apis.multicluster.details import GatewayReport

STALE_SECONDS = 75  # agents report every 30 s


def dead_gateways(reports: Mapping[str, GatewayReport]) -> set[str]:
    """Return the gateways whose reports are outdated.

    Two running gateways that lose each other both report it. So a gateway is dead if another has lost it, and
    it has either not noticed that or stopped reporting.
    """
    return {
        name
        for name, report in reports.items()
        for witness, evidence in reports.items()
        if witness != name
        and name not in evidence.live_gateways
        and _lag(report, evidence) > (-STALE_SECONDS if witness in report.live_gateways else STALE_SECONDS)
    }


def _lag(report: GatewayReport, other: GatewayReport) -> float:
    try:
        return (datetime.fromisoformat(other.time) - datetime.fromisoformat(report.time)).total_seconds()
    except (ValueError, TypeError):
        return 0


def reachability(reports: Mapping[str, GatewayReport]) -> dict[str, bool]:
    """Return whether any live gateway reaches each cluster. Clusters that none has probed are absent."""
    reached: dict[str, bool] = {}
    for name in reports.keys() - dead_gateways(reports):
        for peer in reports[name].peers:
            reached[peer.cluster_id] = reached.get(peer.cluster_id, False) or peer.reachable
    return reached
