"""The agent's own metrics, under upstream's names (Antrea v2.7). Read when ``/metrics`` is asked for."""

from __future__ import annotations

from collections.abc import Iterable

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric
from prometheus_client.registry import Collector

from agent.core.interfaces import InterfaceStore
from agent.core.packets.handling import PacketHandling
from agent.core.policies.controller import PolicyController
from agent.datapath.openflow.packetins import Category
from agent.datapath.pipeline.packet_in_flows import (
    DENIED_METER,
    DNS_COPY_METER,
    DNS_METER,
    POLICY_METER,
    STAGED_METER,
    TRACEFLOW_METER,
)
from agent.datapath.pipeline.programmer import FlowProgrammer
from agent.net.model import Direction
from runtime import metrics

METER_NAMES = {
    POLICY_METER: "PacketInMeterNetworkPolicy",
    TRACEFLOW_METER: "PacketInMeterTraceflow",
    STAGED_METER: "PacketInMeterStagedPolicy",
    DENIED_METER: "PacketInMeterFlowExporter",
    DNS_METER: "PacketInMeterDNSInterception",
    DNS_COPY_METER: "PacketInMeterDomainNames",
}


class AgentCollector(Collector):
    """A Prometheus collector that reads the components' own counters at scrape time."""

    def __init__(
        self,
        interfaces: InterfaceStore,
        policies: PolicyController,
        programmer: FlowProgrammer,
        packets: PacketHandling,
    ) -> None:
        self._interfaces = interfaces
        self._policies = policies
        self._programmer = programmer
        self._packets = packets

    def collect(self) -> Iterable[Metric]:
        policies = self._policies
        yield _gauge("antrea_agent_controller_connected", "1 while policies are watched.", policies.connected)
        yield _gauge("antrea_agent_local_pod_count", "Pods on this node.", len(self._interfaces))
        yield _gauge(
            "antrea_agent_networkpolicy_count", "Policies on this node.", len(policies.cache.policies)
        )
        for direction, name in ((Direction.INGRESS, "ingress"), (Direction.EGRESS, "egress")):
            yield _gauge(
                f"antrea_agent_{name}_networkpolicy_rule_count",
                f"Rules of direction {name} on this node.",
                policies.rule_count(direction),
            )
        counts = self._programmer.table_counts()
        numbers = {name: number for number, name in self._programmer.layout.names.items()}
        yield _gauge("antrea_agent_ovs_total_flow_count", "Flows in all tables.", sum(counts.values()))
        family = GaugeMetricFamily(
            "antrea_agent_ovs_flow_count", "Flows by table.", labels=("table_id", "table_name")
        )
        for table, count in counts.items():
            family.add_metric((str(numbers.get(table, "")), table), count)
        yield family
        yield _counter("antrea_agent_policy_rounds", "Rounds of policy reconciliation.", policies.rounds)
        yield _counter(
            "antrea_agent_policy_reports", "Statuses of policies reported.", policies.reporter.reported
        )
        yield _counter(
            "antrea_agent_unconfirmed_pods",
            "Pods attached with the policies on the disk, because no controller was connected.",
            policies.readiness.unconfirmed,
        )

        yield from self._packet_figures()

    def _packet_figures(self) -> Iterable[Metric]:
        packet_ins = self._packets.packet_ins
        for name, text, counts in (
            ("received", "Packet-ins received from Open vSwitch.", packet_ins.received),
            ("dropped", "Packet-ins that the agent dropped due to overload.", packet_ins.dropped),
        ):
            family = CounterMetricFamily(f"antrea_agent_packet_ins_{name}", text, labels=("category",))
            for category, count in counts.items():
                family.add_metric((Category(category).name.lower(),), count)
            yield family
        yield _counter(
            "antrea_agent_packet_ins_malformed", "Packets that could not be read.", packet_ins.malformed
        )
        yield _counter(
            "antrea_agent_audit_log_lost_lines",
            "Audit log lines that could not be written.",
            self._packets.lost_lines,
        )

        yield _gauge(
            "antrea_agent_fqdn_cache_size",
            "Domain names that are tracked.",
            len(self._policies.cache.namespace_names),
        )
        # Upstream's name has no _total, which the exposition gives to every counter.
        evictions = GaugeMetricFamily(
            "antrea_agent_fqdn_cache_eviction_count", "Evicted domain names.", labels=("reason",)
        )
        for reason, count in self._policies.names.evicted.items():
            evictions.add_metric((reason,), count)
        yield evictions
        drops = GaugeMetricFamily(
            "antrea_agent_ovs_meter_packet_dropped_count",
            "Packet-ins dropped by Open vSwitch meters.",
            labels=("meter_id",),
        )
        always = dict.fromkeys((POLICY_METER, TRACEFLOW_METER, DNS_METER), 0)
        for meter, count in (always | self._packets.dropped_by_meters).items():
            if meter in METER_NAMES:
                drops.add_metric((METER_NAMES[meter],), count)
        yield drops

    def describe(self) -> Iterable[Metric]:
        return ()


def _gauge(name: str, text: str, value: float) -> GaugeMetricFamily:
    return GaugeMetricFamily(name, text, value=value)


def _counter(name: str, text: str, value: float) -> CounterMetricFamily:
    return CounterMetricFamily(name, text, value=value)


def register(collector: AgentCollector) -> None:
    metrics.REGISTRY.register(collector)
