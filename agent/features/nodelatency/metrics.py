"""Export the latency and loss to each peer address. A deleted Node's series disappear with it."""

from __future__ import annotations

from collections.abc import Iterable

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric
from prometheus_client.registry import Collector

from agent.features.nodelatency.prober import Prober

LABELS = ("peer_node", "ip_family")


class LatencyCollector(Collector):
    def __init__(self, prober: Prober) -> None:
        self._prober = prober

    def collect(self) -> Iterable[Metric]:
        up = GaugeMetricFamily(
            "antrea_agent_node_latency_peer_up", "Whether the peer replies to probes.", labels=LABELS
        )
        rtt = GaugeMetricFamily(
            "antrea_agent_node_latency_rtt_seconds",
            "The last round-trip time to a reachable peer.",
            labels=LABELS,
        )
        probes = CounterMetricFamily(
            "antrea_agent_node_latency_probes_total", "Probes that were answered or lost.", labels=LABELS
        )
        lost = CounterMetricFamily(
            "antrea_agent_node_latency_probes_lost_total", "Probes without a reply in time.", labels=LABELS
        )
        for target in self._prober.targets.values():
            labels = (target.node, f"v{target.version}")
            probes.add_metric(labels, target.probes)
            lost.add_metric(labels, target.lost)
            if target.reachable is not None:
                up.add_metric(labels, int(target.reachable))
            if target.reachable:
                rtt.add_metric(labels, target.rtt / 1e9)
        return up, rtt, probes, lost
