"""The agent follows the addresses, Pod CIDRs and MTU of its Node without help."""

import json
import socket
import subprocess
from functools import partial

import pytest
import pytest_asyncio

from agent.core.cni.history import FILE
from agent.net import dns
from apis.antrea.drops import DropReason
from client.resources import AGENT_INFOS, CLUSTER_POLICIES, PODS
from lab import apply, inventory, pods
from lab.addressing import OUTSIDE
from tests.agent.packets import dnsserver
from tests.e2e.requests import expect, request, run
from tests.e2e.test_egress import API, pool_and_egress
from tests.support.drops import dropping
from tests.support.lab import command, running_lab
from tests.support.patience import stretched
from tests.support.podnet import inside
from tests.support.waiting import API_ERRORS, eventually

pytestmark = [pytest.mark.lab, pytest.mark.asyncio(loop_scope="module")]

EGRESS_IP, CLUSTER_DNS, LOCAL_DNS = "172.31.0.100", "10.96.0.10", "169.254.20.10"


class Cluster:
    """The Pod ``client`` on node-1 has an Egress on node-2, where ``server`` runs."""

    def __init__(self, lab, kube):
        self.lab, self.kube = lab, kube

    async def create(self, *documents):
        await apply.apply_all(self.kube, list(documents))

    async def pod(self, name):
        [found] = await self.lab.wait_pods_ready(self.kube, [f"default/{name}"], stretched(60))
        return found

    async def assert_connected(self, name="server"):
        client, server = await self.pod("client"), await self.pod(name)
        for ip in server.ips:
            await expect(server.key, client.netns, ip)
        await expect(EGRESS_IP, client.netns, OUTSIDE[4])

    async def wait_info(self, part, expected):
        """Wait until a part of node-2's AntreaAgentInfo has the expected value."""

        async def read():
            return part(json.loads(await self.kube.get(AGENT_INFOS.path("node-2"))))

        await eventually(read, equals=expected, timeout=60, ignoring=(*API_ERRORS, KeyError))


def problem(info):
    [health] = [each for each in info["agentConditions"] if each["type"] == "AgentHealthy"]
    return "" if health["status"] == "True" else health["message"]


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def cluster(tmp_path_factory):
    config = tmp_path_factory.mktemp("changes") / "antrea-agent.conf"
    config.write_text("antreaProxy: {skipServices: [kube-system/kube-dns]}\ndnsServerOverride: 127.0.0.1:9\n")
    with running_lab("changes", family="dual", agent_config=config) as lab:
        async with lab.client() as kube:
            made = Cluster(lab, kube)
            await made.create(
                pods.pod("client", {"app": "client"}, node="node-1"),
                pods.pod("server", node="node-2"),
                *pool_and_egress("client", EGRESS_IP, {"matchLabels": {"kubernetes.io/hostname": "node-2"}}),
            )
            await made.assert_connected()
            yield made


def resolve(client_netns, host_netns, server):
    """Send one query from a Pod to a server on the host, and return the Pod's copy of the response."""
    with inside(host_netns):
        cache = socket.socket(type=socket.SOCK_DGRAM)
    with inside(client_netns):
        client = socket.socket(type=socket.SOCK_DGRAM)
    with cache, client:
        for each in (cache, client):
            each.settimeout(stretched(1))
        cache.bind((server, 53))
        client.sendto(dns.question(1, "www.example.test", 1), (server, 53))
        question, sender = cache.recvfrom(512)
        cache.sendto(dnsserver.answer(question, {"www.example.test": [OUTSIDE[4]]}), sender)
        return client.recv(512)


def explain(lab, server):
    """Return the verdict and the destinations of the client's DNS query."""
    words = [command("antctl"), "-k", lab.kubeconfig, "explain", "client", f"{server}:53/udp", "-o", "json"]
    status = json.loads(subprocess.run(words, stdout=subprocess.PIPE, check=False).stdout)["status"]
    return status["verdict"], [path.get("destination") for path in status.get("paths", ())]


async def test_a_node_local_dns_cache_works_with_an_egress_and_fqdn_rules(cluster):
    client, host = await cluster.pod("client"), str(cluster.lab.node_netns("node-1"))
    for ip in (LOCAL_DNS, CLUSTER_DNS):  # the addresses and rules that the cache sets up
        run(
            host,
            f"ip address add {ip} dev lo",
            f"iptables -t raw -A PREROUTING -d {ip} -p udp --dport 53 -j NOTRACK",
            f"iptables -t raw -A OUTPUT -s {ip} -p udp --sport 53 -j NOTRACK",
        )
    service = {"clusterIP": CLUSTER_DNS, "ports": [{"port": 53, "protocol": "UDP"}]}
    rules = [
        {"action": "Allow", "to": [{"ipBlock": {"cidr": f"{ip}/32"}} for ip in (LOCAL_DNS, CLUSTER_DNS)]},
        {"action": "Allow", "to": [{"fqdn": "*.example.test"}]},
        {"action": "Reject"},
    ]
    policy = {"priority": 1, "appliedTo": [{"podSelector": {}}], "egress": rules}
    kube_dns = {"name": "kube-dns", "namespace": "kube-system"}
    await cluster.create(
        {"apiVersion": "v1", "kind": "Service", "metadata": kube_dns, "spec": service},
        {"apiVersion": API, "kind": "ClusterNetworkPolicy", "metadata": {"name": "names"}, "spec": policy},
    )
    try:
        await expect("ConnectionRefusedError", client.netns, OUTSIDE[4])
        for ip in (LOCAL_DNS, CLUSTER_DNS):
            await eventually(partial(resolve, client.netns, host, ip), ignoring=(OSError,))
            await eventually(partial(explain, cluster.lab, ip), equals=("Allowed", [{"node": "node-1"}]))
        await expect(EGRESS_IP, client.netns, OUTSIDE[4])
    finally:
        await cluster.kube.delete(CLUSTER_POLICIES.path("names"))


async def test_pods_get_other_addresses_after_a_reboot(cluster):
    """A Node that is cut off would send a Service's traffic to the new owner of an endpoint's address."""
    old, history = await cluster.pod("server"), cluster.lab.directory.node("node-2").state / FILE
    await eventually(lambda: history.exists() and all(f'"{ip}"' in history.read_text() for ip in old.ips))
    cluster.lab.reboot("node-2")

    async def has_other_addresses():
        return set((await cluster.pod("server")).ips).isdisjoint(old.ips)

    await eventually(has_other_addresses, timeout=120, ignoring=API_ERRORS)
    await cluster.assert_connected()


async def test_new_pods_wait_for_the_nodes_new_address_and_the_egress_follows_it(cluster):
    process = cluster.lab.process("node-2/antrea-agent")["pid"]
    cluster.lab.run_on_node("node-2", ["ip", "address", "del", "172.31.0.2/16", "dev", "br-phy"])
    await cluster.wait_info(lambda info: "lost its IPv4 transport address" in problem(info), True)
    await cluster.create(pods.pod("late", node="node-2"))

    async def is_refused():
        return "lost its IPv4" in (await inventory.pod_warnings(cluster.kube)).get("default/late", "")

    await eventually(is_refused)
    cluster.lab.run_on_node("node-2", ["ip", "address", "add", "172.31.0.2/16", "dev", "br-phy"])
    addresses = set(cluster.lab.change_address("node-2"))
    await cluster.wait_info(
        lambda info: {each.partition("/")[0] for each in info["networkInfo"]["transportInterfaceIPs"]},
        addresses,
    )
    await cluster.assert_connected()
    await cluster.assert_connected("late")
    assert cluster.lab.process("node-2/antrea-agent")["pid"] == process
    await cluster.kube.delete(PODS.path("late", "default"))


async def test_running_pods_follow_the_mtu_of_the_transport_interface(cluster):
    server, lab = await cluster.pod("server"), cluster.lab
    network = json.loads(await cluster.kube.get(AGENT_INFOS.path("node-2")))["networkInfo"]
    for reduction in (100, 0):
        mtu, pod_mtu = network["transportInterfaceMTU"] - reduction, network["podMTU"] - reduction
        lab.run_on_node("node-2", ["ovs-vsctl", "set", "interface", "br-phy", f"mtu_request={mtu}"])
        await cluster.wait_info(lambda info: info["networkInfo"]["podMTU"], pod_mtu)
        for version in (4, 6):
            [route] = json.loads(run(server.netns, f"ip -{version} -j route show default"))
            assert route.get("metrics") == ([{"mtu": pod_mtu}] if reduction else None)
        await cluster.assert_connected()


async def test_the_agent_keeps_running_with_an_mtu_that_is_too_small_for_ipv6(cluster):
    network = json.loads(await cluster.kube.get(AGENT_INFOS.path("node-2")))["networkInfo"]
    too_small = (
        "A Pod MTU of 1279 is too small for IPv6: raise the transport interface's MTU to at least 1350."
    )
    for mtu, expected in (1349, too_small), (network["transportInterfaceMTU"], ""):
        cluster.lab.run_on_node("node-2", ["ovs-vsctl", "set", "interface", "br-phy", f"mtu_request={mtu}"])
        await cluster.wait_info(problem, expected)
        await cluster.assert_connected()


async def test_a_new_pod_cidr_is_used_and_pods_of_the_old_one_are_reported(cluster):
    old = await cluster.pod("server")
    cidrs = cluster.lab.reregister("node-2", keep_pods=True)
    flows = partial(cluster.lab.run_on_node, "node-1", ["ovs-ofctl", "-OOpenFlow15", "dump-flows", "br-int"])
    await eventually(lambda: f"nw_dst=10.10.2.0/24 {dropping(DropReason.UNKNOWN_NODE)}" in flows().stdout)
    await cluster.create(pods.pod("new", node="node-2"))
    await cluster.wait_info(lambda info: tuple(info["nodeSubnets"]), cidrs)
    await cluster.assert_connected("new")
    await cluster.wait_info(lambda info: "default/server. Delete them" in problem(info), True)
    assert request(old.netns, OUTSIDE[4], timeout=0.3).endswith("Error")
    await cluster.kube.delete(PODS.path("server", "default"))
    await cluster.wait_info(problem, "")
