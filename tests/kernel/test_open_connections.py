"""Open connections on the kernel datapath, whose entries the agent changes with netlink."""

import pytest

from tests.e2e.test_open_connections import (
    cluster,
    test_affinity_ends_when_the_service_drops_an_endpoint_that_another_service_keeps,
    test_connections_continue_to_a_terminating_endpoint_and_end_after_it_has_failed,
    test_kubernetes_policy_ends_only_the_connections_in_its_direction,
    test_open_flows_follow_the_egress_that_applies,
    test_peers_of_a_deleted_pod_are_reset_and_its_successor_inherits_nothing,
    test_quarantine_ends_the_connections_that_it_denies_and_no_others,
    test_tcp_connection_continues_when_a_healthy_endpoint_leaves_its_service,
    test_udp_client_that_starts_before_its_service_is_served,
    test_udp_client_whose_datagram_the_host_routed_to_its_new_service_is_served,
    test_unanswered_tcp_attempt_reaches_the_endpoint_that_replaces_a_dead_one,
)

pytestmark = [pytest.mark.kernel, pytest.mark.timeout(900)]

__all__ = [
    "cluster",
    "test_affinity_ends_when_the_service_drops_an_endpoint_that_another_service_keeps",
    "test_connections_continue_to_a_terminating_endpoint_and_end_after_it_has_failed",
    "test_kubernetes_policy_ends_only_the_connections_in_its_direction",
    "test_open_flows_follow_the_egress_that_applies",
    "test_peers_of_a_deleted_pod_are_reset_and_its_successor_inherits_nothing",
    "test_quarantine_ends_the_connections_that_it_denies_and_no_others",
    "test_tcp_connection_continues_when_a_healthy_endpoint_leaves_its_service",
    "test_udp_client_that_starts_before_its_service_is_served",
    "test_udp_client_whose_datagram_the_host_routed_to_its_new_service_is_served",
    "test_unanswered_tcp_attempt_reaches_the_endpoint_that_replaces_a_dead_one",
]
