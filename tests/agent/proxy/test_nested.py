"""A multi-cluster Service whose endpoints include a ClusterIP of this cluster."""

import pytest

from apis.multicluster.names import derived_name
from tests.agent.proxy.world import World


@pytest.mark.parametrize("name", ["web", "w" * 60])
async def test_the_local_cluster_ip_is_replaced_with_its_current_endpoints(name: str) -> None:
    world = World()
    await world.begin()
    await world.service(name, clusterIPs=["10.96.0.1"])
    await world.service(derived_name(name), clusterIPs=["10.96.0.2"])
    await world.slice("imported", derived_name(name), "10.96.0.1", "10.97.0.1", port=80)
    for pods in (["10.10.0.2"], ["10.10.0.3", "10.10.0.4"], []):
        await world.slice("web", name, *pods)
        await world.proxy.reconcile()
        assert world.written()[derived_name(name)].split()[2:] == [
            "10.97.0.1:80",
            *(f"{ip}:8080" for ip in pods),
        ]
