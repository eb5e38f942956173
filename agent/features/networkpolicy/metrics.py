"""The agent's own metrics, under upstream's names (Antrea v2.7). Read when ``/metrics`` is asked for."""

from __future__ import annotations

from collections.abc import Iterable

from prometheus_client.core import Metric
from prometheus_client.registry import Collector

from agent.core.interfaces import InterfaceStore
from agent.core.packets.handling import PacketHandling
from agent.core.policies.controller import PolicyController
from agent.datapath.openflow.packetins import Category
from agent.datapath.pipeline.packet_in_flows import (
    DENIED_METER,
    DNS_COPY_METER,
    DNS_METER,
    FRAGMENT_METER,
    POLICY_METER,
    RESET_METER,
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
    RESET_METER: "PacketInMeterConnectionReset",
    DNS_METER: "PacketInMeterDNSInterception",
    DNS_COPY_METER: "PacketInMeterDomainNames",
}

_CONNECTED = metrics.define(
    "gauge",
    "antrea_agent_controller_connected",
    "1 while the agent watches the controller's policies, otherwise 0.",
)
_PODS = metrics.define(
    "gauge", "antrea_agent_local_pod_count", "Pods that the agent has attached on this Node."
)
_POLICIES = metrics.define("gauge", "antrea_agent_networkpolicy_count", "Policies that apply on this Node.")
_INGRESS_RULES = metrics.define(
    "gauge", "antrea_agent_ingress_networkpolicy_rule_count", "Ingress rules that apply on this Node."
)
_EGRESS_RULES = metrics.define(
    "gauge", "antrea_agent_egress_networkpolicy_rule_count", "Egress rules that apply on this Node."
)
_ALL_FLOWS = metrics.define("gauge", "antrea_agent_ovs_total_flow_count", "Flows in all OVS tables.")
_FLOWS = metrics.define(
    "gauge", "antrea_agent_ovs_flow_count", "Flows in each OVS table.", "table_id", "table_name"
)
_ROUNDS = metrics.define("counter", "antrea_agent_policy_rounds_total", "Rounds of policy reconciliation.")
_REPORTS = metrics.define(
    "counter", "antrea_agent_policy_reports_total", "Policy statuses reported to the controller."
)
_UNCONFIRMED = metrics.define(
    "counter",
    "antrea_agent_unconfirmed_pods_total",
    "Pods attached with the policies stored on disk, because no controller was connected.",
)
_RECEIVED = metrics.define(
    "counter",
    "antrea_agent_packet_ins_received_total",
    "Packet-ins received from OVS. The category is their purpose, such as `policy` or `dns`.",
    "category",
)
_DROPPED = metrics.define(
    "counter",
    "antrea_agent_packet_ins_dropped_total",
    "Packet-ins that the agent dropped due to overload.",
    "category",
)
_MALFORMED = metrics.define(
    "counter", "antrea_agent_packet_ins_malformed_total", "Packet-ins that could not be parsed."
)
_LOST_LINES = metrics.define(
    "counter", "antrea_agent_audit_log_lost_lines_total", "Audit log lines that could not be written."
)
_NAMES = metrics.define("gauge", "antrea_agent_fqdn_cache_size", "Domain names in the cache for FQDN rules.")
# Upstream's names have no _total, which the exposition gives to every counter.
_EVICTIONS = metrics.define(
    "gauge",
    "antrea_agent_fqdn_cache_eviction_count",
    "Domain names evicted from the cache. The reason is `selector_limit` or `total_limit`. Cumulative.",
    "reason",
)
_METER_DROPS = metrics.define(
    "gauge",
    "antrea_agent_ovs_meter_packet_dropped_count",
    "Packet-ins dropped by the rate limit of an OVS meter, such as `PacketInMeterNetworkPolicy`. Cumulative.",
    "meter_id",
)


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
        yield _CONNECTED.sample(policies.connected)
        yield _PODS.sample(len(self._interfaces))
        yield _POLICIES.sample(len(policies.cache.policies))
        yield _INGRESS_RULES.sample(policies.rule_count(Direction.INGRESS))
        yield _EGRESS_RULES.sample(policies.rule_count(Direction.EGRESS))
        counts = self._programmer.table_counts()
        numbers = {name: str(number) for number, name in self._programmer.layout.names.items()}
        yield _ALL_FLOWS.sample(sum(counts.values()))
        yield _FLOWS.samples(((numbers.get(table, ""), table), count) for table, count in counts.items())
        yield _ROUNDS.sample(policies.rounds)
        yield _REPORTS.sample(policies.reporter.reported)
        yield _UNCONFIRMED.sample(policies.readiness.unconfirmed)
        yield from self._packet_metrics()

    def _packet_metrics(self) -> Iterable[Metric]:
        packet_ins = self._packets.packet_ins
        for metric, counts in ((_RECEIVED, packet_ins.received), (_DROPPED, packet_ins.dropped)):
            yield metric.samples((Category(each).name.lower(), count) for each, count in counts.items())
        yield _MALFORMED.sample(packet_ins.malformed)
        yield _LOST_LINES.sample(self._packets.lost_lines)
        yield _NAMES.sample(len(self._policies.cache.namespace_names))
        yield _EVICTIONS.samples(self._policies.names.evicted.items())
        drops = dict.fromkeys((POLICY_METER, TRACEFLOW_METER, DNS_METER), 0) | self._packets.dropped_by_meters
        drops[POLICY_METER] += drops.get(FRAGMENT_METER, 0)  # released as one series
        yield _METER_DROPS.samples((METER_NAMES[each], drops[each]) for each in drops if each in METER_NAMES)

    def describe(self) -> Iterable[Metric]:
        return ()


def register(collector: AgentCollector) -> None:
    metrics.REGISTRY.register(collector)
