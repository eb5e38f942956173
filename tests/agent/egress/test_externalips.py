"""Egress and ServiceExternalIP of one agent against a Kubernetes API, with what deploy/ lets the agent do."""

from __future__ import annotations

import asyncio
import base64
from collections.abc import AsyncIterator, Collection, Iterator
from contextlib import asynccontextmanager, contextmanager
from dataclasses import dataclass, field
from ipaddress import ip_address
from pathlib import Path
from typing import Any

import pytest

from agent import config
from agent.core.api.handlers import HandlerError
from agent.core.nodes.controller import NodeController
from agent.core.nodes.objects import EXCLUDE_LABEL, EXCLUSION_ANNOTATION, NodeFacts
from agent.core.services.watches import ServiceWatches
from agent.features.egress.externalips import ExternalIPs
from agent.features.egress.parts import Datapath
from agent.net.model import IPAddress
from client import kubeconfig
from client.endpoint import Endpoint, bearer
from client.reflector import Reflector
from client.resources import EGRESSES, EXTERNAL_IP_POOLS, GROUP_EVENTS, NODES, SECRETS
from client.rest import RestClient
from lab import apply
from runtime.tasks import Supervisor
from tests.agent.egress.world import Adapter, Addresses, Flows, Gossip, World
from tests.agent.pipeline.nodes import NODE1
from tests.lab.api.process import LabApi
from tests.support.waiting import eventually

pytestmark = pytest.mark.daemons

ROOT = Path(__file__).parents[3]
MANIFESTS = (ROOT / "openapi" / "crds", ROOT / "deploy" / "base" / "access-agent.yaml")
KEY = bytes(range(32))


@contextmanager
def cluster(directory: Path) -> Iterator[LabApi]:
    lab = LabApi(directory, ["--no-scheduler"])
    lab.start()
    asyncio.run(_furnish(lab))
    yield lab
    lab.stop()


@pytest.fixture(scope="module")
def api(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LabApi]:
    with cluster(tmp_path_factory.mktemp("lab-api")) as lab:
        yield lab


@pytest.fixture
def mortal_api(tmp_path: Path) -> Iterator[LabApi]:
    with cluster(tmp_path / "lab-api") as lab:
        yield lab


async def _furnish(lab: LabApi) -> None:
    async with RestClient(await kubeconfig.load(str(lab.state / "kubeconfig"))) as client:
        await apply.apply_all(client, apply.read(MANIFESTS))
    for number, system in ((1, "linux"), (2, "linux"), (3, "windows")):
        name = f"node{number}"
        addresses = [{"type": "InternalIP", "address": f"192.0.2.{number}"}]
        labels = {"kubernetes.io/os": system}
        lab.create(
            NODES.path(), {"metadata": {"name": name, "labels": labels}, "status": {"addresses": addresses}}
        )
    keys = base64.b64encode(base64.b64encode(KEY) + b"\n").decode()
    lab.create(
        SECRETS.path(namespace="kube-system"),
        {"metadata": {"name": "antrea-memberlist-keys"}, "data": {"keys": keys}},
    )
    pool = {"ipRanges": [{"start": "1.1.1.1", "end": "1.1.1.99"}], "nodeSelector": {}}
    lab.create(EXTERNAL_IP_POOLS.path(), manifest("ExternalIPPool", "pool", pool))


def manifest(kind: str, name: str, spec: dict[str, Any]) -> dict[str, Any]:
    return {"apiVersion": "crd.antrea.io/v1beta1", "kind": kind, "metadata": {"name": name}, "spec": spec}


class JoinedGossip(Gossip):
    """Alive are the nodes that it was told, once it has the key."""

    def __init__(self) -> None:
        super().__init__()
        self.alive = frozenset()
        self.key: bytes | None = None
        self.left = False
        self.urgent = True

    def set_urgent(self, urgent: bool) -> None:
        self.urgent = urgent

    def set_key(self, key: bytes | None) -> None:
        self.key = key
        self._join()

    def set_peers(self, peers: Any) -> None:
        super().set_peers(peers)
        self._join()

    def _join(self) -> None:
        if self.key is not None and (alive := frozenset({"node1", *self.peers})) != self.alive:
            self.alive = alive
            for listener in self.listeners:
                listener()

    async def run(self) -> None:
        await asyncio.Event().wait()

    async def leave(self) -> None:
        self.left = True


class HostAddresses(Addresses):
    answered: frozenset[IPAddress] = frozenset()

    async def answer_for(self, ips: Collection[IPAddress]) -> None:
        self.answered = frozenset(ips)

    def insist(self) -> None: ...

    async def run(self) -> None:
        await asyncio.Event().wait()


@dataclass
class Agent:
    api: LabApi
    world: World
    addresses: HostAddresses
    gossip: JoinedGossip
    external_ips: ExternalIPs
    nodes: NodeController
    supervisor: Supervisor = field(default_factory=Supervisor)

    def egress(self, name: str) -> dict[str, Any]:
        return self.api.get(EGRESSES.path(name)).json


@pytest.fixture
async def agent(api: LabApi, tmp_path: Path) -> AsyncIterator[Agent]:
    async with running(api, tmp_path) as agent:
        yield agent


@asynccontextmanager
async def running(api: LabApi, tmp_path: Path, *, all_endpoints: bool = False) -> AsyncIterator[Agent]:
    token = api.create(
        "/api/v1/namespaces/kube-system/serviceaccounts/antrea-agent/token",
        {"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": {"audiences": []}},
    )["status"]["token"]
    file = tmp_path / "agent.conf"
    file.write_text(f"nodeName: node1\nrunDir: {tmp_path}\nantreaNamespace: kube-system\n")
    async with RestClient(Endpoint(api.url, tls=api.context(), headers=bearer(token))) as kube:
        world, gossip = World(), JoinedGossip()
        host = world.hosts["node1"]
        addresses = HostAddresses(host)
        nodes = NodeController(NODE1, None, None, None)  # type: ignore[arg-type]
        datapath = Datapath(
            addresses,
            Adapter(host.apply_routes),
            Adapter(host.apply_nat),
            Flows(host),
            Adapter(host.apply_crossing),
            host,
        )
        watches = ServiceWatches(kube, all_endpoints=all_endpoints)
        external_ips = ExternalIPs(
            config.load(str(file)),
            kube,
            nodes,
            gossip,
            addresses,
            watches=watches,
            groups=world.groups["node1"],
            interfaces=world.interfaces["node1"],
            datapath=datapath,
        )
        agent = Agent(api, world, addresses, gossip, external_ips, nodes)
        agent.supervisor.start("nodes", Reflector(kube, NODES.path(), nodes).run)
        watches.start(agent.supervisor)
        external_ips.start(agent.supervisor)
        yield agent
        await agent.supervisor.close()


@pytest.mark.parametrize("cordoned", [True, False])
async def test_only_the_agent_of_a_drained_node_says_goodbye(agent: Agent, cordoned: bool) -> None:
    """Any other is about to be back."""

    def known() -> list[NodeFacts]:
        return list((agent.nodes.known or {}).values())

    agent.api.merge(NODES.path("node1"), {"spec": {"unschedulable": cordoned}})
    await eventually(
        lambda: [node.cordoned for node in known() if node.name == "node1"] == [cordoned],
        timeout=15,
        in_thread=True,
    )
    await agent.supervisor.close()
    assert agent.gossip.left is cordoned


async def test_gossip_is_urgent_while_there_is_a_pool(agent: Agent) -> None:
    pool = agent.api.get(EXTERNAL_IP_POOLS.path("pool")).json
    agent.api.delete(EXTERNAL_IP_POOLS.path("pool"))
    await eventually(lambda: not agent.gossip.urgent, timeout=15, in_thread=True)
    agent.api.create(EXTERNAL_IP_POOLS.path(), manifest("ExternalIPPool", "pool", pool["spec"]))
    await eventually(lambda: agent.gossip.urgent, timeout=15, in_thread=True)


async def test_an_egress_gets_its_status_and_an_event(agent: Agent) -> None:
    spec = {"appliedTo": {"podSelector": {}}, "egressIP": "1.1.1.1", "externalIPPool": "pool"}
    agent.api.create(EGRESSES.path(), manifest("Egress", "e", spec))
    allocated = {"type": "IPAllocated", "status": "True", "reason": "Allocated", "message": "m"}
    allocated["lastTransitionTime"] = "2026-01-01T00:00:00Z"
    agent.api.merge(EGRESSES.path("e", subresource="status"), {"status": {"conditions": [allocated]}})

    found = await eventually(
        lambda: (agent.egress("e").get("status") or {}).get("egressNode") and agent.egress("e"),
        timeout=15,
        in_thread=True,
    )
    assert (found["status"]["egressNode"], found["status"]["egressIP"]) == ("node1", "1.1.1.1")
    assigned, other = found["status"]["conditions"]
    assert (assigned["type"], assigned["status"], assigned["reason"]) == ("IPAssigned", "True", "Assigned")
    assert other == allocated
    assert agent.world.hosts["node1"].links == {ip_address("1.1.1.1"): None}
    assert agent.gossip.key == KEY
    assert {name: str(ip) for name, ip in agent.gossip.peers.items()} == {"node2": "192.0.2.2"}

    path = GROUP_EVENTS.path(namespace="default")
    [event] = await eventually(lambda: agent.api.get(path).json["items"], timeout=15, in_thread=True)
    assert event["note"] == "Assigned Egress e with IP 1.1.1.1 on Node node1"
    assert (event["reason"], event["action"], event["type"]) == ("IPAssigned", "NodeAssignment", "Normal")
    assert event["regarding"]["uid"] == found["metadata"]["uid"]

    # Somebody else's word on the same is put right, and then nothing is written any more.
    agent.api.merge(EGRESSES.path("e", subresource="status"), {"status": {"egressNode": "node9"}})
    found = await eventually(
        lambda: (now := agent.egress("e"))["status"]["egressNode"] == "node1" and now,
        timeout=15,
        in_thread=True,
    )
    agent.api.create(EGRESSES.path(), manifest("Egress", "later", {**spec, "egressIP": "1.1.1.21"}))
    await eventually(
        lambda: (agent.egress("later").get("status") or {}).get("egressNode"), timeout=15, in_thread=True
    )
    assert agent.egress("e") == found


async def test_a_service_is_answered_for(agent: Agent) -> None:
    services = agent.api.namespace("shop") + "/services"
    for name, address, policy in (
        ("a-nodes", "192.0.2.2", "Cluster"),
        ("s", "1.1.1.21", "Cluster"),
        ("l", "1.1.1.1", "Local"),
    ):
        annotations = {"service.antrea.io/external-ip-pool": "pool"}
        ports = [{"port": 80}]
        agent.api.create(
            services,
            {
                "metadata": {"name": name, "annotations": annotations},
                "spec": {"type": "LoadBalancer", "externalTrafficPolicy": policy, "ports": ports},
            },
        )
        ingress = {"status": {"loadBalancer": {"ingress": [{"ip": address}]}}}
        assert agent.api.merge(f"{services}/{name}/status", ingress).status == 200
    await eventually(
        lambda: agent.addresses.answered == {ip_address("1.1.1.21")}, timeout=15, in_thread=True
    )  # l has no endpoints yet

    slices = "/apis/discovery.k8s.io/v1/namespaces/shop/endpointslices"
    part = {
        "metadata": {"name": "l-1", "labels": {"kubernetes.io/service-name": "l"}},
        "addressType": "IPv4",
        "endpoints": [{"addresses": ["10.0.0.1"], "nodeName": "node1", "conditions": {"ready": True}}],
    }
    agent.api.create(slices, part)
    await eventually(lambda: len(agent.addresses.answered) == 2, timeout=15, in_thread=True)
    part["endpoints"][0]["nodeName"] = "node2"  # type: ignore[index]
    agent.api.merge(f"{slices}/l-1", part)
    await eventually(lambda: agent.addresses.answered == {ip_address("1.1.1.21")}, timeout=15, in_thread=True)

    rows = agent.external_ips.answers["/serviceexternalip"]
    common = {"namespace": "shop", "externalIPPool": "pool"}
    local = {"serviceName": "l", "externalIP": "1.1.1.1", "assignedNode": "node2", **common}
    assert await rows({}) == [
        {"serviceName": "a-nodes", "externalIP": "192.0.2.2", **common},  # and it keeps it
        local,
        {"serviceName": "s", "externalIP": "1.1.1.21", "assignedNode": "node1", **common},
    ]
    assert await rows({"name": "l", "namespace": "shop"}) == [local]
    assert await rows({"namespace": "none"}) is None
    with pytest.raises(HandlerError) as refused:
        await rows({"name": "none"})
    assert refused.value.status == 404


async def test_the_members(agent: Agent) -> None:
    answer = agent.external_ips.answers["/memberlist"]
    await eventually(lambda: len(agent.gossip.alive) == 2, timeout=15, in_thread=True)
    assert await answer({}) == [
        {"nodeName": "node1", "ip": "192.0.2.1", "status": "Alive"},
        {"nodeName": "node2", "ip": "192.0.2.2", "status": "Alive"},
        {"nodeName": "node3", "ip": "192.0.2.3", "status": "Dead"},  # it has Windows
    ]


async def test_a_pod_waits_for_its_egress(agent: Agent) -> None:
    assert agent.external_ips.egress is not None
    await eventually(agent.external_ips.egress.synced.is_set, timeout=15, in_thread=True)
    agent.world.pod("node1", "new")
    before = len(agent.world.hosts["node1"].steps)
    await agent.external_ips.before_traffic("uid")
    assert len(agent.world.hosts["node1"].steps) > before


async def test_a_pod_waits_while_its_group_has_arrived_and_its_egress_has_not(agent: Agent) -> None:
    """The Egress may be strict. The group of a deleted Egress stays until a controller removes it."""
    ips = agent.external_ips
    await eventually(ips.egress.synced.is_set, timeout=15, in_thread=True)
    agent.world.pod("node1", "early")
    agent.world.groups["node1"].egress_groups["late"] = frozenset({("default", "early")})
    assert not await ips.before_traffic("")

    ips.egresses.update(b'{"metadata": {"name": "late"}, "spec": {"egressIP": "unreadable"}}')
    assert "late" in ips.egresses.malformed
    assert not await ips.before_traffic("")

    spec = {"appliedTo": {"podSelector": {}}, "egressIP": "1.1.1.77", "strictEnforcement": True}
    agent.api.create(EGRESSES.path(), manifest("Egress", "late", spec))
    await eventually(lambda: ips.before_traffic(""), timeout=15)

    agent.api.delete(EGRESSES.path("late"))
    await eventually(lambda: not ips.egresses.objects.get("late"), timeout=15)
    assert await ips.before_traffic("")


async def test_without_the_kubernetes_api_addresses_stay_and_move(mortal_api: LabApi, tmp_path: Path) -> None:
    async with running(mortal_api, tmp_path) as agent:
        for name, address in (("mine", "1.1.1.1"), ("others", "1.1.1.5")):
            spec = {"appliedTo": {"podSelector": {}}, "egressIP": address, "externalIPPool": "pool"}
            mortal_api.create(EGRESSES.path(), manifest("Egress", name, spec))
        host = agent.world.hosts["node1"]
        await eventually(lambda: agent.egress("mine").get("status"), timeout=15, in_thread=True)
        assert [str(ip) for ip in host.links] == ["1.1.1.1"]
        mortal_api.stop()
        agent.gossip.alive = frozenset({"node1"})
        for listener in agent.gossip.listeners:
            listener()
        await eventually(lambda: len(host.links) == 2, timeout=15, in_thread=True)
        agent.gossip.alive = frozenset({"node1", "node2"})
        for listener in agent.gossip.listeners:
            listener()
        await eventually(lambda: [str(ip) for ip in host.links] == ["1.1.1.1"], timeout=15, in_thread=True)


async def test_a_cordoned_node_stays_if_no_other_can_take_its_egress_ip(
    mortal_api: LabApi, tmp_path: Path
) -> None:
    mortal_api.merge(NODES.path("node1"), {"spec": {"unschedulable": True}})
    mortal_api.merge(
        NODES.path("node2"), {"metadata": {"annotations": {"node.antrea.io/max-egress-ips": "0"}}}
    )
    spec = {"appliedTo": {"podSelector": {}}, "egressIP": "1.1.1.1", "externalIPPool": "pool"}
    mortal_api.create(EGRESSES.path(), manifest("Egress", "e", spec))
    async with running(mortal_api, tmp_path) as agent:
        await eventually(lambda: agent.egress("e").get("status"), in_thread=True)
    assert not agent.gossip.left


async def test_an_excluded_node_gives_up_a_service_ip_unless_it_is_the_last(
    mortal_api: LabApi, tmp_path: Path
) -> None:
    api, label = mortal_api, {"metadata": {"labels": {EXCLUDE_LABEL: ""}}}
    services = api.namespace("shop") + "/services"
    metadata = {"name": "s", "annotations": {"service.antrea.io/external-ip-pool": "pool"}}
    api.create(services, {"metadata": metadata, "spec": {"type": "LoadBalancer", "ports": [{"port": 80}]}})
    api.merge(f"{services}/s/status", {"status": {"loadBalancer": {"ingress": [{"ip": "1.1.1.21"}]}}})
    api.merge(NODES.path("node2"), {"metadata": {"annotations": {EXCLUSION_ANNOTATION: "true"}}})
    async with running(api, tmp_path) as agent:
        await eventually(lambda: agent.addresses.answered)
        api.merge(NODES.path("node1"), label)
        await eventually(lambda: not agent.addresses.answered)
        api.merge(NODES.path("node2"), label)
        await eventually(lambda: agent.addresses.answered)
        [event] = await eventually(lambda: api.get(GROUP_EVENTS.path()).json["items"], in_thread=True)
        assert (event["reason"], event["regarding"]["name"]) == ("ExclusionIgnored", "node1")
