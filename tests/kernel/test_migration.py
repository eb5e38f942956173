"""Take a Node over from upstream Antrea and hand it back, on the kernel datapath, while Pods communicate."""

from __future__ import annotations

import asyncio
import json
import re
import select
import socket
import subprocess
import threading
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack

import pytest
import yaml

from agent.container import upstream
from agent.datapath.pipeline.registers import L7_EGRESS_MARK
from agent.host import conntrack
from agent.host.netlink_framing import attribute
from agent.net.frame import frame
from lab.addressing import OUTSIDE
from lab.apply import Applier
from lab.handle import Lab
from lab.inventory import LabPod
from tests.agent.hostnetwork.network import connects
from tests.agent.upstream.state import DENIED_NODE_PORT
from tests.kernel.upstream import EGRESS_IP, OFCTL, PODS, PORT, Node
from tests.support.lab import agent_get, running_lab
from tests.support.podnet import inside, udp_socket
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.kernel, pytest.mark.timeout(900)]

SERVICE_IP, NODE_IP, OTHER_EGRESS_IP = "10.96.7.7", "172.31.0.1", "172.31.0.101"
DEVICES = ("antrea-gw0", "br-int")
UDP_HEADER = bytes.fromhex("0001000200080000")
INTERVAL = 0.1  # seconds between messages
LABELS = {"web-0": "web", "cli-0": "client", "cli-1": "client", "oth-1": "other"}
OBJECTS = f"""
apiVersion: v1
kind: Service
metadata: {{name: s, namespace: default}}
spec: {{clusterIP: {SERVICE_IP}, selector: {{serves: "yes"}}, ports: [{{port: {PORT}}}]}}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {{name: web, namespace: default}}
spec:
  podSelector: {{matchLabels: {{app: web}}}}
  ingress: [{{from: [{{podSelector: {{matchLabels: {{app: client}}}}}}], ports: [{{port: {PORT}}}]}}]
---
apiVersion: crd.antrea.io/v1beta1
kind: ClusterNetworkPolicy
metadata: {{name: node}}
spec:
  priority: 1
  appliedTo: [{{nodeSelector: {{}}}}]
  ingress: [{{action: Drop, ports: [{{protocol: UDP, port: {DENIED_NODE_PORT}}}]}}]
---
apiVersion: crd.antrea.io/v1beta1
kind: ExternalIPPool
metadata: {{name: pool}}
spec:
  ipRanges: [{{start: {EGRESS_IP}, end: {EGRESS_IP}}}]
  nodeSelector: {{matchLabels: {{kubernetes.io/hostname: node-1}}}}
---
apiVersion: crd.antrea.io/v1beta1
kind: Egress
metadata: {{name: e}}
spec: {{appliedTo: {{podSelector: {{matchLabels: {{app: web}}}}}}, externalIPPool: pool}}
"""


class Traffic:
    """Sends messages both ways on established connections, and denied datagrams, until it is closed."""

    def __init__(self, pods: dict[str, LabPod], node: Node) -> None:
        self.received = Counter[str]()  # bytes, by socket
        self.errors: list[str] = []
        self._stack, self._closed = ExitStack(), threading.Event()
        self._ends: dict[socket.socket, str] = {}
        self._denied: dict[socket.socket, tuple[socket.socket, str]] = {}  # by receiver
        servers = {}
        outside = f"/run/netns/{node.lab.directory.control_netns}"
        for name, netns in (*((pod, pods[pod].netns) for pod in ("web-0", "oth-1")), ("outside", outside)):
            with inside(netns):
                servers[self._stack.enter_context(socket.create_server(("", PORT)))] = name
        web = pods["web-0"].ips[0]
        for client, address, count in (
            ("cli-0", web, 1),
            ("cli-1", web, 1),
            ("cli-0", SERVICE_IP, 2),
            ("web-0", OUTSIDE[4], 1),
        ):
            reached: set[str] = set()
            while len(reached) < count:  # until the Service has chosen both endpoints
                with inside(pods[client].netns):
                    end = self._stack.enter_context(socket.create_connection((address, PORT), 60))
                (server,), _, _ = select.select(list(servers), [], [], 60)
                other = self._stack.enter_context(server.accept()[0])
                assert other.getpeername()[0] == (EGRESS_IP if client == "web-0" else pods[client].ips[0])
                if servers[server] not in reached:
                    reached.add(servers[server])
                    name = f"{client} to {servers[server]} at {address}"
                    self._ends |= {other: name, end: f"replies of {name}"}
        for source, netns, address, port in (
            ("oth-1", pods["web-0"].netns, web, PORT),
            ("cli-0", pods["web-0"].netns, web, PORT + 1),
            ("oth-1", node.netns, NODE_IP, DENIED_NODE_PORT),
        ):
            sender = self._stack.enter_context(udp_socket(pods[source].netns, ""))
            receiver = self._stack.enter_context(udp_socket(netns, address, port))
            self._denied[receiver] = sender, f"{source} to {address}"
        self._thread = threading.Thread(target=self._run)
        self._thread.start()

    def _run(self) -> None:
        while not self._closed.wait(INTERVAL):
            for receiver, (sender, name) in self._denied.items():
                sender.sendto(b"?", receiver.getsockname())
                if select.select([receiver], [], [], 0)[0]:
                    self.errors.append(f"a denied packet from {name} has passed: {receiver.recv(9)!r}")
            for end, name in self._ends.items():
                try:
                    end.send(b"!")
                    if select.select([end], [], [], 0)[0]:
                        self.received[name] += len(end.recv(1 << 16))
                except OSError as error:
                    self.errors.append(f"{name}: {error}")

    def assert_flows(self, moment: str, *, egress: bool = True) -> None:
        """Wait until every connection has carried more data, and check that nothing has gone wrong."""
        names = [name for name in self._ends.values() if egress or "outside" not in name]
        for _ in range(2):  # the first data may have been queued
            before = self.received.copy()
            wait_until(
                lambda b=before: self.errors[:3] or [n for n in names if self.received[n] == b[n]],
                f"all connections work {moment}",
                equals=[],
            )

    def close(self) -> None:
        self._closed.set()
        self._thread.join()
        self._stack.close()


@pytest.fixture
def lab() -> Iterator[Lab]:
    gates = {"NodeNetworkPolicy": True}
    with running_lab("migration", datapath="kernel", proxy_all=True, feature_gates=gates) as made:
        yield made


async def create_objects(lab: Lab) -> dict[str, LabPod]:
    async with lab.client() as client:
        for name, app in LABELS.items():
            labels = {"app": app, "serves": "no" if app == "client" else "yes"}
            spec = {"nodeName": f"node-{int(name[-1]) + 1}", "containers": [{"name": "c", "image": "serve"}]}
            pod = {
                "apiVersion": "v1",
                "kind": "Pod",
                "metadata": {"name": name, "labels": labels},
                "spec": spec,
            }
            await client.create("/api/v1/namespaces/default/pods", pod)
        for manifest in yaml.safe_load_all(OBJECTS):
            await Applier(client).apply(manifest)
        pods = await lab.wait_pods_ready(client, [f"default/{name}" for name in PODS], timeout=300)
        return {pod.name: pod for pod in pods}


def commit_inspected_connection(node: Node) -> None:
    """Create a conntrack entry with the mark of a layer 7 egress rule."""
    packet = frame(bytes(6), bytes(6), bytes([10, 10, 1, 99]), bytes([10, 10, 2, 99]), 17, UDP_HEADER, 64)
    commit = f"ct(commit,zone=65520,exec(set_field:{L7_EGRESS_MARK.mask}->ct_mark))"
    node.shell(f"{OFCTL} packet-out br-int 'in_port=controller packet={packet.hex()} actions={commit}'")


def inspected_connections() -> int:
    return len(conntrack.connections(4, [attribute(conntrack.MARK, L7_EGRESS_MARK.mask.to_bytes(4))]))


def leftovers(node: Node) -> str:
    conditions = json.loads(agent_get(node.lab, node.name, "/agentinfo"))["agentConditions"]
    return "".join(each["message"] for each in conditions if each["type"] == "UpstreamStateRemoved")


def test_takeover_and_hand_back_keep_connections_and_policies(
    lab: Lab, tmp_path_factory: pytest.TempPathFactory
) -> None:
    pods = asyncio.run(create_objects(lab))
    node = Node(lab, tmp_path_factory.mktemp("node"))  # a socket path is limited to 107 bytes
    agent, (controller,) = f"{node.name}/antrea-agent", lab.controllers()

    def opens_connections(expected: bool) -> bool:
        return connects(pods["cli-0"].netns, pods["oth-1"].netns, pods["oth-1"].ips[0], expected=expected)

    with ExitStack() as stack:
        stack.callback(node.stop_ovs)
        wait_until(lambda: EGRESS_IP in node.shell("ip address"), "the Node has the Egress IP")
        assert leftovers(node) == ""
        node.erase_agent()
        node.start_ovs(node.newer_schema)
        node.shell(f"""
            ovs-vsctl del-fail-mode br-int -- add-port br-int antrea-l7-tap0 \
                -- set Interface antrea-l7-tap0 type=internal
            ip address add {OTHER_EGRESS_IP}/32 dev antrea-egress0""")
        node.install_upstream(pods, SERVICE_IP)
        traffic = Traffic(pods, node)
        stack.callback(traffic.close)
        traffic.assert_flows("with upstream's flows")
        monitor = ["nsenter", f"--net={node.netns}", "ip", "monitor", "address"]
        events = stack.enter_context(subprocess.Popen(monitor, stdout=subprocess.PIPE, text=True))
        stack.callback(events.kill)

        lab.stop_process(controller)
        node.stop_ovs()
        node.start_ovs()
        traffic.assert_flows("before the agent starts")
        lab.start_process(agent)
        wait_until(lambda: leftovers(node), ignoring=Exception, timeout=300)
        wait_until(lambda: "flow-restore-wait" not in node.shell("ovs-vsctl list Open_vSwitch"))
        traffic.assert_flows("without a controller")
        assert not opens_connections(False)
        with inside(node.netns), pytest.raises(TimeoutError, match="has not received its policies"):
            upstream.remove_upstream_state(node.host, 0)
        assert "IP sets ANTREA-POD-IP" in leftovers(node)

        lab.start_process(controller)
        with inside(node.netns):
            upstream.remove_upstream_state(node.host, 300)
        wait_until(lambda: leftovers(node), equals="")
        wait_until(lambda: opens_connections(True))
        traffic.assert_flows("after the takeover")
        state = node.shell("iptables-nft-save; ipset list; ovs-vsctl show")
        assert [word for word in ("ANTREA", "antrea-l7") if word in state] == []
        events.kill()
        assert re.findall(r"Deleted .* inet ([\d.]+)", events.communicate()[0]) == [OTHER_EGRESS_IP]
        # Upstream's rule ID in the labels of these connections must not count for a rule of this agent.
        labels = re.findall(r"ct_label=(0x\w+)/", node.shell(f"{OFCTL} dump-flows br-int"))
        assert min(int(label, 16) for label in labels) > 0xFFFF

        lab.stop_process(agent)
        with inside(node.netns):
            with pytest.raises(OSError, match="needs OVS to be stopped"):
                upstream.prepare_hand_back(node.host, DEVICES)
            commit_inspected_connection(node)
            assert inspected_connections() == 1
            node.stop_ovs()
            upstream.prepare_hand_back(node.host, DEVICES)
            assert inspected_connections() == 0
        assert EGRESS_IP not in node.shell("ip address")
        node.start_ovs(node.newer_schema)
        traffic.assert_flows("before upstream's agent starts", egress=False)
        node.install_upstream(pods, SERVICE_IP)
        with inside(node.netns):
            upstream.finish_hand_back(node.host, DEVICES)
        traffic.assert_flows("after the hand-back")
        assert opens_connections(True)
        state = node.shell("nft list tables; ip address; ip route show table all; ovs-vsctl list Port")
        own = ("inet antrea", "netdev antrea", "group 24942", "proto 9", "pod-uid")
        assert [word for word in own if word in state] == []
        assert node.shell("sysctl -n net.ipv4.conf.antrea-gw0.route_localnet") == "0\n"
        assert sorted(path.name for path in node.paths.run.iterdir()) == ["networkpolicy", "openvswitch"]
