"""The counts of docs/reference/performance-datapath.md, with few policies and Services."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator

import pytest

from benchmarks.datapath import cluster, traffic
from benchmarks.datapath.counts import Counters
from benchmarks.datapath.network import BETWEEN, EGRESS, HTTP_PORT, SERVICE, WITHIN, Network
from lab import apply
from lab.handle import Lab
from tests.support.waiting import wait_until

pytestmark = [
    pytest.mark.kernel,
    pytest.mark.timeout(600),
    pytest.mark.skipif(bool(traffic.why_not()), reason=traffic.why_not() or ""),
]

SINGLE = {
    "apiVersion": "v1",
    "kind": "Service",
    "metadata": {"name": "single", "namespace": cluster.NAME},
    "spec": {
        "clusterIP": "10.96.200.201",
        "selector": {cluster.NAME: "remote"},
        "ports": [{"port": HTTP_PORT}],
    },
}


def run_on_nodes(lab: Lab, command: str) -> str:
    return "".join(lab.run_on_node(node, command.split()).stdout for node in cluster.NODES)


@pytest.fixture(scope="module")
def network(lab: Lab) -> Iterator[Network]:
    async def create() -> Network:
        async with lab.client() as client:
            made = await cluster.create_paths(lab, client)
            await apply.apply_all(client, [SINGLE])
            await cluster.add_load(lab, client, policies=20, services=5)
            return made

    async def delete() -> None:
        async with lab.client() as client:
            for document in reversed(cluster.path_objects()):
                await apply.Applier(client).delete(document)

    # On a busy machine, OVS would evict megaflows before their counters are read.
    settings = ("max-idle", "max-revalidator")
    run_on_nodes(
        lab, "ovs-vsctl set Open_vSwitch . " + " ".join(f"other_config:{key}=600000" for key in settings)
    )
    try:
        made = asyncio.run(create())
        with traffic.serving(made):
            yield made
    finally:
        run_on_nodes(lab, f"ovs-vsctl remove Open_vSwitch . other_config {' '.join(settings)}")
        asyncio.run(delete())


@pytest.mark.parametrize(
    ("name", "switches", "tables"), [(WITHIN, 1, 1), (BETWEEN, 2, 2), (SERVICE, 2, 2), (EGRESS, 2, 3)]
)
def test_one_lookup_in_each_switch_and_no_upcall_on_a_known_path(
    lab: Lab, network: Network, name: str, switches: int, tables: int
) -> None:
    """The tolerances allow for the lab's own packets."""
    counters, path = Counters(network, lab), network.paths[name]
    connection, packet = counters.per_connection(path, 300), counters.per_packet(path, 300)
    assert packet == pytest.approx({"lookups/packet": tables, "recirculations/packet": switches}, abs=0.2)
    assert connection["entries/conn"] == pytest.approx(tables, abs=0.4)
    assert connection["upcalls/conn"] < 0.1


def test_megaflows_of_a_service_follow_its_number_of_endpoints(lab: Lab, network: Network) -> None:
    def hash_megaflows(target: str) -> int:
        path = network.paths[SERVICE]._replace(target=target)
        wait_until(lambda: traffic.is_open(path), timeout=120)
        run_on_nodes(lab, "ovs-appctl revalidator/purge")
        traffic.request_rate(path, 200)
        return run_on_nodes(lab, "ovs-dpctl dump-flows").count("dp_hash(")

    assert hash_megaflows(SINGLE["spec"]["clusterIP"]) == 0
    assert 16 < hash_megaflows(network.service_ip) <= 64
