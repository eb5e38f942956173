"""Secondary networks and AntreaNodeConfig with real packets, on Nodes whose Pod CIDRs come from NodeIPAM."""

from __future__ import annotations

import asyncio
import json
import random
import subprocess
import tempfile
from collections.abc import AsyncIterator, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import grpc
import pytest
import yaml

from agent.features.secondarynetwork.networks import NETWORKS, RESOURCE_NAME
from agent.features.secondarynetwork.podresources_pb2 import ListPodResourcesResponse
from agent.features.secondarynetwork.pods import NETWORK_STATUS
from apis.antrea.ippools import ALLOWED_NAMESPACES
from client.resources import NODES, PODS
from client.rest import RestClient
from lab import apply, pods
from lab.handle import Lab
from tests.docs.reader import LabReader
from tests.support.lab import running_lab
from tests.support.waiting import API_ERRORS, eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900)]

GATES = {"SecondaryNetwork": True, "AntreaIPAM": True, "NodeIPAM": True}
CONFIGS = "/apis/crd.antrea.io/v1alpha1/antreanodeconfigs"
V1BETA1 = "/apis/crd.antrea.io/v1beta1"
TIMEOUT = 120
MAC = "02:00:00:00:00:42"


@pytest.fixture(scope="module")
def host_files() -> Iterator[Path]:
    """Holds the simulated sysfs and kubelet socket, whose path must be short."""
    with tempfile.TemporaryDirectory() as directory:
        yield Path(directory)


@pytest.fixture(scope="module")
def lab(host_files: Path) -> Iterator[Lab]:
    settings = {"podResourcesSocket": f"{host_files}/kubelet.sock", "pciDevicesDir": str(host_files)}
    path = host_files / "agent.conf"
    path.write_text(json.dumps({"secondaryNetwork": settings}))
    with running_lab("sec", family="dual", feature_gates=GATES, agent_config=path) as running:
        yield running


class Cluster:
    def __init__(self, lab: Lab, client: RestClient) -> None:
        self.lab, self.client, self._applier = lab, client, apply.Applier(client)

    async def get(self, path: str) -> Any:
        return json.loads(await self.client.get(path))

    async def apply(self, version: str, kind: str, name: str, spec: Any, **metadata: Any) -> None:
        document = {"apiVersion": version, "kind": kind, "metadata": {"name": name, **metadata}, "spec": spec}
        await eventually(
            lambda: self._applier.apply(document),
            f"the webhooks admit {name}",
            timeout=TIMEOUT,
            ignoring=API_ERRORS,
        )

    async def pool(self, name: str, prefix: str, length: int, vlan: int, last: int = 30) -> None:
        subnet = {"gateway": f"{prefix}1", "prefixLength": length, "vlan": vlan}
        spec = {"ipRanges": [{"start": f"{prefix}10", "end": f"{prefix}{last}"}], "subnetInfo": subnet}
        await self.apply("crd.antrea.io/v1beta1", "IPPool", name, spec)

    async def network(self, name: str, *pools: str, metadata: Any = None, **keys: Any) -> None:
        ipam = {"type": "antrea", "ippools": pools} if pools else None
        spec = {"config": json.dumps({"type": "antrea", "networkType": "vlan", "ipam": ipam, **keys})}
        await self.apply("k8s.cni.cncf.io/v1", "NetworkAttachmentDefinition", name, spec, **(metadata or {}))

    async def bridge(self, name: str, *uplinks: Any, labels: Any = None, **keys: Any) -> None:
        bridge = {"bridgeName": f"br-{name}", "physicalInterfaces": uplinks, **keys}
        spec = {"nodeSelector": {"matchLabels": labels or {}}, "secondaryNetwork": {"ovsBridges": [bridge]}}
        await self.apply("crd.antrea.io/v1alpha1", "AntreaNodeConfig", name, spec)

    async def pod(self, name: str, node: int, networks: str) -> None:
        document = pods.pod(name, node=f"node-{node}")
        document["metadata"]["annotations"] = {NETWORKS: networks}
        await self.client.create(PODS.path(namespace="default"), document)

    async def annotate(self, name: str, networks: str | None) -> None:
        await self.client.patch(
            PODS.path(name, "default"), {"metadata": {"annotations": {NETWORKS: networks}}}
        )

    async def status(self, name: str, *ifnames: str) -> dict[str, Any]:
        """Wait until network-status has exactly these secondary interfaces, and return it by interface."""
        found: dict[str, Any] = {}

        async def matches() -> bool:
            nonlocal found
            annotations = (await self.get(PODS.path(name, "default")))["metadata"].get("annotations", {})
            found = {each["interface"]: each for each in json.loads(annotations.get(NETWORK_STATUS, "[]"))}
            return found.keys() - {"eth0"} == set(ifnames)

        await eventually(matches, f"{name} has {ifnames}", timeout=TIMEOUT, ignoring=API_ERRORS)
        return found

    async def run(self, name: str, command: str) -> str:
        (pod,) = await self.lab.wait_pods_ready(self.client, [f"default/{name}"], TIMEOUT)
        words = ["nsenter", f"--net={pod.netns}", *command.split()]
        done = await asyncio.to_thread(subprocess.run, words, capture_output=True, text=True, timeout=60)
        return done.stdout

    def on_node(self, node: int, script: str, check: bool = True) -> str:
        return self.lab.run_on_node(f"node-{node}", ["sh", "-ec", script], check=check).stdout

    async def pings(self, name: str, ip: str) -> bool:
        return " 1 received" in await self.run(name, f"ping -c1 -W1 {ip}")

    async def reaches(self, name: str, *ips: str) -> None:
        for ip in ips:
            await eventually(
                lambda ip=ip: self.pings(name, ip),
                f"{name} reaches {ip}",
                timeout=TIMEOUT,
                ignoring=API_ERRORS,
            )

    async def shows(self, path: str, text: str) -> None:
        async def check() -> bool:
            return text in (await self.client.get(path)).decode()

        await eventually(check, f"{path} shows {text!r}", timeout=TIMEOUT, ignoring=API_ERRORS)

    async def reports(self, node: int, text: str) -> None:
        await self.shows(f"{V1BETA1}/antreaagentinfos/node-{node}", text)

    async def has_event(self, name: str, text: str) -> None:
        await self.shows(f"/api/v1/namespaces/default/events?fieldSelector=involvedObject.name={name}", text)

    async def allocates(self, ips: list[str]) -> None:
        async def check() -> bool:
            statuses = [pool.get("status", {}) for pool in (await self.get(f"{V1BETA1}/ippools"))["items"]]
            return sorted(ips) == sorted(
                each["ipAddress"] for status in statuses for each in status.get("ipAddresses", ())
            )

        await eventually(check, f"exactly {ips} are allocated", timeout=TIMEOUT, ignoring=API_ERRORS)

    async def delete_all(self, path: str) -> None:
        for each in (await self.get(path))["items"]:
            await self.client.delete(f"{path}/{each['metadata']['name']}", {"gracePeriodSeconds": 0})

    async def has_no_rows(self, query: str) -> None:
        await eventually(
            lambda: not any(self.on_node(node, f"ovs-vsctl find {query}") for node in (1, 2)),
            f"no {query}",
            timeout=TIMEOUT,
        )


@pytest.fixture
async def cluster(lab: Lab) -> AsyncIterator[Cluster]:
    """Afterwards checks that no address, port or bridge is left."""
    async with lab.client() as client:
        cluster = Cluster(lab, client)
        await cluster.pool("v4", "10.101.0.", 24, 101)
        await cluster.pool("v6", "fd00:101::", 64, 101)
        await cluster.network("red", "v4", "v6")
        await cluster.network("blue", "v4", vlan=102)
        yield cluster
        await cluster.delete_all(PODS.path(namespace="default"))
        await cluster.allocates([])
        await cluster.has_no_rows("Port 'tag>=0'")
        await cluster.delete_all(CONFIGS)
        await cluster.has_no_rows("Bridge external_ids:antrea-type=secondary")


async def test_the_manual(cluster: Cluster, tmp_path: Path) -> None:
    reader = LabReader(tmp_path, cluster.lab)
    for page in ("tasks/node-ipam.md", "tasks/secondary-networks.md"):
        await asyncio.to_thread(reader.follow, page)


@pytest.mark.packets("SecondaryNetwork", "AntreaNodeConfig", "NodeIPAM")
async def test_vlans_connect_and_separate_pods_and_edits_apply(cluster: Cluster) -> None:
    await cluster.bridge("all", {"name": "trunk0"})
    static = {"type": "antrea", "addresses": [{"address": "10.102.0.5/24", "gateway": "10.102.0.1"}]}
    await cluster.network("static", mtu=1400, ipam=static | {"routes": [{"dst": "10.103.0.0/16"}]})
    await cluster.pod("a", 1, json.dumps([{"name": "static"}, {"name": "red", "mac": MAC}]))
    await cluster.pod("b", 2, "default/red@net1")
    await cluster.pod("c", 2, "blue")
    assert MAC in await cluster.run("a", "ip link show eth2"), "as soon as the Pod is ready"
    assert "mtu 1400" in await cluster.run("a", "ip link show eth1")
    assert "10.103.0.0/16 via 10.102.0.1 dev eth1" in await cluster.run("a", "ip route")
    a = await cluster.status("a", "eth1", "eth2")
    primary, red = a["eth0"], a["eth2"]
    assert (primary["name"], primary["default"], len(primary["gateway"])) == ("antrea", True, 2)
    assert (red["name"], red["mac"], len(red["ips"])) == ("red", MAC, 2)
    await cluster.reaches("b", *red["ips"], *primary["ips"])
    assert not await cluster.pings("c", red["ips"][0]), "the same subnet in another VLAN"
    await cluster.pod("clone", 1, json.dumps([{"name": "red", "mac": MAC}]))
    await cluster.has_event("clone", f"{MAC} is already in use")
    await cluster.client.delete(PODS.path("clone", "default"))

    await cluster.annotate("a", json.dumps([{"name": "red", "mac": MAC}]))
    assert (await cluster.status("a", "eth2"))["eth2"] == red
    await cluster.annotate("c", "red@net2, typo")
    await cluster.has_event("c", "default/typo: the NetworkAttachmentDefinition does not exist")
    c = await cluster.status("c", "net2")
    await cluster.reaches("c", *red["ips"])
    await cluster.annotate("b", None)
    assert await cluster.status("b") == {}
    assert "net1" not in await cluster.run("b", "ip link")
    await cluster.allocates(red["ips"] + c["net2"]["ips"])


async def test_damaged_ports_and_devices_are_repaired(cluster: Cluster) -> None:
    await cluster.bridge("all", {"name": "trunk0"})
    await cluster.pod("a", 1, "red")
    await cluster.pod("b", 2, "red")
    ip = (await cluster.status("b", "eth1"))["eth1"]["ips"][0]
    await cluster.reaches("a", ip)
    port = "$(ovs-vsctl --bare --columns=name find Port tag=101)"
    for damage in (
        f"ovs-vsctl del-port {port}",
        f"ip link set {port} down",
        f"ip link delete {port}",
        "ovs-vsctl del-port trunk0",
        "ip link set trunk0 down",
        "ovs-vsctl del-br br-all",
    ):
        cluster.on_node(1, damage)
        await cluster.reaches("a", ip)


async def test_a_plugin_list_works_and_ignored_input_gets_events(cluster: Cluster) -> None:
    await cluster.bridge("all")
    ipam = {"type": "antrea", "ippools": ["v4"], "routes": [{"dst": "0.0.0.0/0"}]}
    plugins = [{"type": "antrea", "networkType": "vlan", "ipam": ipam}, {"type": "tuning"}]
    spec = {"config": json.dumps({"cniVersion": "1.0.0", "name": "listed", "plugins": plugins})}
    await cluster.apply("k8s.cni.cncf.io/v1", "NetworkAttachmentDefinition", "listed", spec)
    await cluster.network("foreign", type="macvlan")
    await cluster.pod(
        "k", 1, json.dumps([{"name": "listed", "ips": ["10.101.0.99/24"]}, {"name": "foreign"}])
    )
    [ip] = (await cluster.status("k", "eth1"))["eth1"]["ips"]
    assert f"{ip}/24" in await cluster.run("k", "ip address show eth1")
    await cluster.allocates([ip])
    notes = (
        "plugins[1] (tuning)",
        "route to 0.0.0.0/0",
        "remove: ips",
        "foreign: Antrea creates no interface",
    )
    for note in notes:
        await cluster.has_event("k", note)
    events = await cluster.get("/api/v1/namespaces/default/events?fieldSelector=involvedObject.name=k")
    types = [each["type"] for each in events["items"] if each["reason"] == "SecondaryNetworkIgnored"]
    assert types == ["Warning"] * len(notes)


async def test_a_pod_does_not_start_without_its_networks(cluster: Cluster) -> None:
    await cluster.network("lost", "no-such-pool")
    await cluster.network(
        "private", metadata={"namespace": "kube-system", "annotations": {ALLOWED_NAMESPACES: "other"}}
    )
    causes = {
        "[{": "networks is invalid",
        "lost": "no-such-pool",
        "kube-system/private": "Namespace default may not use it",
        "red@eth0": "already has an interface eth0",
        "red": "Node node-1 has no secondary bridge",
    }
    for number, (networks, cause) in enumerate(causes.items()):
        name = f"bad-{number}"
        await cluster.pod(name, 1, networks)
        await cluster.has_event(name, cause)
        assert (await cluster.get(PODS.path(name, "default")))["status"]["phase"] == "Pending"
        await cluster.client.delete(PODS.path(name, "default"))


async def test_node_configs_follow_labels_and_interfaces(cluster: Cluster) -> None:
    await cluster.bridge("a-rack", labels={"rack": "a"}, enableMulticastSnooping=True)
    await cluster.bridge("all", {"name": "trunk0", "allowedVLANs": ["101-102"]})
    for name, node in (("d", 1), ("e", 2), ("f", 2)):
        await cluster.pod(name, node, "blue")
    (ip,) = (await cluster.status("e", "eth1"))["eth1"]["ips"]
    await cluster.reaches("d", ip)
    await cluster.status("f", "eth1")

    await cluster.client.patch(NODES.path("node-2"), {"metadata": {"labels": {"rack": "a"}}})
    await cluster.reports(2, "AntreaNodeConfig a-rack: bridge br-a-rack with no uplink")
    assert cluster.on_node(2, "ovs-vsctl get Bridge br-a-rack mcast_snooping_enable") == "true\n"
    await cluster.reaches("f", ip)
    assert not await cluster.pings("d", ip)

    await cluster.bridge("a-rack", {"name": "late0", "allowedVLANs": ["101"]}, labels={"rack": "a"})
    await cluster.reports(2, "AntreaNodeConfig a-rack: interface late0 does not exist")
    await cluster.pod("g", 2, "red")
    await cluster.has_event("g", "interface late0 does not exist")
    control = cluster.lab.directory.control_netns
    cluster.on_node(2, f"ip link add late0 type veth peer late netns {control}")
    cluster.on_node(2, f"ip -n {control} link set late master secondary up")
    await cluster.pod("h", 1, "red")
    await cluster.reaches("h", *(await cluster.status("g", "eth1"))["eth1"]["ips"])
    assert not await cluster.pings("d", ip), "late0 does not allow VLAN 102"


async def test_an_uplink_with_an_address_works_without_ovs(cluster: Cluster) -> None:
    for node in (1, 2):
        cluster.on_node(node, f"ip address add 10.104.0.1{node - 1}/24 dev trunk0; ip link set trunk0 up")
    await cluster.bridge("all", {"name": "trunk0"})
    await cluster.pool("lan", "10.104.0.", 24, 0)
    await cluster.network("lan", "lan")
    await cluster.pod("i", 1, "red, lan")
    await cluster.pod("j", 2, "red")
    i = await cluster.status("i", "eth1", "eth2")
    assert i["eth2"]["ips"] == ["10.104.0.12"], "the Nodes have the first two addresses"
    await cluster.reaches("j", *i["eth1"]["ips"])
    await cluster.reaches("i", "10.104.0.11")

    # A Pod must not take the frames of another user of the uplink that has its MAC in another VLAN.
    cluster.on_node(1, f"ip link add other link trunk0 address {i['eth1']['mac']} up type macvlan")
    cluster.on_node(
        1, "ip address add 10.104.0.99/32 dev other; echo 2 >/proc/sys/net/ipv4/conf/other/rp_filter"
    )
    try:
        cluster.on_node(2, f"ip neighbor replace 10.104.0.99 lladdr {i['eth1']['mac']} dev trunk0")
        cluster.on_node(2, "ping -c1 -w20 10.104.0.99")
    finally:
        cluster.on_node(1, "ip link delete other")

    cluster.lab.stop_process("node-1/ovs-vswitchd")
    try:
        cluster.on_node(2, "ip neighbor flush dev trunk0; ping -c1 -w20 10.104.0.10")
    finally:
        cluster.lab.start_process("node-1/ovs-vswitchd")
    await cluster.reaches("j", *i["eth1"]["ips"])

    await cluster.delete_all(CONFIGS)
    await cluster.has_no_rows("Bridge name=br-all")
    await eventually(
        lambda: "antrea-r" not in cluster.on_node(1, "ip link"), "the links are deleted", timeout=TIMEOUT
    )
    for node in (1, 2):
        cluster.on_node(node, "ip address flush dev trunk0")


async def test_a_virtual_function_moves_into_the_pod_and_back(cluster: Cluster, host_files: Path) -> None:
    pci, resource = "0000:03:02.1", "example.com/vf"
    (host_files / pci / "net/vf0").mkdir(parents=True)
    cluster.on_node(1, "ip link add vf0 address 02:00:00:00:00:07 mtu 1300 type veth peer pf0")
    cluster.on_node(1, "ip address add 10.101.0.1/24 dev pf0; ip link set pf0 up")
    containers = [{"devices": [{"resource_name": resource, "device_ids": [pci]}]}]
    reply = ListPodResourcesResponse(
        pod_resources=[{"name": "vf", "namespace": "default", "containers": containers}]
    )
    methods = {"List": grpc.unary_unary_rpc_method_handler(lambda *_: reply.SerializeToString())}
    kubelet = grpc.server(
        ThreadPoolExecutor(1), [grpc.method_handlers_generic_handler("v1.PodResourcesLister", methods)]
    )
    kubelet.add_insecure_port(f"unix:{host_files}/kubelet.sock")
    kubelet.start()
    try:
        await cluster.network(
            "fast", "v4", networkType="sriov", metadata={"annotations": {RESOURCE_NAME: resource}}
        )
        await cluster.pod("vf", 1, json.dumps([{"name": "fast", "mac": MAC}]))
        assert (await cluster.status("vf", "eth1"))["eth1"]["device-info"]["pci"] == {"pci-address": pci}
        assert MAC in await cluster.run("vf", "ip link show eth1")
        await cluster.reaches("vf", "10.101.0.1")
        await cluster.annotate("vf", None)
        await cluster.status("vf")
        await cluster.annotate("vf", "fast, fast")
        await cluster.has_event("vf", f"no unused SR-IOV device of the resource {resource}")
        await cluster.reaches("vf", "10.101.0.1")
        await cluster.client.delete(PODS.path("vf", "default"))
        await eventually(lambda: "mtu 1300" in cluster.on_node(1, "ip link"), "vf0 is back", timeout=TIMEOUT)
        await cluster.allocates([])
        (link,) = json.loads(cluster.on_node(1, "ip -json link show vf0"))
        assert (link["address"], link["mtu"], link.get("ifalias")) == ("02:00:00:00:00:07", 1300, None)
    finally:
        kubelet.stop(None).wait()
        cluster.on_node(1, "ip link delete pf0", check=False)


async def test_crashes_neither_duplicate_nor_leak_addresses(cluster: Cluster) -> None:
    chance, names = random.Random(41), []
    await cluster.bridge("all", {"name": "trunk0"})
    await cluster.pod("old", 1, "red")
    before = await cluster.status("old", "eth1")
    for node, others in ((1, ["antrea-controller"]), (2, [])):
        batch = [f"crash-{node}-{number}" for number in range(3)]
        for name in batch:
            await cluster.pod(name, node, "red, blue")
        await cluster.shows(f"{V1BETA1}/ippools/v4", f"crash-{node}-")
        await asyncio.sleep(chance.random() / 10)
        for process in (f"node-{node}/antrea-agent", *others):
            cluster.lab.kill(process)
        await cluster.client.delete(PODS.path(batch.pop(chance.randrange(3)), "default"))
        names += batch
    ips = list(before["eth1"]["ips"])
    for name in names:
        for link in json.loads(await cluster.run(name, "ip -json address")):
            if link["ifname"] in ("eth1", "eth2"):
                ips += [each["local"] for each in link["addr_info"] if each["scope"] == "global"]
        await cluster.reaches(name, before["eth1"]["ips"][1])
    assert len(ips) == len(set(ips)) == 2 + 3 * len(names)
    await cluster.allocates(ips)
    assert await cluster.status("old", "eth1") == before


async def test_a_reboot_leaks_no_address_with_or_without_cni_del(cluster: Cluster) -> None:
    await cluster.bridge("all")
    await cluster.pool("single", "10.105.0.", 24, 105, last=10)
    await cluster.network("single", "single")
    for name, network in (("with-del", "red"), ("without-del", "single")):
        await cluster.pod(name, 1, network)
        await cluster.run(name, "true")
    old_mac = (await cluster.status("without-del", "eth1"))["eth1"]["mac"]
    cluster.lab.power_off("node-1")
    await cluster.annotate("with-del", None)  # so that its new sandbox does not use the pools
    sandboxes = (cluster.lab.directory.node("node-1").path / "kubelet/sandboxes").glob("*.json")
    next(path for path in sandboxes if "without-del" in path.read_text()).unlink()
    cluster.lab.reboot("node-1")

    async def has_new_interface() -> bool:
        return (await cluster.status("without-del", "eth1"))["eth1"]["mac"] != old_mac

    await eventually(has_new_interface, "the Pod has a new sandbox", timeout=TIMEOUT)
    await cluster.allocates(["10.105.0.10"])
    assert await cluster.status("with-del") == {}


async def test_a_static_bridge_overrides_node_configs_and_is_removed_with_the_gate(cluster: Cluster) -> None:
    def restart(**keys: Any) -> None:
        cluster.lab.stop_process("node-2/antrea-agent")
        path = cluster.lab.directory.node("node-2").agent_config
        path.write_text(json.dumps(yaml.safe_load(path.read_text()) | keys))
        cluster.lab.start_process("node-2/antrea-agent")

    await cluster.bridge("all")
    restart(secondaryNetwork={"ovsBridges": [{"bridgeName": "br-static", "physicalInterfaces": ["trunk0"]}]})
    await cluster.reports(2, "antrea-agent.conf: bridge br-static with trunk0")
    assert cluster.on_node(2, "ovs-vsctl list-ports br-static") == "trunk0\n"
    (cluster.lab.directory.node("node-2").run / "secondary-network").rmdir()  # only OVSDB has a record
    restart(featureGates={})  # so this test must be the last
    await cluster.has_no_rows("Bridge name=br-static")
