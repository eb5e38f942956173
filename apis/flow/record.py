"""A flow record: what is known of one connection at one moment."""

from __future__ import annotations

from enum import IntEnum

import msgspec

from apis.structs import plain_stores


class FlowType(IntEnum):
    INTRA_NODE = 1
    INTER_NODE = 2
    TO_EXTERNAL = 3
    FROM_EXTERNAL = 4


class EndReason(IntEnum):
    IDLE_TIMEOUT = 1
    ACTIVE_TIMEOUT = 2
    END_OF_FLOW = 3


class PolicyType(IntEnum):
    NETWORK_POLICY = 1
    ANTREA_NETWORK_POLICY = 2
    ANTREA_CLUSTER_NETWORK_POLICY = 3
    CLUSTER_NETWORK_POLICY = 4


class RuleAction(IntEnum):
    ALLOW = 1
    DROP = 2
    REJECT = 3


def column_name(field: str) -> str:
    """Return a Flow field's name in JSON, CSV and ClickHouse, such as ``sourceIP`` for ``source_ip``."""
    first, *others = field.split("_")
    return first + "".join(word.upper() if word in ("ip", "uid", "uuid") else word.title() for word in others)


class _KeywordFields(msgspec.Struct, kw_only=True, gc=False):
    """The last fields of a Flow. They follow those of its subclasses too, which keep their positions."""

    outcome: str = ""  # whether the destination answered (see apis.flow.outcome); the aggregator adds it


@plain_stores
class Flow(_KeywordFields, rename=column_name, omit_defaults=True, gc=False):
    """A flow record. Times are Unix seconds, addresses are text, and unknown values are 0 or empty.

    A long connection has several records: their deltas add up, and the last one has the totals.
    """

    flow_start_seconds: int = 0
    flow_end_seconds: int = 0
    flow_end_reason: int = 0
    flow_type: int = 0
    source_ip: str = ""
    destination_ip: str = ""
    source_transport_port: int = 0
    destination_transport_port: int = 0
    protocol_identifier: int = 0
    tcp_state: str = ""
    packet_total_count: int = 0
    octet_total_count: int = 0
    packet_delta_count: int = 0
    octet_delta_count: int = 0
    reverse_packet_total_count: int = 0
    reverse_octet_total_count: int = 0
    reverse_packet_delta_count: int = 0
    reverse_octet_delta_count: int = 0
    source_pod_namespace: str = ""
    source_pod_name: str = ""
    source_node_name: str = ""
    destination_pod_namespace: str = ""
    destination_pod_name: str = ""
    destination_node_name: str = ""
    destination_cluster_ip: str = ""
    destination_service_ip: str = ""
    destination_service_port: int = 0
    destination_service_port_name: str = ""  # namespace/name:port
    ingress_network_policy_type: int = 0
    ingress_network_policy_namespace: str = ""
    ingress_network_policy_name: str = ""
    ingress_network_policy_rule_name: str = ""
    ingress_network_policy_rule_action: int = 0
    egress_network_policy_type: int = 0
    egress_network_policy_namespace: str = ""
    egress_network_policy_name: str = ""
    egress_network_policy_rule_name: str = ""
    egress_network_policy_rule_action: int = 0
    egress_name: str = ""
    egress_ip: str = ""
    egress_node_name: str = ""
    proxy_snat_ip: str = ""
    proxy_snat_port: int = 0
    app_protocol_name: str = ""
    http_vals: str = ""  # JSON
    # Added by the aggregator.
    source_pod_labels: str = ""  # JSON
    destination_pod_labels: str = ""
    cluster_uuid: str = ""
    flow_end_seconds_from_source_node: int = 0
    flow_end_seconds_from_destination_node: int = 0
    throughput: int = 0
    reverse_throughput: int = 0
    throughput_from_source_node: int = 0
    reverse_throughput_from_source_node: int = 0
    throughput_from_destination_node: int = 0
    reverse_throughput_from_destination_node: int = 0
    # Each node's own counters, which only collectors receive.
    packet_total_count_from_source_node: int = 0
    octet_total_count_from_source_node: int = 0
    packet_delta_count_from_source_node: int = 0
    octet_delta_count_from_source_node: int = 0
    reverse_packet_total_count_from_source_node: int = 0
    reverse_octet_total_count_from_source_node: int = 0
    reverse_packet_delta_count_from_source_node: int = 0
    reverse_octet_delta_count_from_source_node: int = 0
    packet_total_count_from_destination_node: int = 0
    octet_total_count_from_destination_node: int = 0
    packet_delta_count_from_destination_node: int = 0
    octet_delta_count_from_destination_node: int = 0
    reverse_packet_total_count_from_destination_node: int = 0
    reverse_octet_total_count_from_destination_node: int = 0
    reverse_packet_delta_count_from_destination_node: int = 0
    reverse_octet_delta_count_from_destination_node: int = 0
    # Agents send these over gRPC only.
    source_pod_uid: str = ""
    destination_pod_uid: str = ""
    source_node_uid: str = ""
    destination_node_uid: str = ""
    destination_service_uid: str = ""
    ingress_network_policy_uid: str = ""
    egress_network_policy_uid: str = ""
    egress_uid: str = ""
    egress_node_uid: str = ""
    # The exporter that sent the record to the aggregator.
    original_observation_domain_id: int = 0
    original_exporter_ip: str = ""
    flow_direction: int = 255  # 0 into that node, 1 out of it; known in mode Proxy
    # The name that the source Pod resolved (see apis.flow.domains). Agents send it over gRPC only.
    destination_domain_name: str = ""
