"""Flow exporter metrics, with Antrea v2.7's names where they exist. Losses are also logged."""

from __future__ import annotations

import collections
import enum
import time

from runtime import log
from runtime.metrics import Counter, Gauge, counter, gauge, histogram

logger = log.get(__name__)

COMPLAIN = 60.0  # minimum seconds between log messages about one kind of loss


def _gauge(name: str, text: str, *labels: str) -> Gauge:
    return gauge(f"antrea_agent_{name}", text, *labels)


def _counter(name: str, text: str, label: str) -> Counter:
    return counter(f"antrea_agent_{name}", text, label)


OURS = _gauge(
    "conntrack_antrea_connection_count",
    "Conntrack entries in Antrea's zones, as polled by the flow exporter.",
)
DENIED = _gauge(
    "denied_connection_count",
    "Connections that policies denied in the last minute. Counted only while flows are exported.",
)
RECONNECTIONS = _gauge("flow_collector_reconnection_count", "Reconnections to flow collectors. Cumulative.")
CONNECTED = _gauge(
    "flow_collector_connected",
    "1 while the flow collector is connected, otherwise 0. The agent's log gives the reason.",
    "destination",
)
SENT = _counter("flow_records_sent", "Flow records sent to the collector.", "destination")
DROPPED = _counter(
    "flow_export_dropped",
    "Flow records, packets and HTTP requests that were not exported. The reason is `backlog`, `send`, "
    "`deleted`, `denied`, `refused`, `http` or `mirror`.",
    "reason",
)
POLL = histogram(
    "antrea_agent_conntrack_poll_cycle_duration_seconds",
    "Duration of the flow exporter's polls of conntrack.",
    buckets=(0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10),
)


class Loss(enum.Enum):
    BACKLOG = "records: too many wait for a collector that is slow or away"
    SEND = "records: the connection to a collector failed while they were sent"
    DELETED = "records: their destination was deleted while its collector was away"
    DENIED = "denied packets: there are too many different ones"
    REFUSED = "bursts of refused connections: too many came between two polls"
    HTTP = "HTTP requests: too many wait, they are too long, or their connection is not exported"
    MIRROR = "copies of packets: Suricata does not keep up; annotate fewer Pods"


class Losses:
    def __init__(self) -> None:
        self._untold: collections.Counter[Loss] = collections.Counter()
        self._logged_at: dict[Loss, float] = {}
        self._counters = {loss: DROPPED.labels(loss.name.lower()) for loss in Loss}

    def count(self, loss: Loss, number: int = 1) -> None:
        if number:
            self._counters[loss].inc(number)
            self._untold[loss] += number

    def log_pending(self) -> None:
        now = time.monotonic()
        for loss in list(self._untold):
            if now - self._logged_at.get(loss, -COMPLAIN) >= COMPLAIN:
                self._logged_at[loss] = now
                logger.warning("Flow export has dropped %d %s", self._untold.pop(loss), loss.value)
