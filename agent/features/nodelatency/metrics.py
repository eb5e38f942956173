"""Export the latency and loss to each peer address. A deleted Node's series disappear with it."""

from __future__ import annotations

from collections.abc import Iterable

from prometheus_client.core import Metric
from prometheus_client.registry import Collector

from agent.features.nodelatency.prober import Prober
from runtime import metrics

LABELS = ("peer_node", "ip_family")

_UP = metrics.define(
    "gauge",
    "antrea_agent_node_latency_peer_up",
    "1 if the peer Node replies to NodeLatencyMonitor's probes, otherwise 0.",
    *LABELS,
)
_RTT = metrics.define(
    "gauge",
    "antrea_agent_node_latency_rtt_seconds",
    "The last round-trip time to the peer Node. Absent while the peer is unreachable.",
    *LABELS,
)
_PROBES = metrics.define(
    "counter", "antrea_agent_node_latency_probes_total", "Latency probes that were answered or lost.", *LABELS
)
_LOST = metrics.define(
    "counter",
    "antrea_agent_node_latency_probes_lost_total",
    "Latency probes without a reply in time. Divide its rate by that of all probes for the loss ratio.",
    *LABELS,
)


class LatencyCollector(Collector):
    def __init__(self, prober: Prober) -> None:
        self._prober = prober

    def collect(self) -> Iterable[Metric]:
        targets = [((each.node, f"v{each.version}"), each) for each in self._prober.targets.values()]
        return (
            _UP.samples(
                (labels, int(each.reachable)) for labels, each in targets if each.reachable is not None
            ),
            _RTT.samples((labels, each.rtt / 1e9) for labels, each in targets if each.reachable),
            _PROBES.samples((labels, each.probes) for labels, each in targets),
            _LOST.samples((labels, each.lost) for labels, each in targets),
        )
