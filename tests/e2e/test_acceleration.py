"""Both modes of ovsAcceleration with real packets and the image's Open vSwitch.

One lab changes its mode while its Pods run. In the hybrid traffic mode, node-1 reaches node-2 through the
tunnel and node-3 without one.
"""

from __future__ import annotations

import asyncio
import json
import os
import shutil
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
import yaml

from agent.core.nodes.acceleration import version_problem
from agent.features.ovsacceleration.feature import COMPONENT, MIN_RECEIVE_BUFFER
from agent.host.vswitchd import RECEIVE_BUFFER, TSO_KEY
from benchmarks.datapath import traffic
from lab import pods
from lab.addressing import OUTSIDE
from lab.api.pki import ClusterKeys
from lab.handle import Lab
from lab.inventory import LabPod
from tests.e2e import layer7lab
from tests.e2e.connections import PORTS, Cluster
from tests.e2e.handover import TCP, TIMEOUT, UDP, document, is_readable, selecting
from tests.e2e.requests import request, run
from tests.e2e.routedegress import send_datagrams, send_stream
from tests.support.findings import published
from tests.support.lab import running_lab
from tests.support.ports import fresh_port
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.lab, pytest.mark.timeout(600)]

NONE, OFFLOAD, AF_XDP = "none", "segmentationOffload", "afxdp"
PLACES = {"client": "node-1", "local": "node-1", "tunneled": "node-2", "routed": "node-3"}
UDP_SEGMENT = 103
EGRESS_IP = "172.31.0.157"
HOST_VSWITCHD = shutil.which("ovs-vswitchd")  # found before image_ovs changes the PATH


class World:
    def __init__(self, lab: Lab, cluster: Cluster) -> None:
        self.lab, self.cluster, self.mode = lab, cluster, NONE
        self.pods = [self.add_pod(name, node) for name, node in PLACES.items()]
        self.client, *self.servers = self.pods
        self.default_features = self.all_features()

    def add_pod(self, name: str, node: str, cluster: Cluster | None = None) -> LabPod:
        """Start a Pod that asks for an AF_XDP port, which has no effect in the other modes."""
        manifest = pods.pod(name, {"pod": name}, PORTS, node=node)
        manifest["metadata"]["annotations"] = {"pod.antrea.io/afxdp": "true"}
        (cluster or self.cluster).apply([manifest])
        keys = [f"default/{name}"]
        return self.cluster.call(lambda client: self.lab.wait_pods_ready(client, keys, TIMEOUT))[0]

    def configure(self, node: str, mode: str) -> None:
        path = self.lab.directory.node(node).agent_config
        path.write_text(yaml.safe_dump(yaml.safe_load(path.read_text()) | {"ovsAcceleration": mode}))

    def enter(self, mode: str) -> None:
        if mode != self.mode:
            self.mode = mode
            for node in self.lab.directory.nodes():
                self.configure(node, mode)
                self.lab.stop_process(f"{node}/antrea-agent")
                self.lab.start_process(f"{node}/antrea-agent")
        self.wait_for_mode()

    def wait_for_mode(self) -> None:
        for pod in self.pods:
            self.wait_for_pod(pod)
        for server in self.servers:
            wait_until(lambda pod=server: self.reaches(pod.ips[0]), timeout=120)

    def wait_for_pod(self, pod: LabPod) -> None:
        expected = (self.mode == OFFLOAD, self.mode == OFFLOAD, self.mode == AF_XDP)
        wait_until(
            lambda: self.state(pod), f"{pod.name} is in mode {self.mode}", equals=expected, timeout=120
        )

    def state(self, pod: LabPod) -> tuple[bool, bool, bool]:
        """Return whether ovs-vswitchd and the Pod have segmentation offload, and the Pod an AF_XDP port."""
        port = self.vsctl(pod.node, f"--bare --columns=name find Port external_ids:pod-name={pod.name}")
        link = self.lab.run_on_node(pod.node, ["ip", "link", "show", port], TIMEOUT).stdout
        return self.has_offload(pod.node), features(pod.netns)["tx-tcp-segmentation"], "prog/xdp" in link

    def has_offload(self, node: str) -> bool:
        return TSO_KEY in self.vsctl(node, "get Open_vSwitch . other_config")

    def vsctl(self, node: str, words: str) -> str:
        return self.lab.run_on_node(node, ["ovs-vsctl", *words.split()], TIMEOUT).stdout.strip()

    def reaches(self, ip: str) -> bool:
        return request(self.client.netns, ip, timeout=1).startswith("default/")

    def all_features(self) -> list[dict[str, bool]]:
        node = str(self.lab.node_netns("node-1"))
        return [features(self.client.netns), features(node, "antrea-gw0"), features(node, "antrea-underlay")]


def findings(lab: Lab, node: str) -> str:
    return " ".join(cause for _, cause in asyncio.run(published(lab, node, COMPONENT)))


def features(netns: str | None, device: str = "eth0") -> dict[str, bool]:
    lines = run(netns, f"ethtool -k {device}").splitlines()[1:]
    return {name.strip(": \t"): state == "on" for name, state, *_ in map(str.split, lines)}


def send_segmented(sender: socket.socket, receiver: socket.socket) -> None:
    """Send ten datagrams with one system call, as QUIC libraries do."""
    parts = [os.urandom(1000) for _ in range(10)]
    received = set()

    def arrives() -> bool:
        sender.sendmsg(parts, [(socket.SOL_UDP, UDP_SEGMENT, (1000).to_bytes(2, "little"))])
        while not received.issuperset(parts) and is_readable(receiver):
            received.add(receiver.recv(20_000))
        return received.issuperset(parts)

    wait_until(arrives, lambda: f"segmented datagrams arrive from {sender}", timeout=30)


def transfer(cluster: Cluster, client: LabPod | str, server: LabPod | str, ip: str, **ports: int) -> str:
    """Send a stream, and fragmented and segmented datagrams, both ways. Return the source IP seen."""
    for kind, senders in ((TCP, [send_stream]), (UDP, [send_datagrams, send_segmented])):
        ends = cluster.open(client, server, ip, kind, **ports)
        for send in senders:
            send(*ends)
            send(*reversed(ends))
    return ends[1].getpeername()[0]


@pytest.fixture(scope="module")
def world(image_ovs: Path, image_suricata: None) -> Iterator[World]:
    gates = {"L7NetworkPolicy": True}
    with (
        running_lab("accel", 3, traffic_mode="hybrid", feature_gates=gates, acceleration=NONE) as lab,
        Cluster(lab, "world") as cluster,
    ):
        for node in lab.directory.nodes():  # a veth would pass large packets and unfinished checksums on
            lab.run_on_node(node, ["ethtool", "-K", "eth0", "tx", "off"])
        yield World(lab, cluster)


@pytest.fixture(scope="module", params=[OFFLOAD, AF_XDP])
def accelerated(request: pytest.FixtureRequest, world: World) -> World:
    world.enter(request.param)
    return world


@pytest.fixture
def cluster(world: World) -> Iterator[Cluster]:
    with Cluster(world.lab, "test") as made:
        yield made


def test_running_pods_reach_pods_their_node_and_the_outside(accelerated: World, cluster: Cluster) -> None:
    for server in accelerated.servers:
        transfer(cluster, accelerated.client, server, server.ips[0])
        transfer(cluster, "node-1", server, server.ips[0])
    transfer(cluster, accelerated.client, "outside", OUTSIDE[4])


def test_new_pod_is_accelerated(accelerated: World, cluster: Cluster) -> None:
    pod = accelerated.add_pod(f"new-{accelerated.mode.lower()}", "node-1", cluster)
    accelerated.wait_for_pod(pod)
    assert features(pod.netns) == features(accelerated.client.netns)
    for server in accelerated.servers:
        transfer(cluster, pod, server, server.ips[0])


def test_policies_drop_and_reject(accelerated: World, cluster: Cluster) -> None:
    rules = [
        {"action": action, "ports": [{"protocol": protocol, "port": port} for protocol in ("TCP", "UDP")]}
        for action, port in (("Drop", 80), ("Reject", 81))
    ]
    spec = {"priority": 1, "appliedTo": [{"podSelector": {}}], "ingress": rules}
    with ExitStack() as stack:
        for server in accelerated.servers:  # so that only the policy can refuse
            for kind in (TCP, UDP):
                stack.enter_context(listener := cluster.socket(server, server.ips[0], kind))
                listener.bind(("", 81))
                if kind == TCP:
                    listener.listen()
        cluster.call(lambda client: layer7lab.enforce(client, document("ClusterNetworkPolicy", "deny", spec)))
        cluster.callback(cluster.delete, document("ClusterNetworkPolicy", "deny", spec))
        for server in accelerated.servers:
            ip, client = server.ips[0], accelerated.client
            assert request(client.netns, ip, 81, TIMEOUT) == "ConnectionRefusedError"
            assert request(client.netns, ip, 80, 0.3) == "TimeoutError"
            rejected = cluster.socket(client, ip, UDP)
            rejected.connect((ip, 81))
            rejected.send(b"?")
            with pytest.raises(OSError, match="No route to host"):
                rejected.recv(1)
            transfer(cluster, client, server, ip)


def test_services_reach_each_endpoint(accelerated: World, cluster: Cluster) -> None:
    for server in accelerated.pods:  # also the client itself
        port, name = fresh_port(), f"{server.name}-{accelerated.mode.lower()}"
        ports = [{"name": kind.lower(), "protocol": kind, "port": port} for kind in ("TCP", "UDP")]
        ports.append({"name": "responder", "port": 80})
        spec = cluster.service(name, ports=ports, selector={"pod": server.name}, ipFamilyPolicy="SingleStack")
        wait_until(lambda ip=spec["clusterIP"]: accelerated.reaches(ip), timeout=TIMEOUT)
        transfer(cluster, accelerated.client, server, spec["clusterIP"], port=port)


@pytest.mark.parametrize("node", ["node-1", "node-3"])
def test_egress_translates_the_source(accelerated: World, cluster: Cluster, node: str) -> None:
    pool = {"ipRanges": [{"start": EGRESS_IP, "end": EGRESS_IP}], **selecting(node)}
    spec = {"appliedTo": {"podSelector": {"matchLabels": {"pod": "client"}}}, "externalIPPool": node}
    cluster.apply([document("ExternalIPPool", node, pool), document("Egress", node, spec)])
    client = accelerated.client
    wait_until(lambda: EGRESS_IP in request(client.netns, OUTSIDE[4], timeout=1), timeout=TIMEOUT)
    assert transfer(cluster, client, "outside", OUTSIDE[4]) == EGRESS_IP
    cluster.close()
    wait_until(lambda: "172.31.0.1" in request(client.netns, OUTSIDE[4], timeout=1).split(), timeout=TIMEOUT)


def test_layer7_rules_pass_large_bodies_and_reject_other_requests(
    accelerated: World, cluster: Cluster, tmp_path: Path
) -> None:
    rule = {
        "action": "Allow",
        "ports": [{"port": layer7lab.HTTP}],
        "l7Protocols": [{"http": {"path": "/ok"}}],
    }
    spec = {"priority": 1, "appliedTo": [{"podSelector": {}}], "ingress": [rule]}
    cluster.call(lambda client: layer7lab.enforce(client, document("ClusterNetworkPolicy", "http", spec)))
    cluster.callback(cluster.delete, document("ClusterNetworkPolicy", "http", spec))
    seen: list[str] = []
    for server in accelerated.servers:
        with layer7lab.serving(server, ClusterKeys.ensure(tmp_path), seen):
            with layer7lab.connect(accelerated.client, server.ips[0]) as sock:
                assert layer7lab.answered(sock, "POST /ok", body=os.urandom(300_000))
            with layer7lab.connect(accelerated.client, server.ips[0]) as sock:
                assert not layer7lab.answered(sock, "GET /secret")
    assert set(seen) == {"POST /ok HTTP/1.1"}


@pytest.mark.parametrize("processes", ["antrea-agent", "ovs-vswitchd", "ovs-vswitchd antrea-agent"])
def test_connections_and_the_mode_survive_restarts(
    accelerated: World, cluster: Cluster, processes: str
) -> None:
    lab, client = accelerated.lab, accelerated.client
    streams = [cluster.open(client, server, server.ips[0], TCP) for server in accelerated.servers]
    switch = lab.process("node-1/ovs-vswitchd")["pid"]
    for name in processes.split():
        lab.kill(f"node-1/{name}")
    with Cluster(lab, "restart") as temporary:  # only a running agent can start a Pod
        accelerated.wait_for_pod(accelerated.add_pod(f"after-{fresh_port()}", "node-1", temporary))
    accelerated.wait_for_mode()
    assert (lab.process("node-1/ovs-vswitchd")["pid"] == switch) == ("ovs-vswitchd" not in processes)
    for ends in streams:
        send_stream(*ends)
    for server in accelerated.servers:
        transfer(cluster, client, server, server.ips[0])
        transfer(cluster, "node-1", server, server.ips[0])


def test_pods_that_had_afxdp_ports_get_only_the_offloads_that_work(world: World, cluster: Cluster) -> None:
    world.enter(AF_XDP)
    world.enter(OFFLOAD)
    assert not any(features(pod.netns)["tx-udp-segmentation"] for pod in world.pods)
    for server in world.servers:
        transfer(cluster, world.client, server, server.ips[0])


def test_small_socket_buffers_are_reported(world: World) -> None:
    world.enter(OFFLOAD)
    is_small = not RECEIVE_BUFFER.exists() or int(RECEIVE_BUFFER.read_text()) < MIN_RECEIVE_BUFFER
    wait_until(
        lambda: "net.core.rmem_default" in findings(world.lab, "node-1"), equals=is_small, timeout=TIMEOUT
    )


def test_node_leaves_offload_while_open_vswitch_is_too_old(
    world: World, cluster: Cluster, image_ovs: Path
) -> None:
    version = subprocess.check_output([HOST_VSWITCHD, "--version"], text=True)
    if not version_problem(version, ipv6=False):
        pytest.skip("this machine's Open vSwitch supports segmentation offload")
    world.enter(OFFLOAD)
    program = image_ovs / "ovs-vswitchd"
    saved = program.rename(image_ovs / "saved")
    try:
        program.symlink_to(HOST_VSWITCHD)
        world.lab.kill("node-1/ovs-vswitchd")
        wait_until(lambda: "needs Open vSwitch 3.5.0" in findings(world.lab, "node-1"), timeout=TIMEOUT)
        assert world.state(world.client) == (False, False, False)
        for server in world.servers:
            transfer(cluster, world.client, server, server.ips[0])
    finally:
        saved.replace(program)
        world.lab.kill("node-1/ovs-vswitchd")
    world.wait_for_mode()


def test_turning_offload_off_restores_the_devices(world: World, cluster: Cluster) -> None:
    world.enter(OFFLOAD)
    streams = [cluster.open(world.client, server, server.ips[0], TCP) for server in world.servers]
    # On this Node, Open vSwitch restarts before an agent has read the new setting.
    with cluster.without_agent("node-1"):
        world.configure("node-1", NONE)
        world.lab.kill("node-1/ovs-vswitchd")
    world.enter(NONE)
    wait_until(world.all_features, equals=world.default_features)
    for ends in streams:
        send_stream(*ends)
    for server in world.servers:
        transfer(cluster, world.client, server, server.ips[0])
        transfer(cluster, "node-1", server, server.ips[0])


def test_ipv6_pods_keep_udp_to_the_outside(image_ovs: Path) -> None:
    """Open vSwitch 3.5.0 would give these datagrams a wrong checksum, so the agent must refuse the mode."""
    with running_lab("accel6", 1, "dual", acceleration=OFFLOAD) as lab, Cluster(lab, "six") as cluster:
        lab.run_on_node("node-1", ["ethtool", "-K", "eth0", "tx", "off"])
        (pod,) = cluster.add_pods(client="node-1")
        transfer(cluster, pod, "outside", OUTSIDE[6])
        if not features(pod.netns)["tx-tcp-segmentation"]:
            wait_until(lambda: "with IPv6 Pods needs Open vSwitch 3.5.1" in findings(lab, "node-1"))


@pytest.mark.skipif(bool(traffic.why_not()), reason=traffic.why_not() or "")
@pytest.mark.soak("test_running_pods_reach_pods_their_node_and_the_outside")
def test_benchmark_compares_a_mode_with_the_default(image_ovs: Path, tmp_path: Path) -> None:
    """It runs here, and not with the other benchmarks, because their tier does not build the image."""
    row, result = f"accelerated, {AF_XDP}, tunnel", tmp_path / "rows.json"
    options = ["--smoke", "--repeat=1", f"--only={row}", f"--json={result}"]
    subprocess.run(
        [sys.executable, "-m", "benchmarks.datapath", *options],
        cwd=Path(__file__).parents[2],
        env={**os.environ, "OVS_PROGRAMS": str(image_ovs)},
        check=True,
    )
    (measured,) = json.loads(result.read_text())
    assert measured["row"] == row
    assert measured["Mbit/CPU s ratio"] > 0
