"""Merge one Node's record of a connection (a "half") into the connection's combined record.

Fields are spelled out: this runs for every record, and loops over names take several times as long.
"""

from __future__ import annotations

from apis.flow.record import Flow


def describe_source(flow: Flow, half: Flow) -> None:
    flow.flow_type = half.flow_type
    flow.source_ip = half.source_ip
    flow.source_transport_port = half.source_transport_port
    flow.proxy_snat_ip = half.proxy_snat_ip
    flow.proxy_snat_port = half.proxy_snat_port
    flow.source_pod_namespace = half.source_pod_namespace
    flow.source_pod_name = half.source_pod_name
    flow.source_pod_uid = half.source_pod_uid
    flow.source_node_name = half.source_node_name
    flow.source_node_uid = half.source_node_uid
    flow.destination_domain_name = half.destination_domain_name
    flow.egress_network_policy_type = half.egress_network_policy_type
    flow.egress_network_policy_namespace = half.egress_network_policy_namespace
    flow.egress_network_policy_name = half.egress_network_policy_name
    flow.egress_network_policy_uid = half.egress_network_policy_uid
    flow.egress_network_policy_rule_name = half.egress_network_policy_rule_name
    flow.egress_network_policy_rule_action = half.egress_network_policy_rule_action


def describe_destination(flow: Flow, half: Flow) -> None:
    flow.destination_pod_namespace = half.destination_pod_namespace
    flow.destination_pod_name = half.destination_pod_name
    flow.destination_pod_uid = half.destination_pod_uid
    flow.destination_node_name = half.destination_node_name
    flow.destination_node_uid = half.destination_node_uid
    flow.ingress_network_policy_type = half.ingress_network_policy_type
    flow.ingress_network_policy_namespace = half.ingress_network_policy_namespace
    flow.ingress_network_policy_name = half.ingress_network_policy_name
    flow.ingress_network_policy_uid = half.ingress_network_policy_uid
    flow.ingress_network_policy_rule_name = half.ingress_network_policy_rule_name
    flow.ingress_network_policy_rule_action = half.ingress_network_policy_rule_action


def describe_service(flow: Flow, half: Flow) -> None:
    flow.destination_cluster_ip = half.destination_cluster_ip
    flow.destination_service_ip = half.destination_service_ip
    flow.destination_service_port = half.destination_service_port
    flow.destination_service_port_name = half.destination_service_port_name
    flow.destination_service_uid = half.destination_service_uid


def count(flow: Flow, half: Flow) -> None:
    """Add a node's counters to the joined record.

    Both nodes see the same packets, so only the excess over the highest total is new. It is capped at the
    node's own delta, because the other node may have started counting later.
    """
    if (gain := half.packet_total_count - flow.packet_total_count) > 0:
        flow.packet_delta_count += min(gain, half.packet_delta_count)
        flow.packet_total_count = half.packet_total_count
    if (gain := half.octet_total_count - flow.octet_total_count) > 0:
        flow.octet_delta_count += min(gain, half.octet_delta_count)
        flow.octet_total_count = half.octet_total_count
    if (gain := half.reverse_packet_total_count - flow.reverse_packet_total_count) > 0:
        flow.reverse_packet_delta_count += min(gain, half.reverse_packet_delta_count)
        flow.reverse_packet_total_count = half.reverse_packet_total_count
    if (gain := half.reverse_octet_total_count - flow.reverse_octet_total_count) > 0:
        flow.reverse_octet_delta_count += min(gain, half.reverse_octet_delta_count)
        flow.reverse_octet_total_count = half.reverse_octet_total_count


def count_at_source(flow: Flow, half: Flow) -> None:
    seconds = half.flow_end_seconds - (flow.flow_end_seconds_from_source_node or half.flow_start_seconds)
    if seconds > 0:
        octets = half.octet_total_count - flow.octet_total_count_from_source_node
        flow.throughput = flow.throughput_from_source_node = 8 * octets // seconds if octets > 0 else 0
        octets = half.reverse_octet_total_count - flow.reverse_octet_total_count_from_source_node
        flow.reverse_throughput = 8 * octets // seconds if octets > 0 else 0
        flow.reverse_throughput_from_source_node = flow.reverse_throughput
    flow.flow_end_seconds_from_source_node = half.flow_end_seconds
    flow.packet_total_count_from_source_node = half.packet_total_count
    flow.packet_delta_count_from_source_node += half.packet_delta_count
    flow.octet_total_count_from_source_node = half.octet_total_count
    flow.octet_delta_count_from_source_node += half.octet_delta_count
    flow.reverse_packet_total_count_from_source_node = half.reverse_packet_total_count
    flow.reverse_packet_delta_count_from_source_node += half.reverse_packet_delta_count
    flow.reverse_octet_total_count_from_source_node = half.reverse_octet_total_count
    flow.reverse_octet_delta_count_from_source_node += half.reverse_octet_delta_count


def count_at_destination(flow: Flow, half: Flow) -> None:
    seconds = half.flow_end_seconds - (flow.flow_end_seconds_from_destination_node or half.flow_start_seconds)
    if seconds > 0:
        octets = half.octet_total_count - flow.octet_total_count_from_destination_node
        flow.throughput = flow.throughput_from_destination_node = 8 * octets // seconds if octets > 0 else 0
        octets = half.reverse_octet_total_count - flow.reverse_octet_total_count_from_destination_node
        flow.reverse_throughput = 8 * octets // seconds if octets > 0 else 0
        flow.reverse_throughput_from_destination_node = flow.reverse_throughput
    flow.flow_end_seconds_from_destination_node = half.flow_end_seconds
    flow.packet_total_count_from_destination_node = half.packet_total_count
    flow.packet_delta_count_from_destination_node += half.packet_delta_count
    flow.octet_total_count_from_destination_node = half.octet_total_count
    flow.octet_delta_count_from_destination_node += half.octet_delta_count
    flow.reverse_packet_total_count_from_destination_node = half.reverse_packet_total_count
    flow.reverse_packet_delta_count_from_destination_node += half.reverse_packet_delta_count
    flow.reverse_octet_total_count_from_destination_node = half.reverse_octet_total_count
    flow.reverse_octet_delta_count_from_destination_node += half.reverse_octet_delta_count


def begin_interval(flow: Flow) -> None:
    """Reset the record's deltas after an export."""
    flow.http_vals = ""
    flow.packet_delta_count = flow.reverse_packet_delta_count = 0
    flow.octet_delta_count = flow.reverse_octet_delta_count = 0
    flow.throughput = flow.reverse_throughput = 0
    flow.packet_delta_count_from_source_node = flow.reverse_packet_delta_count_from_source_node = 0
    flow.octet_delta_count_from_source_node = flow.reverse_octet_delta_count_from_source_node = 0
    flow.throughput_from_source_node = flow.reverse_throughput_from_source_node = 0
    flow.packet_delta_count_from_destination_node = flow.reverse_packet_delta_count_from_destination_node = 0
    flow.octet_delta_count_from_destination_node = flow.reverse_octet_delta_count_from_destination_node = 0
    flow.throughput_from_destination_node = flow.reverse_throughput_from_destination_node = 0
