"""On the kernel datapath marks cross to the host by themselves, and the kernel knows the neighbours."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.agent.egress.cluster import Cluster, cluster
from tests.agent.egress.test_moves import test_nobody_is_seen_with_a_nodes_address, version
from tests.agent.egress.test_packets import (
    selected,
    test_excepted_destinations_see_the_nodes_address,
    test_other_pods_are_seen_with_their_nodes_address,
    test_selected_pods_are_seen_with_the_egress_ip,
    test_what_is_above_the_bandwidth_is_dropped,
    with_addresses,
)
from tests.agent.egress.test_rules import test_connections_of_one_address_are_forgotten

pytestmark = [pytest.mark.kernel, pytest.mark.timeout(300)]

__all__ = [
    "selected",
    "test_connections_of_one_address_are_forgotten",
    "test_excepted_destinations_see_the_nodes_address",
    "test_nobody_is_seen_with_a_nodes_address",
    "test_other_pods_are_seen_with_their_nodes_address",
    "test_selected_pods_are_seen_with_the_egress_ip",
    "test_what_is_above_the_bandwidth_is_dropped",
    "version",
    "with_addresses",
]


@pytest.fixture(scope="module")
def made() -> Iterator[Cluster]:
    with cluster(3, "system") as made:
        for node in made.nodes:
            for pod in ("web", "plain"):
                node.add(f"{pod}-{node.number}")
        yield made
