"""Multicast with real packets. Pods a and a2 are on node-1, b on node-2, and c on node-3."""

from __future__ import annotations

import asyncio
import json
import os
import re
import signal
import socket
import struct
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, suppress
from pathlib import Path
from typing import Any

import pytest
import yaml

from agent.features.multicast.flows import IGMP_BURST
from agent.net.frame import checksum
from apis.antrea.drops import DropReason
from lab import apply, pods
from lab.handle import Lab
from tests.docs.pages import ROOT
from tests.docs.reader import LabReader
from tests.e2e.test_restarts import list_messages, wait_until_up
from tests.support.drops import counted
from tests.support.lab import command, running_lab
from tests.support.multicast import (
    BLOCK_SOURCE,
    DROP_SOURCE,
    UNBLOCK_SOURCE,
    Host,
    Router,
    delivers_once,
    drain,
    new_group,
    reach,
)
from tests.support.patience import stretched
from tests.support.podnet import inside
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.lab, pytest.mark.timeout(600)]

NODES = {"a": "node-1", "a2": "node-1", "b": "node-2", "c": "node-3"}
POLICIES = "/apis/crd.antrea.io/v1beta1/namespaces/default/networkpolicies"
STATS = "/apis/stats.antrea.io/v1alpha1"


class Cluster:
    def __init__(self, lab: Lab) -> None:
        self.lab, self.outside = lab, Host.outside(lab)
        self.a, self.a2, self.b, self.c = self.add_pods(**NODES)
        self.node1, self.node2 = (Host(str(lab.node_netns(f"node-{n}")), f"172.31.0.{n}") for n in (1, 2))

    def api(self, request: Callable[[Any], Any]) -> Any:
        async def run() -> Any:
            async with self.lab.client() as client:
                return await request(client)

        return asyncio.run(run())

    def get(self, path: str) -> Any:
        return json.loads(self.api(lambda client: client.get(path)))

    def delete(self, path: str) -> None:
        self.api(lambda client: client.request("DELETE", path))

    def add_pods(self, **nodes: str) -> list[Host]:
        documents = [pods.pod(name, {"name": name}, node=node) for name, node in nodes.items()]
        self.api(lambda client: apply.apply_all(client, documents))
        keys = [f"default/{name}" for name in nodes]
        ready = self.api(lambda client: self.lab.wait_pods_ready(client, keys, stretched(60)))
        return [Host.of(pod) for name in nodes for pod in ready if pod.name == name]

    def policy(self, pod: str, annotations: dict[str, str] | None = None, **rules: Any) -> None:
        spec = {"priority": 1, "appliedTo": [{"podSelector": {"matchLabels": {"name": pod}}}], **rules}
        metadata = {"name": pod, "annotations": annotations or {}}
        body = {"apiVersion": "crd.antrea.io/v1beta1", "kind": "NetworkPolicy", "metadata": metadata}
        self.api(lambda client: client.create(POLICIES, body | {"spec": spec}))
        if not annotations:
            wait_until(
                lambda: self.get(f"{POLICIES}/{pod}").get("status", {}).get("currentNodesRealized"), equals=1
            )

    def run(self, node: str, line: str) -> str:
        return self.lab.run_on_node(node, line.split(), stretched(60)).stdout

    def wait_protected(self, node: str, group: str) -> None:
        """Wait until the Node has joined only this group. By then, its table must drop the leave."""
        wait_until(
            lambda: re.findall(r"inet +(23\S+)", self.run(node, "ip maddr show br-phy")), equals=[group]
        )
        assert socket.inet_aton(group).hex() in self.run(node, "nft list table ip antrea-multicast")

    def flows(self, node: str, group: str = "224.0.0.0/4") -> int:
        """Count the multicast pipeline's flows for groups."""
        match = f"cookie=0x50000000000/0xff0000000000,ip,nw_dst={group}"
        return self.run(node, f"ovs-ofctl -O OpenFlow15 dump-flows br-int {match}").count("nw_dst=")

    def log(self, node: str, name: str = "antrea-agent.log") -> str:
        return "".join(path.read_text() for path in self.lab.directory.node(node).log.rglob(name))

    def members(self, group: str) -> list[str]:
        items = self.get(f"{STATS}/multicastgroups")["items"]
        return [pod["name"] for item in items if item["group"] == group for pod in item["pods"]]

    def pod_counts(self, node: str) -> dict[str, list[str]]:
        header, *rows = map(
            str.split, self.run(node, f"{command('antctl')} get podmulticaststats").splitlines()
        )
        assert header == ["NAMESPACE", "NAME", "INBOUND", "OUTBOUND"]
        return {row[1]: row[2:] for row in rows if row}

    def rule_counts(self, policy: str) -> dict[str, int]:
        stats = self.get(f"{STATS}/namespaces/default/antreanetworkpolicystats/{policy}")
        return {rule["name"]: rule["trafficStats"]["packets"] for rule in stats.get("ruleTrafficStats", ())}

    def verdict(self, pod: str, protocol: str) -> str:
        spec = {"source": {"pod": {"name": pod}}, "destination": {"ip": "239.1.1.1"}, "protocol": protocol}
        body = {"apiVersion": "reachability.antrea.io/v1alpha1", "kind": "ConnectionReview", "spec": spec}
        path = "/apis/reachability.antrea.io/v1alpha1/connectionreviews"
        return str(json.loads(self.api(lambda client: client.create(path, body)))["status"]["verdict"])

    def restart(self, *nodes: str, **settings: Any) -> None:
        starts = {node: self.log(node).count(f"node {node} is ready") for node in nodes}
        for node in nodes:
            path = self.lab.directory.node(node).agent_config
            path.write_text(yaml.safe_dump(yaml.safe_load(path.read_text()) | settings))
            self.lab.kill(f"{node}/antrea-agent")
        wait_until(
            lambda: all(self.log(node).count(f"node {node} is ready") > starts[node] for node in nodes)
        )


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with running_lab(
        "mcast", nodes=3, family="dual", agent_config=ROOT / "docs/examples/multicast.conf"
    ) as lab:
        made = Cluster(lab)
        yield made
        for node in lab.directory.nodes():
            assert not re.search(r'File ".*features/multicast', made.log(node))


def exchange(cluster: Cluster, seen_outside: str) -> None:
    """Send from a Pod, a Node and an outside host to receivers of all kinds."""
    hosts = cluster.a, cluster.a2, cluster.b, cluster.c, cluster.node1, cluster.node2, cluster.outside
    group = new_group()
    with ExitStack() as stack:
        receivers = [stack.enter_context(host.join(group)) for host in hosts]
        assert delivers_once(cluster.a, *receivers) == [cluster.a.ip] * 4 + [seen_outside] * 3
        for sender in (cluster.node1, cluster.outside):
            assert delivers_once(sender, *receivers) == [sender.ip] * 7


def test_every_member_gets_each_packet_once(cluster: Cluster) -> None:
    exchange(cluster, seen_outside=cluster.node1.ip)


def test_fragmented_datagrams_and_link_local_groups(cluster: Cluster) -> None:
    group = new_group()
    with cluster.b.join(group) as pod, cluster.outside.join(group) as outside:
        for receiver in (pod, outside):
            assert len(reach(cluster.a, receiver, size=4000)[-1][0]) == 4000
    with cluster.b.join("224.0.0.251") as pod, cluster.outside.join("224.0.0.251") as outside:
        delivers_once(cluster.a, pod)
        assert drain(outside) == []


@pytest.mark.parametrize("version", [1, 2, 3])
def test_a_membership_ends_with_a_leave_or_with_the_pod(cluster: Cluster, version: int) -> None:
    (pod,), group = cluster.add_pods(**{f"v{version}": "node-2"}), new_group()
    with inside(pod.netns):
        Path("/proc/sys/net/ipv4/conf/eth0/force_igmp_version").write_text(str(version))
    with pod.join(group) as receiver:
        delivers_once(cluster.a, receiver)
        wait_until(lambda: group in cluster.run("node-2", "ip maddr show dev br-phy").split())
    if version == 1:  # has no leave message
        cluster.delete("/api/v1/namespaces/default/pods/v1")
    wait_until(lambda: cluster.flows("node-1", group) + cluster.flows("node-2", group), equals=0)
    wait_until(lambda: group not in cluster.run("node-2", "ip maddr show dev br-phy").split())


def test_each_pod_receives_its_own_sources_and_the_node_requests_them_all(cluster: Cluster) -> None:
    a, a2, b, outside, group = cluster.a, cluster.a2, cluster.b, cluster.outside, "232.1.1.1"
    silent = [f"192.0.2.{n}" for n in range(1, 11)]  # they fill one of the Node's sockets
    with closing(Router(outside, cluster.node1, group)) as router:
        with a.join(group, outside.ip) as first, a2.join(group, b.ip) as second:
            with a.join(group, *silent) as third:
                router.expect("include", outside.ip, b.ip, *silent)
                router.history.clear()
                a.change(third, DROP_SOURCE, silent[0])
                router.expect("include", outside.ip, b.ip, *silent[1:])
            router.expect("include", outside.ip, b.ip)
            assert all(sources >= {outside.ip, b.ip} for _, sources in router.history)
            for sender, receiver in ((outside, first), (b, second)) * 2:
                assert {source for _, source in reach(sender, receiver)} == {sender.ip}
            with a2.join(group):  # routers would ignore a report for any source
                router.expect("include", outside.ip)
            router.expect("include", outside.ip, b.ip)
        router.expect("include")
    wait_until(lambda: cluster.flows("node-1", group), equals=0)


def test_the_node_excludes_only_the_sources_that_no_pod_wants(cluster: Cluster) -> None:
    a, outside, other, group = cluster.a, cluster.outside, "192.0.2.1", new_group()
    with closing(Router(outside, cluster.node1, group)) as router, a.join(group) as excluding:
        a.change(excluding, BLOCK_SOURCE, outside.ip, other)
        router.expect("exclude", outside.ip, other)
        with cluster.a2.join(group, outside.ip) as including:
            router.expect("exclude", other)
            delivers_once(outside, including)
            assert {source for _, source in reach(cluster.b, excluding)} == {cluster.b.ip}
            a.change(excluding, UNBLOCK_SOURCE, other)
            router.expect("exclude")
            excluding.close()
            router.expect("include", outside.ip)
        router.expect("include")


def test_policies_and_statistics(cluster: Cluster) -> None:
    sender, limited, free = cluster.add_pods(sender="node-1", limited="node-2", free="node-1")
    public, muted, private = groups = [new_group() for _ in range(3)]

    def data(name: str, action: str, group: str) -> dict[str, Any]:
        return {"name": name, "action": action, "to": [{"ipBlock": {"cidr": f"{group}/32"}}]}

    def igmp(name: str, action: str, **fields: Any) -> dict[str, Any]:
        return {"name": name, "action": action, "protocols": [{"igmp": fields}], "enableLogging": True}

    cluster.policy("sender", egress=[data("public", "Allow", public), data("muted", "Drop", muted)])
    cluster.policy("free", {"policy.antrea.io/enforcement": "audit"}, egress=[igmp("trial", "Drop")])
    reports = [igmp("private", "Drop", igmpType=0x22, groupAddress=private), igmp("others", "Allow")]
    cluster.policy("limited", egress=reports, ingress=[igmp("queries", "Allow", igmpType=0x11)])
    with ExitStack() as stack:
        joined = {
            (pod, group): stack.enter_context(pod.join(group)) for pod in (limited, free) for group in groups
        }
        wait_until(lambda: list(map(cluster.members, groups)), equals=[["free", "limited"]] * 2 + [["free"]])
        wait_until(lambda: [cluster.flows("node-1", group) for group in groups], equals=[2, 2, 1])
        wait_until(lambda: cluster.flows("node-2", public), equals=2)
        with cluster.b.join(new_group()) as other:
            reach(cluster.a, other)  # the tunnel's neighbor is resolved
        for group in groups:
            sender.send(group, *[b"data"] * 10)
        wait_until(lambda: cluster.rule_counts("sender"), equals={"public": 10, "muted": 10})
        wait_until(lambda: set(cluster.rule_counts("limited")), equals={"private", "others", "queries"})
        wait_until(
            lambda: list(map(cluster.pod_counts("node-1").get, ("sender", "free"))),
            equals=[["0", "20"], ["20", "0"]],
        )
        wait_until(lambda: cluster.pod_counts("node-2")["limited"], equals=["10", "0"])
        assert [len(drain(receiver)) for receiver in joined.values()] == [10, 0, 0, 10, 0, 10]
        lines = ("private Egress Drop", "others Egress Allow", "queries Ingress Allow")
        wait_until(lambda: [line for line in lines if line not in cluster.log("node-2", "np.log")], equals=[])
        wait_until(lambda: "trial Egress WouldDrop" in cluster.log("node-1", "np.log"))

        # Changes apply to existing memberships, without waiting for the query interval.
        cluster.delete(f"{POLICIES}/limited")
        delivers_once(sender, joined[limited, private])
        cluster.policy("limited", egress=[igmp("all", "Drop")], ingress=[igmp("silence", "Drop")])
        wait_until(lambda: cluster.members(public), equals=["free"])
        with limited.open(socket.SOCK_RAW, socket.IPPROTO_IGMP) as listener:
            wait_until(lambda: "silence Ingress Drop" in cluster.log("node-2", "np.log"))
            before = cluster.log("node-2", "np.log").count("silence Ingress Drop")
            cluster.restart("node-2")  # queries every Pod
            wait_until(lambda: cluster.log("node-2", "np.log").count("silence Ingress Drop") > before)
            assert {source for _, source in drain(listener)} <= {limited.ip}
    wait_until(lambda: cluster.members(public), equals=[])


@pytest.mark.packets("Multicast")
def test_egress_isolation_applies_to_sending_but_not_to_joining(cluster: Cluster) -> None:
    (pod,), allowed, denied = cluster.add_pods(isolated="node-1"), new_group(), new_group()
    allow = {"action": "Allow", "to": [{"ipBlock": {"cidr": f"{allowed}/32"}}]}
    cluster.policy("isolated", egress=[allow, {"action": "Drop"}])
    with cluster.a.join(allowed) as first, cluster.a.join(denied) as second, pod.join(denied) as own:
        delivers_once(cluster.a2, second, own)
        pod.send(denied, b"denied")
        delivers_once(pod, first)
        assert b"denied" not in dict(drain(second))
    assert cluster.verdict("isolated", "UDP") == "Denied"


def test_a_member_with_ingress_rules_receives_its_group_and_gets_a_warning(cluster: Cluster) -> None:
    (pod,), group = cluster.add_pods(guarded="node-1"), new_group()
    cluster.policy("guarded", ingress=[{"action": "Drop"}])

    def warned() -> set[str]:
        events = cluster.get("/apis/events.k8s.io/v1/namespaces/default/events")["items"]
        return {each["regarding"]["name"] for each in events if each["reason"] == "MulticastNotFiltered"}

    with pod.join(group) as member, cluster.a.join(group) as other:
        delivers_once(cluster.a2, member, other)
        wait_until(warned, equals={"guarded"})


def test_large_ipv6_multicast_keeps_its_source_and_obeys_ingress_rules(cluster: Cluster) -> None:
    sender, admitting, refusing = cluster.add_pods(sender="node-1", admitting="node-1", refusing="node-1")
    allow = {"action": "Allow", "from": [{"podSelector": {"matchLabels": {"name": "sender"}}}]}
    allow["ports"] = [{"protocol": "UDP", "port": 5007}]
    cluster.policy("admitting", ingress=[allow, {"action": "Drop"}])
    cluster.policy("refusing", ingress=[{"action": "Drop"}])
    with ExitStack() as stack:
        sockets = []
        for pod in (sender, admitting, refusing):
            with inside(pod.netns):
                sockets.append(stack.enter_context(socket.socket(socket.AF_INET6, socket.SOCK_DGRAM)))
                sockets[-1].bind(("::", 5007))
        received = set()

        def probe() -> set[tuple[int, str]]:
            with inside(sender.netns), suppress(OSError):  # the link-local address is still tentative
                for size in (10, 4000):
                    sockets[0].sendto(bytes(size), ("ff02::1", 5007, 0, socket.if_nametoindex("eth0")))
            received.update((len(payload), source[:4]) for payload, source in drain(sockets[1]))
            return {each for each in received if each[1] == "fe80"}

        wait_until(probe, equals={(10, "fe80"), (4000, "fe80")})
        assert not drain(sockets[2])


def test_a_rule_for_ipv6_groups_covers_link_local_senders(cluster: Cluster) -> None:
    (pod,), groups = cluster.add_pods(six="node-1"), ("ff02::71", "ff05::71", "ff02::72", "ff05::72")
    rules = [{"action": "Drop", "to": [{"ipBlock": {"cidr": f"{group}/128"}}]} for group in groups[:2]]
    cluster.policy("six", egress=rules)
    with inside(cluster.a.netns), socket.socket(socket.AF_INET6, socket.SOCK_DGRAM) as receiver:
        receiver.bind(("::", 5006))
        for group in groups:
            request = socket.inet_pton(socket.AF_INET6, group) + struct.pack(
                "I", socket.if_nametoindex("eth0")
            )
            receiver.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_JOIN_GROUP, request)
        received = set()

        def probe() -> set[tuple[str, str]]:
            with inside(pod.netns), socket.socket(socket.AF_INET6, socket.SOCK_DGRAM) as sender:
                for group in groups:
                    with suppress(OSError):  # the link-local address is still tentative
                        sender.sendto(group.encode(), (group, 5006, 0, socket.if_nametoindex("eth0")))
            received.update((payload.decode(), source[:4]) for payload, source in drain(receiver))
            return received - {("ff02::72", "fd00")}

        wait_until(probe, equals={("ff02::72", "fe80"), ("ff05::72", "fd00")})


def test_the_manual_and_explain(cluster: Cluster, tmp_path: Path) -> None:
    reader = LabReader(tmp_path, cluster.lab)
    reader.follow("tasks/multicast.md")

    wait_until(lambda: cluster.verdict("camera", "UDP"), equals="Allowed")
    assert cluster.verdict("viewer", "UDP") == cluster.verdict("camera", "TCP") == "Denied"


def test_an_agents_restart_interrupts_no_stream(cluster: Cluster) -> None:
    lab, group, later = cluster.lab, new_group(), new_group()
    stored = Path(
        yaml.safe_load(lab.directory.node("node-2").agent_config.read_text())["runDir"], "multicast"
    )
    number = int.from_bytes(socket.inet_aton(group))
    with cluster.b.join(group) as b, cluster.a.join(group) as a, cluster.outside.join(group) as outside:

        def streams() -> None:
            delivers_once(cluster.b, a, outside)
            delivers_once(cluster.a, b)
            delivers_once(cluster.outside, b)

        streams()
        wait_until(lambda: (stored / "memberships.json").read_text().count(str(number)), equals=2)
        cluster.wait_protected("node-2", group)
        with cluster.outside.open(socket.SOCK_RAW, socket.IPPROTO_IGMP) as router:
            request = socket.inet_aton("224.0.0.22") + socket.inet_aton(cluster.outside.ip)
            router.setsockopt(socket.IPPROTO_IP, socket.IP_ADD_MEMBERSHIP, request)
            lab.stop_process("node-2/antrea-agent")
            list_messages(lab, "node-2")
            streams()
            with cluster.b.join(later) as missed:
                lab.start_process("node-2/antrea-agent")
                delivers_once(cluster.a, missed)
                # Delivery through the tunnel needs no join, and without a join the Node sends no leave.
                wait_until(lambda: later in cluster.run("node-2", "ip maddr show dev br-phy").split())
            streams()
            reports = []

            def has_left(address: str) -> bool:
                reports.extend(packet for packet, _ in drain(router))
                return any(b"\3\0\0\0" + socket.inet_aton(address) in packet for packet in reports)

            wait_until(lambda: has_left(later), equals=True)
            assert not has_left(group)
        changes = [
            line for line in cluster.log("node-2", "ovs-vswitchd.log").splitlines() if "FLOW_MOD" in line
        ]
        assert any(f"nw_dst={later} " in line for line in changes)
        assert not any(f"nw_dst={group} " in line for line in changes)

        restarts = int(lab.process("node-2/ovs-vswitchd")["restarts"])
        lab.kill("node-2/ovs-vswitchd")
        wait_until_up(lab, "node-2/ovs-vswitchd", restarts)
        for sender, receiver in ((cluster.a, b), (cluster.outside, b), (cluster.b, outside)):
            reach(sender, receiver)


def test_an_agents_restart_neither_leaves_nor_widens_a_source_specific_join(cluster: Cluster) -> None:
    b, outside, group = cluster.b, cluster.outside, "232.1.1.2"
    packed, stored = socket.inet_aton(group), cluster.lab.directory.node("node-2").run / "multicast"
    with closing(Router(outside, cluster.node2, group)) as router, b.join(group, outside.ip):
        router.expect("include", outside.ip)
        wait_until(lambda: str(int.from_bytes(packed)) in (stored / "memberships.json").read_text())
        cluster.wait_protected("node-2", group)
        cluster.restart("node-2")
        with b.join(group, "192.0.2.1"):
            router.expect("include", outside.ip, "192.0.2.1")
    assert all(mode == "include" and outside.ip in sources for mode, sources in router.history)


def test_the_node_joins_a_group_only_when_its_table_drops_the_leave(cluster: Cluster) -> None:
    agent, group = cluster.lab.process("node-2/antrea-agent")["pid"], new_group()
    with closing(Router(cluster.outside, cluster.node2, group)) as router, cluster.b.join(group):
        wait_until(router.state, equals=("exclude", set()), interval=0.005)
        os.kill(agent, signal.SIGSTOP)
        try:
            table = cluster.run("node-2", "nft list table ip antrea-multicast")
        finally:
            os.kill(agent, signal.SIGCONT)
    assert socket.inet_aton(group).hex() in table


def test_10000_joins_and_malformed_igmp_harm_no_other_pod(cluster: Cluster) -> None:
    (greedy,) = cluster.add_pods(greedy="node-3")
    with greedy.open(socket.SOCK_RAW, socket.IPPROTO_IGMP) as raw:
        raw.sendto(b"\x22\0\0", ("224.0.0.22", 0))
        for first in range(0xEE000000, 0xEE000000 + 10_000, 125):
            body = struct.pack("!I", 125) + b"".join(struct.pack("!B3xI", 4, first + n) for n in range(125))
            raw.sendto(b"\x22\0" + checksum(b"\x22\0" + body).to_bytes(2) + body, ("224.0.0.22", 0))
    wait_until(lambda: "Pod default/greedy: A Pod can join at most 1024" in cluster.log("node-3"))
    assert "Pod default/greedy: the message is truncated" in cluster.log("node-3")
    wait_until(lambda: cluster.flows("node-1", "238.0.0.0/8"), equals=1024)
    wait_until(lambda: cluster.run("node-3", "ip maddr show dev br-phy").count(" 238."), equals=1024)
    with cluster.c.join(new_group()) as receiver:
        delivers_once(cluster.a, receiver)
    cluster.delete("/api/v1/namespaces/default/pods/greedy")
    wait_until(lambda: cluster.flows("node-1", "238.0.0.0/8"), equals=0)


def test_igmp_messages_above_a_pods_rate_are_counted_as_dropped(cluster: Cluster) -> None:
    (noisy,) = cluster.add_pods(noisy="node-3")
    report = b"\x22\0" + checksum(b"\x22\0").to_bytes(2) + bytes(4)  # without records

    def dropped_by_meters() -> int:
        stats = cluster.run("node-3", "ovs-ofctl -O OpenFlow15 meter-stats br-int")
        return sum(map(int, re.findall(r"0: packet_count:(\d+)", stats)))

    def flood() -> int:
        for _ in range(IGMP_BURST // 4):
            raw.sendto(report, ("224.0.0.22", 0))
        return dropped_by_meters()

    with noisy.open(socket.SOCK_RAW, socket.IPPROTO_IGMP) as raw:
        dropped = wait_until(flood, "the Pod's meter drops")
    wait_until(lambda: counted(cluster.lab, "node-3")[DropReason.PACKET_IN_LIMIT] >= dropped)
    cluster.delete("/api/v1/namespaces/default/pods/noisy")


@pytest.mark.parametrize("mode", ["hybrid", "noEncap"])
def test_other_traffic_modes(cluster: Cluster, mode: str) -> None:
    cluster.restart(*cluster.lab.directory.nodes(), trafficEncapMode=mode)
    wait_until(lambda: "saddr set" not in cluster.run("node-1", "nft list table ip antrea-multicast"))
    for node in cluster.lab.directory.nodes():  # peers' flows are added and removed after the start
        dump = "ovs-ofctl -O OpenFlow15 dump-flows br-int table=MulticastRouting"
        wait_until(
            lambda n=node, d=dump: cluster.run(n, d).count("nw_src="), equals=4 if mode == "hybrid" else 0
        )
    exchange(cluster, seen_outside=cluster.a.ip)


def test_a_second_interface_that_appears_later(cluster: Cluster) -> None:
    cluster.restart("node-1", multicast={"enable": True, "multicastInterfaces": ["eth1"]})
    wait_until(lambda: "multicast.multicastInterfaces lists eth1" in cluster.log("node-1"))
    control, group = cluster.lab.directory.control_netns, new_group()
    for line in (
        f"ip link add eth1 up type veth peer name studio netns {control}",
        f"ip -n {control} addr add 192.0.2.2/24 dev studio",
        f"ip -n {control} link set studio up",
        f"nsenter --net={cluster.outside.netns} ethtool -K studio tx off",
        "ip addr add 192.0.2.1/24 dev eth1",
    ):
        cluster.run("node-1", line)
    studio = cluster.outside._replace(ip="192.0.2.2")
    with studio.join(group) as second, cluster.node2.join(group) as first, cluster.a2.join(group) as pod:
        delivers_once(cluster.a, first, second)
        delivers_once(studio, pod)


def test_disabling_the_gate_leaves_nothing_behind(cluster: Cluster) -> None:
    assert "ALLMULTI" in cluster.run("node-1", "ip link")
    cluster.restart("node-1", featureGates={"Multicast": False})
    wait_until(lambda: cluster.flows("node-1"), equals=0)
    wait_until(lambda: "antrea-multicast" not in cluster.run("node-1", "nft list tables"))
    wait_until(lambda: "ALLMULTI" not in cluster.run("node-1", "ip link"))
    wait_until(lambda: cluster.verdict("a", "UDP"), equals="Denied")
