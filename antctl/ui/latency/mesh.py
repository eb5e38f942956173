"""Render NodeLatencyStats as a matrix with one row for each reporting Node."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from antctl.ui.widgets.display import Node, tag
from antctl.ui.widgets.parts import ago, seconds_since
from apis.stats.latency import is_unreachable, report_interval

Document = Mapping[str, Any]
STALE_AFTER = 3  # missed reports


def mesh(reports: Mapping[str, Document], columns: Sequence[str], ping_interval: int) -> Node:
    """``reports`` has an empty document for a Node that has not reported."""
    titles = [tag("th", tag("div", name), scope="col") for name in (*columns, "Reported")]
    head = tag("tr", tag("th.muted", "from ↓  to →"), titles)
    rows = [_row(name, report, columns, ping_interval) for name, report in reports.items()]
    return tag("div.scrolls", tag("table.matrix", tag("thead", head), tag("tbody", rows)))


def _row(source: str, report: Document, columns: Sequence[str], ping_interval: int) -> Node:
    reported = report.get("metadata", {}).get("creationTimestamp") or ""
    stale = bool(reported) and seconds_since(reported) > STALE_AFTER * report_interval(ping_interval)
    peers = {
        peer.get("nodeName"): peer.get("targetIPLatencyStats")
        for peer in report.get("peerNodeLatencyStats") or ()
    }
    cells = [tag("td", _cell(f"{source} to {name}", peers.get(name) or (), stale)) for name in columns]
    return tag("tr", tag("th", source, scope="row"), cells, tag("td.muted", ago(reported) or "never"))


def _cell(pair: str, targets: Sequence[Document], stale: bool) -> Node:
    """Show the worst of a peer's addresses, and all of them in the tooltip."""
    if not targets:
        return tag("span.cell.off", "·")
    if stale:
        return tag("span.cell.warn", "stale", title=f"{pair}: the agent has stopped reporting")
    worst = max(targets, key=lambda each: (is_unreachable(each), each.get("lastMeasuredRTTNanoseconds", 0)))
    details = ", ".join(f"{each.get('targetIP')} {_result(each)}" for each in targets)
    return tag(
        f"span.cell.{'bad' if is_unreachable(worst) else 'good'}", _result(worst), title=f"{pair}: {details}"
    )


def _result(target: Document) -> str:
    return (
        "unreachable"
        if is_unreachable(target)
        else f"{target.get('lastMeasuredRTTNanoseconds', 0) / 1e6:.2f} ms"
    )
