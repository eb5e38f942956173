"""Services that the agents balance, without any kube-proxy: real packets from pods, nodes and outside.

All tests share a lab with two nodes, IPv4, IPv6, proxyAll and the image's Open vSwitch."""

from __future__ import annotations

import asyncio
import itertools
import socket
import subprocess
from collections.abc import AsyncIterator, Iterator, Mapping
from contextlib import ExitStack

import pytest

from client.resources import NODES
from lab.addressing import OUTSIDE
from lab.handle import Lab
from lab.pods import pod
from lab.probing import Prober
from tests.e2e.conntracksettings import (
    test_half_closed_connections_are_tracked_for_an_hour,
    test_restarted_agent_raises_conntrack_timeouts_and_lowers_none,
    test_userspace_conntrack_settings_are_only_raised_and_outlive_vswitchd,
)
from tests.e2e.hostdamage import test_what_somebody_takes_from_a_node_is_put_back
from tests.e2e.servicelab import ServiceLab, conversations
from tests.e2e.test_restarts import (
    PORT,
    kill_and_wait,
    list_messages,
    received_mods,
    settled_mods,
    wait_until_connections_are_known,
)
from tests.support.lab import command, running_lab
from tests.support.patience import stretched
from tests.support.podnet import inside
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(600)]

REFUSED, UNREACHABLE, LOST = "refused", "unreachable", "timeout"
__all__ = [
    "test_half_closed_connections_are_tracked_for_an_hour",
    "test_restarted_agent_raises_conntrack_timeouts_and_lowers_none",
    "test_userspace_conntrack_settings_are_only_raised_and_outlive_vswitchd",
    "test_what_somebody_takes_from_a_node_is_put_back",
]

NODE_IPS = {"node-1": ("172.31.0.1", "fd00:31::1"), "node-2": ("172.31.0.2", "fd00:31::2")}
EXTERNAL = "203.0.113.7"  # somebody's outside of the cluster, who leads it to node-1
AFTERWARDS = 2.0  # seconds after a restart in which an agent that found a difference would have sent it


@pytest.fixture(scope="module")
def lab(image_ovs) -> Iterator[Lab]:
    gates = {"LoadBalancerModeDSR": True, "NodeNetworkPolicy": True}
    with running_lab("svc", nodes=2, family="dual", proxy_all=True, feature_gates=gates) as lab:
        yield lab


@pytest.fixture
async def world(lab: Lab) -> AsyncIterator[ServiceLab]:
    async with lab.client() as client:
        with Prober(lab.directory.probe_ports) as prober:
            made = ServiceLab(lab, client, prober)
            await made.prepare()
            yield made


async def test_a_restart_of_the_agent_costs_no_packet(world: ServiceLab) -> None:
    """The first test: of ranges of ClusterIPs agents know the widest that they have seen, so that Services
    which are gone would make a difference."""
    lab = world.lab
    ports = [{"name": each, "protocol": each.upper(), "port": PORT} for each in ("tcp", "udp")]
    async with world.service("echo", app="stranger", ports=ports) as echo, world.service("web") as web:
        await world.expect("client", web.ips, {"one", "two"})
        list_messages(lab, "node-1")
        before = await settled_mods(lab, "node-1")
        with conversations(world.pods["client"], world.pods["stranger"], echo.ips[0]) as talking:
            connecting = world.stream("client", web.ips[0])
            async with world.new_agent("node-1"):
                await asyncio.to_thread(kill_and_wait, lab, "node-1/antrea-agent")
            await asyncio.sleep(AFTERWARDS)
            assert received_mods(lab, "node-1")[len(before) :] == []
            connecting.stop()
            assert [each for each in connecting.results() if not each.allowed] == []
            for each in talking:
                found = await asyncio.to_thread(each.end)
                assert found["echoed"] == found["sent"], f"{each.name} lost messages: {found}"


async def test_pods_reach_endpoints_on_all_nodes(world: ServiceLab) -> None:
    async with world.service("web") as web:
        for protocol in ("TCP", "UDP"):
            await world.expect("client", web.ips, {"one", "two"}, protocol=protocol)
        await world.expect("one", web.ips, {"one", "two"})  # itself among them


async def test_the_lab_probes_services_by_name(world: ServiceLab) -> None:
    async with world.service("web", app="client", type="NodePort") as web:
        for ips in NODE_IPS.values():
            await world.expect("outside", ips, {"client"}, port=web.node_ports["TCP"], times=2)
        for way in (("stranger", "service/web:80"), ("outside", f"172.31.0.1:{web.node_ports['TCP']}")):
            probe = [command("antrea-lab"), "probe", "--name", world.lab.name, "--timeout=30", *way]
            done = await asyncio.to_thread(subprocess.run, probe, capture_output=True, text=True)
            assert "allowed (by default/client)" in done.stdout, done


async def test_where_nobody_answers_the_client_is_told(world: ServiceLab) -> None:
    async with world.service("none", app="nobody") as none:
        await world.expect("client", none.ips, {REFUSED}, times=2)
        await world.expect("client", none.ips, {UNREACHABLE}, protocol="UDP", times=2)
        await world.expect("node-1", none.ips, {REFUSED}, times=2)


async def test_a_client_keeps_its_endpoint(world: ServiceLab) -> None:
    async with world.service("kept", sessionAffinity="ClientIP") as kept:
        for ip in kept.ips:
            await world.expect("client", [ip], {await world.only_answer("client", ip)})


@pytest.mark.packets("TopologyAwareHints", "ServiceTrafficDistribution", "PreferSameTrafficDistribution")
async def test_endpoint_hints_select_by_node_and_then_by_zone(world: ServiceLab) -> None:
    """The lab's API writes no hints, so the test writes the EndpointSlice."""

    async def set_zone(zone: str | None) -> None:
        labels = {"topology.kubernetes.io/zone": zone}
        await world.client.patch(NODES.path("node-1"), {"metadata": {"labels": labels}})

    hints = {
        "one": {"forZones": [{"name": "west"}], "forNodes": [{"name": "node-1"}]},
        "two": {"forZones": [{"name": "east"}], "forNodes": [{"name": "node-2"}]},
    }

    def endpoint_slice(*kinds: str) -> dict[str, object]:
        return {
            "apiVersion": "discovery.k8s.io/v1",
            "kind": "EndpointSlice",
            "metadata": {"name": "hinted", "labels": {"kubernetes.io/service-name": "hinted"}},
            "addressType": "IPv4",
            "ports": [{"name": "tcp", "port": 80}],
            "endpoints": [
                {"addresses": [world.pods[name].ip(4)], "hints": {kind: given[kind] for kind in kinds}}
                for name, given in hints.items()
            ],
        }

    await set_zone("east")
    try:
        async with world.service("hinted", selector={}, ipFamilyPolicy="SingleStack") as service:
            async with world.given(endpoint_slice("forZones")):
                await world.expect("client", service.ips, {"two"})
                await world.expect("stranger", service.ips, {"one", "two"})  # its Node has no zone
            async with world.given(endpoint_slice("forZones", "forNodes")):
                await world.expect("client", service.ips, {"one"})
    finally:
        await set_zone(None)


async def test_a_local_service_stays_on_the_node(world: ServiceLab) -> None:
    async with world.service("near", internalTrafficPolicy="Local") as near:
        await world.expect("client", near.ips, {"one"})
        await world.expect("stranger", near.ips, {"two"})
    async with world.service("far", app="stranger", internalTrafficPolicy="Local") as far:
        await world.expect("client", far.ips, {REFUSED}, times=2)


@pytest.mark.packets("CleanupStaleUDPSvcConntrack")
@pytest.mark.parametrize(("deleted", "left"), [("one", "two"), ("two", "one")], ids=["local", "remote"])
async def test_udp_connection_switches_endpoints_when_its_pod_is_deleted(
    world: ServiceLab, deleted: str, left: str
) -> None:
    """The clients keep their source ports, so their conntrack entries would never expire."""
    async with world.service("web", type="ClusterIP") as web:
        await world.expect("client", web.ips, {"one", "two"})
        with world.udp_clients("client", web.ips[0]) as ask:
            await eventually(ask, equals={"one", "two"}, timeout=20, interval=0)
            await world.client.delete(f"/api/v1/namespaces/default/pods/{deleted}")
            await eventually(ask, equals={left}, timeout=20, interval=0)


@pytest.mark.packets("AntreaProxy", "EndpointSlice")
async def test_policies_recognize_services(world: ServiceLab) -> None:
    """The same pods stay within reach by their own addresses and by another Service."""
    drop = {"action": "Drop", "toServices": [{"name": "web", "namespace": "default"}]}
    policy = {
        "apiVersion": "crd.antrea.io/v1beta1",
        "kind": "ClusterNetworkPolicy",
        "metadata": {"name": "not-to-web"},
        "spec": {
            "priority": 1,
            "appliedTo": [{"podSelector": {"matchLabels": {"app": "client"}}}],
            "egress": [drop],
        },
    }
    async with world.service("web") as web, world.service("other") as other, world.given(policy):
        for protocol in ("TCP", "UDP"):
            await world.expect("client", web.ips, {LOST}, protocol=protocol, times=4)
        await world.expect("client", other.ips, {"one", "two"})
        await world.expect("client", world.pods["one"].ips, {"one"}, times=2)
        await world.expect("stranger", web.ips, {"one", "two"})


async def test_policies_may_be_applied_to_services(world: ServiceLab) -> None:
    """They keep people outside away from its NodePort, at every node, and from its external addresses."""
    sender = {"ipBlock": {"cidr": f"{OUTSIDE[4]}/32"}}
    policy = {
        "apiVersion": "crd.antrea.io/v1beta1",
        "kind": "ClusterNetworkPolicy",
        "metadata": {"name": "not-from-outside"},
        "spec": {
            "priority": 1,
            "appliedTo": [{"service": {"name": "web", "namespace": "default"}}],
            "ingress": [{"action": "Drop", "from": [sender]}],
        },
    }
    ips = [ips[0] for ips in NODE_IPS.values()]
    async with (
        world.service("web", type="NodePort", externalIPs=[EXTERNAL]) as web,
        world.service("other", type="NodePort") as other,
    ):
        async with world.given(policy):
            await world.expect("outside", ips, {LOST}, port=web.node_ports["TCP"], times=4)
            with world.led_to_node_1(EXTERNAL):
                await world.expect("outside", [EXTERNAL], {LOST})
            # Nor does the second packet of a connection get through, a second after the first one.
            again = await world.answers("outside", ips, web.node_ports["TCP"], times=4, silence=2.5)
            assert set().union(*again.values()) == {LOST}
            await world.expect("outside", ips, {"one", "two"}, port=other.node_ports["TCP"])
            await world.expect("node-1", ips, {"one", "two"}, port=web.node_ports["TCP"])
        await world.expect("outside", ips, {"one", "two"}, port=web.node_ports["TCP"])


async def test_who_is_allowed_at_a_service_reaches_endpoints_everywhere(world: ServiceLab) -> None:
    """Also those on other nodes than the one that was asked, and programs of nodes."""
    host = pod("default/host", {"app": "host"}, (("TCP", 8080),), node="node-2", hostNetwork=True)
    sender = {"ipBlock": {"cidr": f"{OUTSIDE[4]}/32"}}
    policy = {
        "apiVersion": "crd.antrea.io/v1beta1",
        "kind": "ClusterNetworkPolicy",
        "metadata": {"name": "from-outside"},
        "spec": {
            "priority": 1,
            "appliedTo": [{"service": {"name": name, "namespace": "default"}} for name in ("web", "host")],
            "ingress": [
                {
                    "action": "Allow",
                    "from": [sender, {"ipBlock": {"cidr": "10.0.0.0/8"}}],
                    "ports": [{"protocol": "TCP"}],
                },
                {"action": "Drop", "from": [sender]},
            ],
        },
    }
    ips = [ips[0] for ips in NODE_IPS.values()]
    ports = [{"port": 80, "targetPort": 8080}]
    async with (
        world.given(host, policy),
        world.service("web", type="NodePort") as web,
        world.service("host", app="host", type="NodePort", ports=ports) as program,
    ):
        await world.expect("outside", ips, {LOST}, port=web.node_ports["UDP"], protocol="UDP", times=4)
        await world.expect("outside", ips, {"one", "two"}, port=web.node_ports["TCP"])
        await world.expect("node-1", ips, {"one", "two"}, port=web.node_ports["TCP"])  # from its gateway
        await world.expect("outside", ips, {"host"}, port=program.node_ports["TCP"], times=4)


async def test_who_is_rejected_hears_it_from_the_service(world: ServiceLab) -> None:
    """From the address that was asked, wherever the endpoint is, and whoever else would reject."""

    def rejecting(name: str, whom: Mapping[str, object], **rules: object) -> dict[str, object]:
        return {
            "apiVersion": "crd.antrea.io/v1beta1",
            "kind": "ClusterNetworkPolicy",
            "metadata": {"name": name},
            "spec": {"priority": 1, "appliedTo": [whom], **rules},
        }

    client, web = ({"podSelector": {"matchLabels": {"app": each}}} for each in ("client", "web"))
    by_name = {"toServices": [{"name": "web", "namespace": "default"}]}
    from_outside = {"ipBlock": {"cidr": f"{OUTSIDE[4]}/32"}}
    out = rejecting("out", client, egress=[{"action": "Reject", "to": [web]}])
    out_by_name = rejecting("out-by-name", client, egress=[{"action": "Reject", **by_name}])
    into = rejecting("into", web, ingress=[{"action": "Reject", "from": [client]}])
    at_service = rejecting(
        "at-service",
        {"service": by_name["toServices"][0]},
        ingress=[{"action": "Reject", "from": [from_outside]}],
    )
    ips = [ips[0] for ips in NODE_IPS.values()]
    async with world.service("web", type="NodePort") as service:
        for policies in ((out,), (into,), (out, into), (out_by_name,)):
            async with world.given(*policies):
                for protocol, wanted in (("TCP", REFUSED), ("UDP", UNREACHABLE)):
                    await world.expect("client", service.ips, {wanted}, protocol=protocol, times=8)
        async with world.given(at_service):
            for protocol, wanted in (("TCP", REFUSED), ("UDP", UNREACHABLE)):
                port = service.node_ports[protocol]
                await world.expect("outside", ips, {wanted}, port=port, protocol=protocol, times=8)


async def test_nodes_and_others_reach_services(world: ServiceLab) -> None:
    everywhere = [ip for ips in NODE_IPS.values() for ip in ips]
    async with world.service("web", type="NodePort", externalIPs=[EXTERNAL]) as web:
        with world.led_to_node_1(EXTERNAL):
            for who in ("node-1", "outside"):
                await world.expect(who, [EXTERNAL], {"one", "two"})
        for node in NODE_IPS:
            await world.expect(node, web.ips, {"one", "two"})
        for who in ("outside", "node-1", "client"):
            for protocol, port in web.node_ports.items():
                await world.expect(who, everywhere, {"one", "two"}, port=port, protocol=protocol)
        await world.expect("node-1", ["127.0.0.1"], {"one", "two"}, port=web.node_ports["TCP"])


@pytest.mark.packets("LoadBalancerModeDSR")
async def test_answers_may_go_back_directly(world: ServiceLab) -> None:
    """Node 1 takes the packets in, the endpoint is on node 2. In the mode dsr node 1 sees no answers."""
    ports = [{"name": "udp", "protocol": "UDP", "port": PORT}]
    for mode, address in (("nat", "10.10.1.1"), ("dsr", OUTSIDE[4])):
        chosen = {"service.antrea.io/load-balancer-mode": mode}
        external = {"annotations": chosen, "externalIPs": [EXTERNAL]}
        with world.led_to_node_1(EXTERNAL):
            async with world.service(mode, **external) as web:
                await world.expect("outside", [EXTERNAL], {"one", "two"})
                await world.expect("client", web.ips, {"one", "two"})
            async with world.service(mode, app="stranger", ports=ports, **external):
                assert await world.known_as("outside", "stranger", EXTERNAL, PORT) == address


async def test_large_datagrams_arrive_whole(world: ServiceLab) -> None:
    """Also the first ones of a connection, through the tunnel and from outside."""
    ports = [{"name": "tcp", "port": 80}, {"name": "udp", "protocol": "UDP", "port": PORT}]
    large = bytes(range(256)) * 15
    async with world.service("large", app="stranger", ports=ports, type="NodePort") as service:
        node_ips, node_ports = NODE_IPS["node-1"], service.node_ports
        await world.expect("client", service.ips, {"stranger"}, times=1)
        await world.expect("outside", node_ips, {"stranger"}, port=node_ports["TCP"], times=1)
        for ip in service.ips:
            await world.known_as("client", "stranger", ip, PORT, question=large)
        for ip in node_ips:
            await world.known_as("outside", "stranger", ip, PORT, node_ports["UDP"], question=large)


async def test_endpoints_may_be_programs_of_nodes(world: ServiceLab) -> None:
    """Their answers have to come back through the bridge that has chosen them, whoever asks from where."""
    host = pod("default/host", {"app": "host"}, (("TCP", 8080),), node="node-2", hostNetwork=True)
    ports = [{"port": 80, "targetPort": 8080}]
    async with world.given(host), world.service("host", app="host", type="NodePort", ports=ports) as service:
        for who in ("client", "stranger", "node-1", "node-2"):
            await world.expect(who, service.ips, {"host"}, times=4)
        for node in NODE_IPS.values():
            await world.expect("outside", node, {"host"}, port=service.node_ports["TCP"], times=4)


@pytest.mark.packets("ServiceExternalIP")
async def test_load_balancers_find_the_nodes_with_endpoints(world: ServiceLab) -> None:
    """With externalTrafficPolicy Local a node answers with its own endpoints, and says whether it has any.
    The address is one of an ExternalIPPool: neighbours find the node that has it."""
    address = "172.31.0.200"
    pool = {
        "apiVersion": "crd.antrea.io/v1beta1",
        "kind": "ExternalIPPool",
        "metadata": {"name": "outside"},
        "spec": {"ipRanges": [{"start": address, "end": address}], "nodeSelector": {}},
    }
    local = {"type": "LoadBalancer", "externalTrafficPolicy": "Local"}
    in_pool = {"service.antrea.io/external-ip-pool": "outside"}
    async with world.given(pool), world.service("app", app="client", annotations=in_pool, **local) as app:
        for who in ("outside", "stranger", "node-2"):
            await world.expect(who, [address], {"client"}, times=4)
        port, health = app.node_ports["TCP"], app.document["spec"]["healthCheckNodePort"]
        # A node also refuses connections before it has the Service, so wait for the health checks first.
        await world.expect_http_status(NODE_IPS["node-1"][0], health, 200)
        await world.expect_http_status(NODE_IPS["node-2"][0], health, 503)
        await world.expect("outside", NODE_IPS["node-1"], {"client"}, port=port, times=4)
        await world.expect("outside", NODE_IPS["node-2"], {REFUSED}, port=port, times=2)
        assert await world.http_status(NODE_IPS["node-1"][0], 10256, "/healthz") == 200


async def test_load_balancers_let_in_whom_the_service_names(world: ServiceLab) -> None:
    """loadBalancerSourceRanges, as kube-proxy reads them: for the load balancer's addresses, by family, and
    for clients in the cluster as well."""
    address = "203.0.113.8"
    networks = {
        "outside": f"{OUTSIDE[4]}/32",
        "stranger": "10.10.2.0/24",
        "node-2": f"{NODE_IPS['node-2'][0]}/32",
    }
    async with world.service("some", app="client", type="LoadBalancer") as service:
        path = "/api/v1/namespaces/default/services/some"

        async def patch(document: dict[str, object], where: str = path) -> None:
            await world.client.request(
                "PATCH", where, body=document, content_type="application/merge-patch+json"
            )

        # The lab leads the world outside there, as a load balancer would.
        await patch({"status": {"loadBalancer": {"ingress": [{"ip": address}]}}}, f"{path}/status")
        for chosen in ((), ("outside",), ("stranger", "node-2")):
            await patch({"spec": {"loadBalancerSourceRanges": [networks[who] for who in chosen]}})
            for who in networks:
                wanted = "client" if who in chosen or not chosen else LOST
                await world.expect(who, [address], {wanted}, times=4)
            await world.expect("outside", NODE_IPS["node-1"], {"client"}, port=service.node_ports["TCP"])


async def test_tcp_connections_keep_their_translation_when_vswitchd_is_killed(world: ServiceLab) -> None:
    """Whoever speaks first afterwards: to a ClusterIP, from the endpoint itself, and to a NodePort."""
    lab, patience = world.lab, stretched(10)
    ports = [{"name": "tcp", "port": 80}, {"name": "talk", "port": 81, "targetPort": PORT}]
    async with world.service("talk", app="stranger", type="NodePort", ports=ports) as service:
        probed, port = (each["nodePort"] for each in service.document["spec"]["ports"])
        ways = [(who, (ip, 81)) for who in ("client", "stranger") for ip in service.ips]
        ways += [("outside", (ip, port)) for ip in NODE_IPS["node-1"]]
        for who in ("client", "stranger"):
            await world.expect(who, service.ips, {"stranger"}, times=1)
        await world.expect("outside", NODE_IPS["node-1"], {"stranger"}, port=probed, times=1)
        with ExitStack() as stack:
            with inside(world.namespace("stranger")):
                server = socket.create_server(("", PORT), family=socket.AF_INET6, dualstack_ipv6=True)
            stack.enter_context(server).settimeout(patience)
            pairs = {}
            for (who, address), first in itertools.product(ways, ("client", "server")):
                with inside(world.namespace(who)):
                    client = stack.enter_context(socket.create_connection(address, patience))
                served = stack.enter_context(server.accept()[0])
                served.settimeout(patience)
                pairs[who, address, first] = (client, served) if first == "client" else (served, client)
            for node in NODE_IPS:
                await asyncio.to_thread(wait_until_connections_are_known, lab, node)
            for node in NODE_IPS:
                await asyncio.to_thread(kill_and_wait, lab, f"{node}/ovs-vswitchd")
            await world.expect("client", service.ips, {"stranger"}, times=1)
            broken = {}
            for way, (one, other) in pairs.items():
                try:
                    for speaker, listener in ((one, other), (other, one)):
                        speaker.send(b"?")
                        assert listener.recv(1) == b"?"
                except OSError as error:
                    broken[way] = error
            assert broken == {}


async def test_udp_connections_end_with_a_service_that_was_deleted_while_the_agent_was_down(
    world: ServiceLab,
) -> None:
    """The previous agent's flows keep balancing until the new agent has synced all its features."""
    lab, agent = world.lab, "node-1/antrea-agent"
    with ExitStack() as stack:
        async with world.service("web", type="ClusterIP") as web:
            await world.expect("client", web.ips, {"one", "two"})
            ask = stack.enter_context(world.udp_clients("client", web.ips[0]))
            await eventually(ask, equals={"one", "two"}, timeout=20, interval=0)
            await asyncio.to_thread(lab.stop_process, agent)

        async def balanced() -> bool:
            await ask()
            dump = await asyncio.to_thread(lab.run_on_node, "node-1", ["ovs-appctl", "dpctl/dump-conntrack"])
            entries = [line for line in dump.stdout.splitlines() if line.startswith("udp,")]
            return any(f"dst={web.ips[0]}," in line and f"src={web.ips[0]}," not in line for line in entries)

        try:
            assert await balanced()
        finally:
            await asyncio.to_thread(lab.start_process, agent)
        await eventually(balanced, equals=False, interval=0)
