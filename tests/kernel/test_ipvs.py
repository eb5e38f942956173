"""kube-proxy in its mode ipvs beside an agent: a load balancer's address, and policies for Nodes about it.

With IPVS that address is on every node, and a packet to it is for the node itself until a virtual server
takes it. So no kernel may answer neighbours that look for it (``strictARP``): the agent of one node does. And
policies for Nodes see the packet as it came, with the client's address and the Service's port.
"""

from __future__ import annotations

import socket
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest

from agent.core.nodepolicies.enforcement import remove_table
from agent.net.model import Action, ServicePort
from tests.agent.hostips.segment import Segment, addresses_of, node_config, wanted
from tests.agent.nodepolicies.test_packets import enforce, into, of
from tests.agent.policies.support import Datapath
from tests.lab.api.process import LabApi
from tests.support.kubeproxy import kube_proxy
from tests.support.ovs import Namespace
from tests.support.podnet import inside
from tests.support.waiting import eventually

pytestmark = [pytest.mark.kernel, pytest.mark.timeout(300)]

NODE, FRIEND, STRANGER = "192.0.2.1", "192.0.2.9", "192.0.2.10"
ADDRESS = "192.0.2.100"  # of the load balancer
STARTED = 180.0  # seconds for kube-proxy to have run all its commands, on a busy machine
PORT = 8080  # of the endpoint, a program on the node


@pytest.fixture
def node(tmp_path: Path) -> Iterator[Namespace]:
    """With a Service, an API that knows it, and kube-proxy; ``clients`` are on the same segment."""
    with Segment("akip") as segment:
        node, clients = segment.add("node", 1), segment.add("clients", 9)
        clients.run("ip", "address", "add", f"{STRANGER}/24", "dev", "eth0")
        node.clients = clients  # type: ignore[attr-defined]
        api = LabApi(tmp_path / "api")
        with inside(node.path):
            endpoint = socket.create_server((NODE, PORT))
            api.start()
            furnish(api)
        kubeconfig = tmp_path / "api" / "kubeconfig"
        try:
            with endpoint, kube_proxy(node.path, "n1", kubeconfig, mode="ipvs", ipvs={"strictARP": True}):
                yield node
        finally:
            api.stop()


def furnish(api: LabApi) -> None:
    conditions = [{"type": "Ready", "status": "True"}]
    addresses = [{"type": "InternalIP", "address": NODE}]
    status = {"addresses": addresses, "conditions": conditions}
    api.create("/api/v1/nodes", {"metadata": {"name": "n1"}, "status": status})
    services = "/api/v1/namespaces/default/services"
    spec = {"type": "LoadBalancer", "ports": [{"port": 80, "targetPort": PORT}]}
    api.create(services, {"metadata": {"name": "web"}, "spec": spec})
    given = {"status": {"loadBalancer": {"ingress": [{"ip": ADDRESS}]}}}
    assert api.merge(f"{services}/web/status", given).status == 200
    endpoints = {
        "metadata": {"name": "web", "labels": {"kubernetes.io/service-name": "web"}},
        "addressType": "IPv4",
        "endpoints": [{"addresses": [NODE], "conditions": {"ready": True}}],
        "ports": [{"port": PORT, "protocol": "TCP", "name": ""}],
    }
    api.create("/apis/discovery.k8s.io/v1/namespaces/default/endpointslices", endpoints)


def reaches(node: Namespace, client: str) -> bool:
    """Whether the Service answers at its external address."""
    with inside(node.clients.path), suppress(OSError):  # type: ignore[attr-defined]
        socket.create_connection((ADDRESS, 80), timeout=1.0, source_address=(client, 0)).close()
        return True
    return False


async def test_one_agent_answers_for_the_address_and_policies_for_nodes_stop_clients(node: Namespace) -> None:
    await eventually(
        lambda: "kube-ipvs0" in node.run("ip", "address", "show", "to", ADDRESS),
        timeout=STARTED,
        in_thread=True,
    )
    assert not reaches(node, FRIEND), "no agent has taken the address"
    async with addresses_of(node, node_config(1)) as host:
        await host.apply(wanted(ADDRESS))
        await eventually(
            lambda: reaches(node, FRIEND) and reaches(node, STRANGER), timeout=STARTED, in_thread=True
        )

        with inside(node.path):
            policies = of(Datapath())
            http = ServicePort("TCP", 80)
            allow = into("friend", 0, Action.ALLOW, http, peers=[FRIEND])
            await enforce(policies, allow, into("others", 1, Action.DROP, http))
        assert reaches(node, FRIEND)
        assert not reaches(node, STRANGER)
        with inside(node.path):
            await remove_table()
