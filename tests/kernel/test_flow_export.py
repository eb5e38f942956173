"""Flow export from the kernel's conntrack."""

from __future__ import annotations

import pytest

from lab.handle import Lab
from tests.e2e import test_flow_export as shared
from tests.e2e.flowlab import Collector
from tests.e2e.test_flow_export import (  # noqa: F401
    collector,
    test_clients_outside_are_known_behind_a_node_port,
    test_denied_connections_name_who_denied,
    test_packets_and_bytes_are_counted_exactly,
    test_records_name_pods_services_and_rules,
    world,
)
from tests.e2e.test_layer7 import World

pytestmark = [pytest.mark.kernel, pytest.mark.timeout(600)]


@pytest.mark.soak
def test_requests_of_annotated_pods(lab: Lab, world: World, collector: Collector) -> None:  # noqa: F811
    shared.test_requests_of_annotated_pods(lab, world, collector)
