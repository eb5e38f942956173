"""Generate two nodes' flow records for many connections, with varying names, counters and times."""

from __future__ import annotations

from collections.abc import Iterator

from apis.flow.record import Flow
from tests.aggregator.records import START, from_destination, from_source

BATCH = 250


def batches(flows: int, pairs: int) -> Iterator[tuple[list[Flow], list[Flow]]]:
    """Yield (source node, destination node) record batches, spread over ``pairs`` Pod pairs."""
    for first in range(0, flows, BATCH):
        sources, destinations = [], []
        for number in range(first, min(first + BATCH, flows)):
            port, pod = divmod(number, pairs)
            packets, app = 300 + number * 7919 % 5000, pod % 50
            both = {
                "source_ip": f"10.11.{pod >> 8}.{pod & 255}",
                "destination_ip": f"10.12.0.{1 + app}",
                "source_transport_port": 1024 + port,
                "destination_transport_port": 8000 + app,
                "flow_start_seconds": START - number % 60,
            }
            source = {
                "source_pod_name": f"web-6d4b75cb6d-{pod:05}",
                "source_pod_namespace": f"shop-{pod % 20}",
                "destination_cluster_ip": f"10.96.0.{1 + app}",
                "destination_service_ip": f"10.96.0.{1 + app}",
                "destination_service_port_name": f"backend-{app}/api:http",
                "egress_network_policy_name": f"outgoing-{pod % 20}",
            }
            destination = {
                "destination_pod_name": f"api-7c9f6d5b84-{app:05}",
                "destination_pod_namespace": f"backend-{app}",
                "ingress_network_policy_namespace": f"backend-{app}",
            }
            sources.append(from_source(packets, packets // 3, **both | source))
            destinations.append(from_destination(packets, packets // 3, **both | destination))
        yield sources, destinations
