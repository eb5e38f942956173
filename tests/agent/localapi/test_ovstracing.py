"""/ovstracing: packets described by their ends, traced by a real Open vSwitch through our flows."""

from __future__ import annotations

import re
from collections.abc import AsyncIterator, Iterator
from dataclasses import replace
from pathlib import Path

import pytest
import pytest_asyncio

from agent.core.api.handlers import HandlerError
from agent.core.interfaces import InterfaceStore
from agent.datapath.ovs.bridge import OVSBridge
from agent.datapath.ovs.database import Database
from agent.datapath.pipeline.client import FlowProgrammer, PodConnectivity
from agent.features.localapi.ovstracing import OVSTracing
from agent.features.localapi.tracedpeers import PeerFinder
from client import kubeconfig
from client.rest import RestClient
from tests.lab.api.process import LabApi
from tests.support.ovs import OpenVSwitch, unique
from tests.support.podnet import BRIDGE, GATEWAY_PORT, PodNet

pytestmark = [pytest.mark.lab, pytest.mark.asyncio(loop_scope="module")]

TUNNEL_PORT = 32768
VIRTUAL = "dl_src=aa:bb:cc:dd:ee:ff,dl_dst=aa:bb:cc:dd:ee:ff"
GATEWAY = "82:75:0d:08:31:00"
A, B = "02:00:00:00:01:03", "02:00:00:00:01:04"


@pytest.fixture(scope="module")
def api(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LabApi]:
    """A Kubernetes API that knows the Pod far, and the Services web and headless."""
    api = LabApi(tmp_path_factory.mktemp("api"))
    api.start()
    try:
        pods = "/api/v1/namespaces/default/pods"
        spec: dict[str, object] = {"containers": [{"name": "c", "image": "i"}]}
        api.create(pods, {"metadata": {"name": "far"}, "spec": spec})
        addresses = ["10.77.2.3", "fd00:77:2::3"]
        status = {"podIP": addresses[0], "podIPs": [{"ip": ip} for ip in addresses]}
        assert api.merge(f"{pods}/far/status", {"status": status}).status == 200
        for name, ip in (("web", "10.96.0.80"), ("headless", "None")):
            spec = {"clusterIP": ip, "ports": [{"port": 80}]}
            api.create("/api/v1/namespaces/default/services", {"metadata": {"name": name}, "spec": spec})
        yield api
    finally:
        api.stop()


@pytest.fixture(scope="module")
def net(tmp_path_factory: pytest.TempPathFactory) -> Iterator[PodNet]:
    """The pods a and b on a bridge with a tunnel."""
    with (
        OpenVSwitch(tmp_path_factory.mktemp("o"), unique("aotr")) as ovs,
        PodNet(ovs, "aotr", versions=(4, 6)) as net,
    ):
        ovs.vsctl(
            "add-port", BRIDGE, "antrea-tun0", "--", "set", "interface", "antrea-tun0", "type=geneve",
            "options:remote_ip=flow", "options:key=flow", f"ofport_request={TUNNEL_PORT}",
        )  # fmt: skip
        for number, name in enumerate("ab", start=3):
            net.add_pod(name, number)
        yield net


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def tracing(
    api: LabApi, net: PodNet, tmp_path_factory: pytest.TempPathFactory
) -> AsyncIterator[OVSTracing]:
    node = replace(net.node, tunnel_ofport=TUNNEL_PORT)
    interfaces = InterfaceStore(host.interface for host in net.hosts.values() if host.interface)
    run_dir = net.ovs.run_dir
    programmer = FlowProgrammer(net.management_socket, node, tmp_path_factory.mktemp("run"), unixctl=run_dir)
    connectivity = PodConnectivity(programmer, node)
    connectivity.install_static()
    for interface in interfaces:
        connectivity.install_pod(interface)
    database = Database(str(run_dir))
    kube = RestClient(await kubeconfig.load(str(api.state / "kubeconfig")))
    try:
        await programmer.start()
        await programmer.synchronize()
        await database.connect()
        peers = PeerFinder(node, interfaces, OVSBridge(database, BRIDGE), kube)
        yield OVSTracing(BRIDGE, run_dir, node, peers)
    finally:
        await kube.close()
        await database.close()
        await programmer.stop()


async def test_between_two_pods_of_the_node(tracing: OVSTracing) -> None:
    trace = await tracing.answer(
        {"source": "default/a", "destination": "default/b", "flow": "tcp,tcp_dst=80"}
    )
    first, *lines = trace["result"].splitlines()
    assert first == (
        f"Flow: tcp,in_port=1,vlan_tci=0x0000,dl_src={A},dl_dst={B},nw_src=10.77.1.3,nw_dst=10.77.1.4,"
        "nw_tos=0,nw_ecn=0,nw_ttl=64,nw_frag=no,tp_src=0,tp_dst=80,tcp_flags=0"
    )
    assert 'bridge("br-int")' in lines
    assert "     -> output port is 2" in lines


@pytest.mark.parametrize(
    ("query", "flow"),
    [
        ({}, f"in_port={GATEWAY_PORT},dl_src={GATEWAY},dl_dst={GATEWAY},ip,nw_ttl=64"),
        ({"source": "default/a", "destination": "default/web"},
         f"in_port=1,dl_src={A},dl_dst={GATEWAY},ip,nw_ttl=64,nw_src=10.77.1.3,nw_dst=10.96.0.80"),
        ({"source": "default/far", "destination": "default/b", "flow": "udp, nw_ttl=3"},
         f"in_port={TUNNEL_PORT},{VIRTUAL},udp,nw_ttl=3,nw_src=10.77.2.3,nw_dst=10.77.1.4"),
        ({"source": "a-veth", "destination": "default/far", "addressFamily": "6", "flow": "tcp,tcp_dst=80"},
         f"in_port=1,dl_src={A},dl_dst={GATEWAY},tcp6,tcp_dst=80,nw_ttl=64,"
         "ipv6_src=fd00:77:1::3,ipv6_dst=fd00:77:2::3"),
        ({"source": "fd00::9", "destination": "default/b"},
         f"in_port={GATEWAY_PORT},dl_src={GATEWAY},dl_dst={B},ipv6,nw_ttl=64,ipv6_src=fd00::9,"
         "ipv6_dst=fd00:77:1::4"),
        ({"port": "default/b", "flow": "icmp,nw_src=10.0.0.1"},
         f"in_port=2,dl_src={B},dl_dst={GATEWAY},icmp,nw_src=10.0.0.1,nw_ttl=64"),
        ({"port": "antrea-tun0", "destination": "antrea-gw0"},
         f"in_port={TUNNEL_PORT},{VIRTUAL},ip,nw_ttl=64,nw_dst=10.77.1.1"),
        ({"port": "a-veth", "flow": "arp"}, f"in_port=1,dl_src={A},dl_dst={GATEWAY},arp"),
    ],
)  # fmt: skip
async def test_what_is_traced(query: dict[str, str], flow: str, tracing: OVSTracing) -> None:
    assert await tracing.flow(query) == flow
    assert (await tracing.answer(query))["result"].startswith("Flow: ")


@pytest.mark.parametrize(
    ("query", "status", "text"),
    [
        ({"flow": "tcp;rm"}, 400, "invalid flow format"),
        ({"flow": "tcp,in_port=1"}, 400, "duplicated 'in_port' in flow"),
        ({"source": "10.0.0.1", "flow": "tcp,nw_src=10.0.0.2"}, 400, "duplicated 'nw_src' in flow"),
        ({"destination": "10.0.0.1", "flow": "tcp,nw_dst=10.0.0.2"}, 400, "duplicated 'nw_dst' in flow"),
        ({"destination": "10.0.0.1", "flow": "arp"}, 400, "a flow with 'arp' has neither source .*"),
        ({"addressFamily": "5"}, 400, "invalid address family '5': it must be 4 or 6"),
        ({"flow": "nonsense"}, 400, "Open vSwitch does not take the flow .*nonsense.*"),
        ({"port": "default/far"}, 404, "input port not found"),
        ({"port": "nope"}, 404, "input port not found"),
        ({"source": "cli-0"}, 404, "OVS port cli-0 not found"),
        ({"source": "fe80::1%x,in_port=5"}, 404, "OVS port fe80::1%x,in_port=5 not found"),
        ({"source": "default/nope"}, 404, "Pod default/nope not found"),
        ({"source": "default/web"}, 404, "Pod default/web not found"),
        ({"source": "default/a,b"}, 404, "Pod default/a,b not found"),
        ({"destination": "service/default/a"}, 404, "Service not found"),
        ({"destination": "default/nope"}, 404, "Service not found"),
        ({"destination": "default/headless"}, 404, "Service default/headless has no IP address of version 4"),
        ({"source": "10.0.0.1", "addressFamily": "6"}, 404, "10.0.0.1 has no IP address of version 6"),
    ],
)  # fmt: skip
async def test_what_is_refused(query: dict[str, str], status: int, text: str, tracing: OVSTracing) -> None:
    with pytest.raises(HandlerError) as refused:
        await tracing.answer(query)
    assert refused.value.status == status
    assert re.fullmatch(text, str(refused.value), re.DOTALL)


async def test_without_vswitchd(tracing: OVSTracing, tmp_path: Path) -> None:
    blind = OVSTracing(BRIDGE, tmp_path, tracing.node, tracing.peers)
    with pytest.raises(HandlerError, match="OVS flow tracing failed"):
        await blind.answer({})
