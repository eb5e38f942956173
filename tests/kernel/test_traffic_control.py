"""TrafficControl on the kernel datapath, which has its own tunnels, NAT and reassembly."""

from __future__ import annotations

import pytest

from tests.e2e.test_layer7 import client, world  # noqa: F401
from tests.e2e.test_traffic_control import (  # noqa: F401
    bed,
    test_a_mirror_to_a_collector_pod_does_not_loop,
    test_a_redirect_drops_while_its_device_is_missing,
    test_a_redirect_passes_the_icmp_errors_of_a_services_client,
    test_a_redirect_passes_the_icmp_errors_of_an_endpoint,
    test_both_directions_show_the_addresses_that_the_pod_sees,
    test_fragmented_datagrams,
    test_the_icmp_errors_of_a_services_client_reach_the_endpoint,
    test_the_target_sees_only_what_policies_and_layer_7_rules_allow,
    test_traffic_passes_through_suricata,
    test_tunnels_as_target_and_return_port,
)

pytestmark = [pytest.mark.kernel, pytest.mark.timeout(600)]
