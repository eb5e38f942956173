"""Records as agents send them."""

from __future__ import annotations

from typing import Any

from msgspec.structs import replace

from apis.flow.record import Flow, FlowType, PolicyType, RuleAction

START = 1_790_000_000
SOURCE = {
    "source_pod_namespace": "shop",
    "source_pod_name": "web",
    "source_node_name": "node1",
    "destination_cluster_ip": "10.96.0.7",
    "destination_service_ip": "10.96.0.7",
    "destination_service_port": 80,
    "destination_service_port_name": "shop/api:http",
    "egress_network_policy_type": PolicyType.ANTREA_CLUSTER_NETWORK_POLICY,
    "egress_network_policy_name": "outgoing",
    "egress_network_policy_rule_name": "to-api",
    "egress_network_policy_rule_action": RuleAction.ALLOW,
}
DESTINATION = {
    "destination_pod_namespace": "backend",
    "destination_pod_name": "api",
    "destination_node_name": "node2",
    "ingress_network_policy_type": PolicyType.NETWORK_POLICY,
    "ingress_network_policy_namespace": "backend",
    "ingress_network_policy_name": "incoming",
    "ingress_network_policy_rule_action": RuleAction.ALLOW,
}


def record(total: int = 10, delta: int | None = None, end: int = 5, **fields: Any) -> Flow:
    """``total`` and ``delta`` are packets of 100 bytes, each of which is answered by two of 500."""
    delta = total if delta is None else delta
    flow = Flow(
        flow_start_seconds=START, flow_end_seconds=START + end, flow_end_reason=2,
        flow_type=FlowType.INTER_NODE, source_ip="10.10.1.2", destination_ip="10.10.2.3",
        source_transport_port=40000, destination_transport_port=8080, protocol_identifier=6,
        tcp_state="ESTABLISHED",
        packet_total_count=total, octet_total_count=100 * total,
        packet_delta_count=delta, octet_delta_count=100 * delta,
        reverse_packet_total_count=2 * total, reverse_octet_total_count=1000 * total,
        reverse_packet_delta_count=2 * delta, reverse_octet_delta_count=1000 * delta,
    )  # fmt: skip
    return replace(flow, **fields)


def from_source(*counts: int, **fields: Any) -> Flow:
    return record(*counts, **SOURCE | fields)


def from_destination(*counts: int, **fields: Any) -> Flow:
    return record(*counts, **DESTINATION | fields)


def whole(*counts: int, **fields: Any) -> Flow:
    return record(*counts, **SOURCE | DESTINATION | {"flow_type": FlowType.INTRA_NODE} | fields)
