"""Services on the kernel datapath, which translates addresses and tracks connections otherwise than the one
in userspace."""

from __future__ import annotations

import pytest

from tests.e2e.test_services import (
    test_a_client_keeps_its_endpoint,
    test_answers_may_go_back_directly,
    test_endpoints_may_be_programs_of_nodes,
    test_load_balancers_find_the_nodes_with_endpoints,
    test_nodes_and_others_reach_services,
    test_pods_reach_endpoints_on_all_nodes,
    test_policies_may_be_applied_to_services,
    test_policies_recognize_services,
    test_udp_connection_switches_endpoints_when_its_pod_is_deleted,
    test_what_somebody_takes_from_a_node_is_put_back,
    test_where_nobody_answers_the_client_is_told,
    world,
)
from tests.e2e.test_shared_ips import (
    test_a_service_follows_the_address_that_keepalived_moves,
    test_an_address_on_an_interface_honors_traffic_policy_and_source_ranges,
    test_an_address_on_an_interface_keeps_client_ips_and_reports_errors,
    test_an_address_on_an_interface_uses_nat_in_place_of_dsr,
    test_only_the_node_reaches_its_isolated_pod_through_an_address_on_its_interface,
    test_the_nodes_own_connections_outlive_the_arrival_of_an_address,
)

pytestmark = [pytest.mark.kernel, pytest.mark.timeout(400)]

__all__ = [
    "test_a_client_keeps_its_endpoint",
    "test_a_service_follows_the_address_that_keepalived_moves",
    "test_an_address_on_an_interface_honors_traffic_policy_and_source_ranges",
    "test_an_address_on_an_interface_keeps_client_ips_and_reports_errors",
    "test_an_address_on_an_interface_uses_nat_in_place_of_dsr",
    "test_answers_may_go_back_directly",
    "test_endpoints_may_be_programs_of_nodes",
    "test_load_balancers_find_the_nodes_with_endpoints",
    "test_nodes_and_others_reach_services",
    "test_only_the_node_reaches_its_isolated_pod_through_an_address_on_its_interface",
    "test_pods_reach_endpoints_on_all_nodes",
    "test_policies_may_be_applied_to_services",
    "test_policies_recognize_services",
    "test_the_nodes_own_connections_outlive_the_arrival_of_an_address",
    "test_udp_connection_switches_endpoints_when_its_pod_is_deleted",
    "test_what_somebody_takes_from_a_node_is_put_back",
    "test_where_nobody_answers_the_client_is_told",
    "world",
]
