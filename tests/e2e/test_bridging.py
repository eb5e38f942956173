"""IPPools with real packets: bridging mode with VLANs, StatefulSets, and the IPAM plugin under macvlan."""

from __future__ import annotations

import asyncio
import json
import os
import shlex
import socket
import subprocess
from collections.abc import AsyncIterator
from contextlib import suppress
from dataclasses import dataclass
from itertools import product
from pathlib import Path
from typing import Any

import pytest
import pytest_asyncio
import yaml

from agent.core.cni import plugin
from agent.features.antreaipam.uplink import BRIDGING_PORT, UPLINK_PORT
from agent.host.veth import keep_kernel_out
from agent.net.neighbors import announcement
from apis.antrea.ippools import ALLOWED_NAMESPACES, POD_IPS, POOLS
from client.errors import ApiError
from client.ippools import read_pool
from client.resources import (
    CLUSTER_POLICIES,
    EGRESSES,
    EVENTS,
    EXTERNAL_IP_POOLS,
    IP_POOLS,
    PODS,
    SERVICES,
    STATEFUL_SETS,
)
from client.rest import RestClient
from lab import apply
from lab import pods as manifests
from lab.addressing import OUTSIDE
from lab.api.pki import ClusterKeys
from lab.handle import Lab
from lab.inventory import LabPod
from lab.nodes import netns
from lab.nodes.kubelet.config import CNI_PATH
from lab.supervisor.plan import cni_socket
from tests.docs.pages import DOCS, code
from tests.docs.reader import LabReader
from tests.e2e.layer7lab import HTTP, answered, connect, enforce, policy, serving
from tests.e2e.requests import expect, request, run
from tests.e2e.strictegress import check_mode_without_egress_ips
from tests.e2e.test_egress import pool_and_egress
from tests.support.ippools import ip_pool, pod, stateful_set
from tests.support.lab import command, running_lab
from tests.support.patience import stretched
from tests.support.podnet import arrives, inside, udp_socket
from tests.support.waiting import API_ERRORS, eventually, wait_until

pytestmark = [pytest.mark.lab, pytest.mark.asyncio(loop_scope="module"), pytest.mark.timeout(600)]

# NETWORK-NODE, where the network "cidr" is the Node's Pod CIDR.
NAMES = ("cidr-1", "plain-1", "v11-1", "v11-b-1", "v12-1", "cidr-2", "plain-2", "v11-2")


def untagged(name: str, number: int, size: int = 20) -> dict[str, Any]:
    return ip_pool(name, f"172.31.{number}.1", size, f"{OUTSIDE[4]}/16")


@dataclass
class Network:
    lab: Lab
    kube: RestClient
    router: str  # the network namespace
    pods: dict[str, LabPod]

    async def create(self, *documents: dict[str, Any]) -> None:
        await apply.apply_all(self.kube, list(documents))

    async def ready(self, *names: str, namespace: str = "default") -> dict[str, LabPod]:
        keys = [f"{namespace}/{name}" for name in names]
        return {each.name: each for each in await self.lab.wait_pods_ready(self.kube, keys, stretched(60))}

    async def reaches(self, source: str, target: str) -> None:
        await expect(f"default/{target}", self.pods[source].netns, self.pods[target].ips[0])

    async def service(self, name: str) -> tuple[str, int]:
        """Return the ClusterIP and the NodePort of a Pod's Service."""
        spec = json.loads(await self.kube.get(SERVICES.path(name, "default")))["spec"]
        return spec["clusterIP"], spec["ports"][0]["nodePort"]

    async def wait_event(self, name: str, text: str) -> None:
        async def reported() -> bool:
            events = json.loads(await self.kube.get(EVENTS.path(namespace="default")))["items"]
            return any(each["involvedObject"]["name"] == name and text in each["message"] for each in events)

        await eventually(reported, f"{name} has the Event {text!r}", ignoring=API_ERRORS)

    async def wait_phases(self, pool: str, *phases: str) -> None:
        async def matches() -> bool:
            entries = (await read_pool(self.kube, pool)).status.ip_addresses
            return tuple(each.phase for each in sorted(entries, key=lambda each: each.ip_address)) == phases

        await eventually(matches, f"the addresses of {pool} are {phases}", ignoring=API_ERRORS)


def add_vlan_router(lab: Lab, router: str) -> None:
    """Give the router an interface in each VLAN. A bridge of node-2's OVS tags for kernels without 8021q."""
    switch = "add-br vlans -- set bridge vlans datapath_type=netdev"
    node = str(lab.node_netns("node-2"))
    for name, setting, setup in (
        ("trunk", "trunks=11,12", "ip link set trunk master underlay"),
        ("vlan11", "tag=11", "ip addr add 192.168.11.1/24 dev vlan11"),
        ("vlan12", "tag=12", "ip addr add 192.168.12.1/24 dev vlan12"),
    ):
        pair = f"ip link add {name} mtu 1600 up type veth peer {name}-p mtu 1600 netns {Path(node).name}"
        run(router, pair, f"ethtool -K {name} tx off", setup)
        with inside(node):
            keep_kernel_out(f"{name}-p")
        run(node, f"ip link set {name}-p up")
        switch += f" -- add-port vlans {name}-p {setting}"
    lab.run_on_node("node-2", ["ovs-vsctl", *shlex.split(switch)])


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def network(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Network]:
    config = tmp_path_factory.mktemp("bridging") / "antrea-agent.conf"
    config.write_text((DOCS / "examples" / "bridging.conf").read_text() + "multicast: {enable: true}\n")
    with running_lab(
        "pools",
        traffic_mode="noEncap",
        proxy_all=True,
        feature_gates={"AntreaIPAM": True, "L7NetworkPolicy": True},
        agent_config=config,
        flows=True,
    ) as lab:
        async with lab.client() as kube:
            made = Network(lab, kube, str(netns.path_of(lab.directory.control_netns)), {})
            # A bridge takes the lowest MAC of its ports unless it has its own.
            [underlay] = json.loads(run(made.router, "ip -j link show underlay"))
            run(
                made.router,
                "ip link set underlay address 02:00:00:00:00:fe",
                f"ip link set underlay address {underlay['address']}",
            )
            add_vlan_router(lab, made.router)
            # kube-proxy has this rule.
            rule = "type filter hook forward priority 0; ct state invalid drop;"
            lab.run_on_node("node-1", ["nft", f"table ip invalid {{ chain c {{ {rule} }}; }}"])
            vlans = [ip_pool(f"v{n}", f"192.168.{n}.10", 20, f"192.168.{n}.1/24", n) for n in (11, 12)]
            await made.create(untagged("plain", 1), *vlans)
            for name in NAMES:
                pool = name.partition("-")[0]
                spec = {"type": "NodePort", "selector": {"app": name}, "ports": [{"port": 80}]}
                await made.create(
                    pod(name, f"node-{name[-1]}", {} if pool == "cidr" else {POOLS: pool}),
                    {"apiVersion": "v1", "kind": "Service", "metadata": {"name": name}, "spec": spec},
                )
            made.pods = await made.ready(*NAMES)
            yield made


async def test_pods_nodes_and_outside_hosts_reach_all_pods(network: Network) -> None:
    prefixes = {"cidr": "10.10.", "plain": "172.31.1.", "v11": "192.168.11.", "v12": "192.168.12."}
    for source, target in product(NAMES, NAMES):
        await network.reaches(source, target)
    for name, each in network.pods.items():
        assert each.ips[0].startswith(prefixes[name.partition("-")[0]])
        await expect(each.ips[0], each.netns, OUTSIDE[4])
        for host in (network.router, str(network.lab.node_netns("node-1"))):
            await expect(each.key, host, each.ips[0])


async def test_cluster_ips_node_ports_and_host_ports_work(network: Network) -> None:
    for host_port, (name, target) in enumerate(network.pods.items(), 8000):
        cluster_ip, node_port = await network.service(name)
        rule = f"type nat hook prerouting priority -100; tcp dport {host_port} dnat to {target.ips[0]}:80;"
        network.lab.run_on_node(target.node, ["nft", f"table ip port{host_port} {{ chain c {{ {rule} }}; }}"])
        await expect(target.key, network.router, "172.31.0.1", node_port)
        for source in network.pods.values():
            await expect(target.key, source.netns, cluster_ip)
            await expect(target.key, source.netns, "172.31.0.1", node_port)
            if source is not target:
                await expect(target.key, source.netns, f"172.31.0.{name[-1]}", host_port)


async def test_pods_reach_every_address_of_their_host(network: Network) -> None:
    await network.create(manifests.pod("host", ports=[("TCP", 7000)], node="node-1", hostNetwork=True))
    for ip in ("169.254.20.10", "172.31.0.77", "192.168.11.200"):
        network.lab.run_on_node("node-1", ["ip", "address", "add", ip, "dev", "lo"])
        for name in ("cidr-1", "plain-1", "v11-1"):
            await expect("default/host", network.pods[name].netns, ip, 7000)
        network.lab.run_on_node("node-1", ["ip", "address", "del", f"{ip}/32", "dev", "lo"])
    await network.kube.delete(PODS.path("host", "default"))


async def test_a_pool_pod_reaches_a_load_balancer_ip_of_its_own_node(network: Network) -> None:
    ip, client = "172.31.0.100", network.pods["plain-1"].netns
    pool, _ = pool_and_egress("front", ip, {"matchLabels": {"kubernetes.io/hostname": "node-1"}})
    metadata = {"name": "front", "annotations": {"service.antrea.io/external-ip-pool": "front"}}
    for target in ("cidr-1", "cidr-2", "v11-2", "plain-2"):
        spec = {"type": "LoadBalancer", "selector": {"app": target}, "ports": [{"port": 80}]}
        await network.create(
            pool, {"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec}
        )
        await expect(f"default/{target}", client, ip)
    # The Pod misses the announcement when the IP moves to its Node.
    run(client, f"ip neighbor replace {ip} dev eth0 lladdr 02:00:00:00:00:99")
    await expect("default/plain-2", client, ip)
    await network.kube.delete(SERVICES.path("front", "default"))
    await network.kube.delete(EXTERNAL_IP_POOLS.path("front"))


async def test_an_egress_reports_that_it_has_no_effect(network: Network) -> None:
    await network.create(*pool_and_egress("unused", "172.31.0.101"))

    async def is_reported() -> bool:
        return b"no effect with enableBridgingMode" in await network.kube.get(EGRESSES.path("unused"))

    await eventually(is_reported)
    await network.kube.delete(EGRESSES.path("unused"))
    await network.kube.delete(EXTERNAL_IP_POOLS.path("unused"))


async def test_a_strict_egress_drops_only_traffic_that_leaves_the_cluster(network: Network) -> None:
    clients = [pod("strict-pool", "node-1", {POOLS: "v11"}), pod("strict-cidr", "node-1", {})]

    def has_flow_record(*_: object) -> None:
        argv = [command("antctl"), "flows", "--from", "default/strict-pool", "--to", OUTSIDE[4]]
        argv += ["--kubeconfig", str(network.lab.kubeconfig)]
        wait_until(
            lambda: (
                "drop reason: StrictEgress" in subprocess.run(argv, capture_output=True, text=True).stdout
            ),
            timeout=120,
        )

    peers = list(network.pods.values())
    await asyncio.to_thread(check_mode_without_egress_ips, network.lab, clients, peers, has_flow_record)


@pytest.mark.packets("AntreaIPAM")
async def test_only_traffic_between_vlans_needs_the_router(network: Network) -> None:
    pods = network.pods
    run(
        network.router, "ip rule add pref 1 iif vlan11 blackhole", "ip rule add pref 2 iif underlay blackhole"
    )
    try:
        for source, target in (("v11-1", "v11-2"), ("v11-1", "v11-b-1"), ("plain-1", "cidr-2")):
            await network.reaches(source, target)
        for target in ("v12-1", "plain-1", "cidr-2"):
            assert request(pods["v11-1"].netns, pods[target].ips[0], timeout=0.3) == "TimeoutError"
    finally:
        run(network.router, "ip rule del pref 1", "ip rule del pref 2")


async def test_a_pod_cannot_choose_its_vlan_or_address(network: Network) -> None:
    sender = network.pods["plain-1"]
    ip = socket.inet_aton(sender.ips[0])
    mac = bytes.fromhex("a6e7") + ip
    valid = announcement(mac, ip)
    with inside(network.router), socket.socket(socket.AF_PACKET, socket.SOCK_RAW) as wire:
        wire.bind(("u1", 3))
        wire.settimeout(stretched(10))
        with inside(sender.netns), socket.socket(socket.AF_PACKET, socket.SOCK_RAW) as raw:
            raw.bind(("eth0", 0))
            raw.send(valid[:12] + bytes.fromhex("8100000b") + valid[12:] + b"marker: tagged")
            raw.send(announcement(mac, socket.inet_aton("172.31.1.99")) + b"marker: spoofed")
            raw.send(valid + b"marker: valid")
        while b"marker" not in (frame := wire.recv(2000)):
            pass
    assert b"marker: valid" in frame


@pytest.mark.parametrize("direction", ["ingress", "egress"])
@pytest.mark.parametrize(
    ("action", "error"), [("Drop", "TimeoutError"), ("Reject", "ConnectionRefusedError")]
)
async def test_policies_apply(network: Network, direction: str, action: str, error: str) -> None:
    rule = {"action": action, "from" if direction == "ingress" else "to": [{"podSelector": {}}]}
    spec = {"priority": 1, "appliedTo": [{"podSelector": {}}], direction: [rule]}
    kind = {"apiVersion": CLUSTER_POLICIES.api_version, "kind": "ClusterNetworkPolicy"}
    await network.create({**kind, "metadata": {"name": "deny"}, "spec": spec})
    pairs = [("v11-1", "v11-2"), ("plain-2", "v12-1"), ("v11-1", "v11-b-1")]
    if action == "Reject":
        pairs = [(source, target) for source, target in product(NAMES, NAMES) if source != target]
    try:
        for source, target in pairs:
            for ip in (network.pods[target].ips[0], (await network.service(target))[0]):
                await expect(error, network.pods[source].netns, ip)
        await expect("default/v11-1", network.router, network.pods["v11-1"].ips[0])
    finally:
        await network.kube.delete(CLUSTER_POLICIES.path("deny"))
    await network.reaches("v11-1", "v11-2")
    await network.reaches("v11-2", "v11-1")


@pytest.mark.parametrize("egress_rule", [False, True])
async def test_a_reply_does_not_open_a_denied_connection_between_vlans(
    network: Network, egress_rule: bool
) -> None:
    client, server = network.pods["v11-1"], network.pods["v12-1"]
    allowed = {"action": "Allow", "ports": [{"protocol": "TCP"}, {"protocol": "UDP", "port": 5001}]}
    on_server = {"appliedTo": [{"podSelector": {"matchLabels": {"app": "v12-1"}}}]}
    on_client = {"appliedTo": [{"podSelector": {"matchLabels": {"app": "v11-1"}}}]}
    drop = {"action": "Drop", **on_server}
    egress = [drop, {"action": "Allow", **on_client}] if egress_rule else [drop]
    spec = {"priority": 1, "ingress": [allowed | on_server, drop], "egress": egress}
    kind = {"apiVersion": CLUSTER_POLICIES.api_version, "kind": "ClusterNetworkPolicy"}
    try:
        await enforce(network.kube, {**kind, "metadata": {"name": "closed"}, "spec": spec})
        await network.reaches("v11-1", "v12-1")
        for port, is_allowed in ((5001, True), (5002, False)):
            with (
                udp_socket(client.netns, client.ips[0]) as first,
                udp_socket(server.netns, server.ips[0], port) as second,
            ):
                for sender, receiver in ((first, second), (second, first), (first, second)):
                    seconds = 20 if is_allowed else 1
                    assert await arrives(sender, receiver.getsockname(), receiver, seconds) is is_allowed
                    if is_allowed:
                        receiver.recv(100)
    finally:
        await network.kube.delete(CLUSTER_POLICIES.path("closed"))
    await network.reaches("v12-1", "v11-1")


@pytest.mark.parametrize("direction", ["ingress", "egress"])
async def test_layer_7_rules_apply_and_keep_packets_in_their_vlan(
    network: Network, direction: str, tmp_path: Path
) -> None:
    rule = policy(direction, "", [{"http": {"path": "/public"}}], ports=[{"port": HTTP}])
    rule["spec"]["appliedTo"] = [{"podSelector": {}}]
    server, sources = network.pods["v12-1"], ("cidr-1", "cidr-2", "v11-2", "v11-1", "plain-1")
    seen: list[str] = []

    def get(source: str, target: LabPod, path: str) -> bool:
        with connect(network.pods[source], target.ips[0], timeout=stretched(10)) as sock:
            return answered(sock, f"GET {path}")

    keys, neighbor = ClusterKeys.ensure(tmp_path), network.pods["v11-2"]
    gateway = json.loads(run(str(network.lab.node_netns("node-1")), "ip -j link show antrea-gw0"))[0][
        "address"
    ]
    try:
        await enforce(network.kube, rule)
        with serving(server, keys, seen), serving(neighbor, keys, seen):
            for source in sources:
                assert get(source, server, "/public"), source
                assert not get(source, server, "/private"), source
            assert seen == ["GET /public HTTP/1.1"] * len(sources)
            run(network.router, "ip rule add pref 1 iif vlan11 blackhole")
            client = network.pods["v11-1"]
            try:
                assert get("v11-1", neighbor, "/public"), "within the VLAN"
                # The Node would route a frame with its MAC, and bypass the router.
                run(client.netns, f"ip neigh replace 192.168.11.1 lladdr {gateway} dev eth0")
                with pytest.raises(TimeoutError):
                    connect(client, server.ips[0], timeout=0.5).close()
            finally:
                run(network.router, "ip rule del pref 1")
                run(client.netns, "ip neigh flush dev eth0 nud permanent")
    finally:
        await network.kube.delete(CLUSTER_POLICIES.path(direction))


@pytest.mark.parametrize(
    ("source", "target"), [("plain-1", "plain-2"), ("plain-1", "cidr-1"), ("cidr-2", "plain-1")]
)
async def test_multicast_works_without_a_vlan(network: Network, source: str, target: str) -> None:
    group = ("239.1.2.3", 5000)
    with inside(network.pods[source].netns):
        sender = socket.socket(type=socket.SOCK_DGRAM)
    with inside(network.pods[target].netns):
        receiver = socket.socket(type=socket.SOCK_DGRAM)

    def delivered() -> bool:
        sender.sendto(b"hello", group)
        with suppress(BlockingIOError):
            return bool(receiver.recvfrom(100, socket.MSG_DONTWAIT)[1][0] == network.pods[source].ips[0])
        return False

    with sender, receiver:
        sender.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_TTL, 8)
        receiver.bind(group)
        receiver.setsockopt(
            socket.IPPROTO_IP, socket.IP_ADD_MEMBERSHIP, socket.inet_aton(group[0]) + bytes(4)
        )
        await eventually(delivered, f"{target} receives the group")


async def test_the_manual_and_the_tools_know_pool_pods(network: Network, tmp_path: Path) -> None:
    await network.reaches("v11-1", "plain-2")
    reader = LabReader(tmp_path, network.lab)
    reader.follow("tasks/ip-pools.md")
    assert "default/plain-2" in reader.run(f"antctl explain v11-1 {network.pods['plain-2'].ips[0]}:80")
    reader.run("antctl traceflow v11-1 plain-2:80 # prints: Delivered")
    reader.run("antctl flows --from default/v11-1 --to default/plain-2 # prints: v11-1 → default/plain-2")


async def test_a_stateful_set_keeps_its_addresses(network: Network) -> None:
    namespace = {"name": "sets", "annotations": {POOLS: "sets"}}
    await network.create(
        untagged("sets", 2), {"apiVersion": "v1", "kind": "Namespace", "metadata": namespace}
    )
    path = STATEFUL_SETS.path("db", "sets")

    async def addresses(*names: str) -> list[str]:
        found = await network.ready(*names, namespace="sets")
        return [found[name].ips[0] for name in names]

    await network.create(stateful_set("db", 2, namespace="sets"))
    assert await addresses("db-0", "db-1") == ["172.31.2.1", "172.31.2.2"]
    await network.kube.patch(path, {"spec": {"replicas": 0}})
    await network.wait_phases("sets", "Reserved", "Reserved")
    await network.create(pod("single", "node-1", {}, "sets"))
    assert await addresses("single") == ["172.31.2.3"]
    await network.kube.patch(path, {"spec": {"replicas": 3}})
    assert await addresses("db-0", "db-1", "db-2") == ["172.31.2.1", "172.31.2.2", "172.31.2.4"]
    await expect("sets/db-1", network.router, "172.31.2.2")
    await network.kube.delete(path)
    await network.kube.delete(PODS.path("single", "sets"))
    await network.wait_phases("sets")


async def test_events_name_the_cause(network: Network) -> None:
    private = untagged("private", 3)
    private["metadata"]["annotations"] = {ALLOWED_NAMESPACES: "other"}
    await network.create(private, untagged("tiny", 4, size=1), pod("first", "node-1", {POOLS: "tiny"}))
    await network.ready("first")
    await network.wait_event("tiny", "IPPool tiny is exhausted")
    for name, annotated, cause in (
        ("second", {POOLS: "tiny"}, "Pool tiny is exhausted"),
        ("unknown", {POOLS: "typo"}, "IPPool typo does not exist"),
        ("denied", {POOLS: "private"}, "Namespace default may not use IPPool private"),
        ("invalid", {POOLS: "plain", POD_IPS: "x"}, f"in {POD_IPS} annotation"),
    ):
        await network.create(pod(name, "node-1", annotated))
        await network.wait_event(name, cause)
        await network.kube.delete(PODS.path(name, "default"))
    with pytest.raises(ApiError, match=r"overlaps with range .* of IPPool tiny"):
        await network.kube.create(IP_POOLS.path(), untagged("again", 4))


async def test_an_address_that_answers_arp_is_skipped(network: Network) -> None:
    run(network.router, "ip addr add 172.31.5.1/32 dev underlay")
    await network.create(untagged("shared", 5), pod("careful", "node-1", {POOLS: "shared"}))
    assert (await network.ready("careful"))["careful"].ips == ("172.31.5.2",)


async def test_macvlan_uses_the_ipam_plugin(network: Network, tmp_path: Path) -> None:
    await network.create(untagged("storage", 6))
    plugin.install(str(tmp_path), str(cni_socket(network.lab.directory.node("node-1"))))
    config = json.loads(code("tasks/ip-pools.md", "Use a pool with another CNI plugin", "json")[0])
    sandbox = str(network.pods["cidr-1"].netns)

    def call(program: str, command: str, **extra: Any) -> Any:
        environment = {
            "PATH": f"{tmp_path}:{CNI_PATH}:{os.environ['PATH']}",
            "CNI_PATH": str(tmp_path),
            "CNI_COMMAND": command,
            "CNI_CONTAINERID": "sandbox",
            "CNI_NETNS": sandbox,
            "CNI_IFNAME": "net1",
            "CNI_ARGS": "IgnoreUnknown=1;K8S_POD_NAMESPACE=default;K8S_POD_NAME=cidr-1",
        }
        argv = ["nsenter", f"--net={network.lab.node_netns('node-1')}", program]
        output = subprocess.check_output(argv, input=json.dumps(config | extra), env=environment, text=True)
        return json.loads(output or "null")

    call("macvlan", "DEL")
    result = call("macvlan", "ADD")
    await expect("172.31.6.1", sandbox, OUTSIDE[4])
    assert "192.0.2.0/24 via 172.31.0.254 dev net1" in run(sandbox, "ip route")
    call("antrea", "CHECK", prevResult=result)
    assert call("antrea", "ADD")["ips"] == [{"address": "172.31.6.1/16", "gateway": OUTSIDE[4]}]
    call("macvlan", "DEL")
    await network.wait_phases("storage")
    # Another network's GC must leave the primary interfaces alone.
    call("antrea", "GC", **{"cniVersion": "1.1.0", "cni.dev/valid-attachments": []})
    await network.reaches("cidr-1", "v11-1")


async def test_damaged_ports_and_devices_are_repaired(network: Network) -> None:
    port = "$(ovs-vsctl list-ports br-int | grep ^v12-1)"
    for damage in (
        f"ovs-vsctl del-port {UPLINK_PORT}",
        f"ip link set {BRIDGING_PORT} down",
        f"ip link delete {BRIDGING_PORT}",
        f"ip link delete {port}",
    ):
        network.lab.run_on_node("node-1", ["sh", "-ec", damage])
        await network.reaches("plain-2", "v12-1")


async def test_the_node_stays_reachable_without_the_agent_and_ovs(network: Network) -> None:
    lab, node = network.lab, str(network.lab.node_netns("node-1"))
    for process in ("antrea-agent", "ovs-vswitchd"):
        await network.reaches("v11-2", "v11-1")
        lab.stop_process(f"node-1/{process}", grace=0)
        run(network.router, "ip neigh flush dev underlay")
        await expect("172.31.0.1", node, OUTSIDE[4])
    for process in ("ovs-vswitchd", "antrea-agent"):
        lab.start_process(f"node-1/{process}")
    for name in NAMES:
        await network.reaches("v11-1", name)
        await expect(f"default/{name}", node, network.pods[name].ips[0])


async def test_turning_bridging_off_restores_the_node(network: Network) -> None:
    lab, node = network.lab, str(network.lab.node_netns("node-1"))
    traces = ("PROMISC", "antrea-wire", "antrea-bridging", "proto 96")

    def found() -> list[str]:
        state = run(node, "ip link show eth0", "ip -br link | cut -c-20", "nft list tables", "ip route")
        return [trace for trace in traces if trace in state]

    assert found() == list(traces)
    path = lab.directory.node("node-1").agent_config
    path.write_text(yaml.safe_dump(yaml.safe_load(path.read_text()) | {"enableBridgingMode": False}))
    lab.kill("node-1/antrea-agent")
    await eventually(lambda: not found(), "the agent has cleaned up")
    await network.reaches("cidr-1", "cidr-2")
