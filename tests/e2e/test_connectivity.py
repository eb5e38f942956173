"""The probes between Nodes. Nodes 1 and 3 route to each other, and reach node 2 through the tunnel."""

from __future__ import annotations

import asyncio
import re
import socket
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from agent.net.wellknown import PROBE_PORT, PROBE_REPLY_PORT
from client.resources import AGENT_INFOS
from lab import pods
from lab.apply import Applier
from lab.handle import Lab
from tests.e2e.handover import MovingEgress
from tests.e2e.test_restarts import kill_and_wait
from tests.support import release
from tests.support.connectivity import dropping, probed_nodes, status, wait_until_all_pass
from tests.support.findings import antctl_status
from tests.support.lab import agent_get, running_lab
from tests.support.patience import stretched
from tests.support.podnet import inside
from tests.support.waiting import eventually, wait_until

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900)]

NODES = ("node-1", "node-2", "node-3")
PATHS = 12  # in two directions and two IP families
DENY = """
apiVersion: crd.antrea.io/v1beta1
kind: ClusterNetworkPolicy
metadata: {name: pods}
spec:
  priority: 1
  appliedTo: [{podSelector: {}}]
  ingress: [{action: Drop, enableLogging: true}]
  egress: [{action: Drop, enableLogging: true}]
---
apiVersion: crd.antrea.io/v1beta1
kind: ClusterNetworkPolicy
metadata: {name: nodes}
spec:
  priority: 1
  appliedTo: [{nodeSelector: {}}]
  ingress: &rules
    - {action: Drop, protocols: [{icmp: {}}]}
    - {action: Drop, ports: [{protocol: UDP}]}
  egress: *rules
"""
FIREWALL = f"""table inet firewall {{
    counter probes {{}}
    chain input {{ type filter hook input priority -10;
        udp dport {PROBE_PORT}-{PROBE_REPLY_PORT} counter name probes drop
        icmp type echo-request drop; icmpv6 type echo-request drop; }}
}}"""


@pytest.fixture(scope="module")
def lab() -> Iterator[Lab]:
    gates = {"NodeNetworkPolicy": True}
    with running_lab("probes", nodes=3, family="dual", traffic_mode="hybrid", feature_gates=gates) as made:
        wait_until_all_pass(made, 3, PATHS)
        yield made


async def test_a_pods_packet_to_the_probe_port_is_ordinary_traffic(lab: Lab) -> None:
    """It reaches the peer's host, where Node policies apply, and is not reflected."""
    async with lab.client() as client:
        await Applier(client).apply(pods.pod("client", node="node-1"))
        [pod] = await lab.wait_pods_ready(client, ["default/client"])
    for number in (2, 3):
        gateways = {socket.AF_INET: f"10.10.{number}.1", socket.AF_INET6: f"fd00:10:10:{number}::1"}
        for family, gateway in gateways.items():
            with inside(str(lab.node_netns(f"node-{number}"))):
                host = socket.socket(family, socket.SOCK_DGRAM)
            with inside(str(pod.netns)):
                sender = socket.socket(family, socket.SOCK_DGRAM)
            with host, sender:
                host.bind((gateway, PROBE_PORT))
                host.settimeout(stretched(10))
                sender.bind(("", PROBE_REPLY_PORT))
                sender.sendto(b"from a Pod", (gateway, PROBE_PORT))
                assert host.recv(100) == b"from a Pod"


def test_nodes_probe_the_egress_ips_that_their_pods_use(lab: Lab) -> None:
    with MovingEgress(lab, "probed", ["172.31.0.150", "fd00:31::150"]) as egress:
        egress.create("node-1")
        wait_until_all_pass(lab, 3, PATHS + 4)
    wait_until_all_pass(lab, 3, PATHS)


def test_a_nodes_flood_of_false_replies_displaces_no_reply(lab: Lab) -> None:
    def count(what: str) -> float:
        pattern = rf'^antrea_agent_packet_ins_{what}_total{{category="node_probe"}} (.*)'
        return sum(map(float, re.findall(pattern, agent_get(lab, "node-3", "/metrics"), re.MULTILINE)))

    def flood() -> float:
        for _ in range(500):
            sender.sendto(bytes(24), ("10.10.3.1", PROBE_REPLY_PORT))
        return count("received")

    with inside(str(lab.node_netns("node-1"))), socket.socket(type=socket.SOCK_DGRAM) as sender:
        sender.bind(("10.10.1.1", PROBE_PORT))
        enough = count("received") + 2000
        wait_until(lambda: flood() > enough)
    assert count("dropped") == 0
    wait_until_all_pass(lab, 3, PATHS)


async def test_policies_firewalls_and_restarts_raise_no_alarm(lab: Lab) -> None:
    """The policies and firewalls stay for the later tests."""
    async with lab.client() as client:
        for policy in yaml.safe_load_all(DENY):
            await Applier(client).apply(policy)

        async def phases() -> set[str]:
            listed = (
                await client.request("GET", "/apis/crd.antrea.io/v1beta1/clusternetworkpolicies")
            ).json()
            return {each.get("status", {}).get("phase") for each in listed["items"]}

        await eventually(phases, equals={"Realized"})
    for node in NODES:
        lab.run_on_node(node, ["nft", FIREWALL])
    kill_and_wait(lab, "node-2/ovs-vswitchd")
    kill_and_wait(lab, "node-1/antrea-agent")  # so that its results are new

    def node_1() -> dict[str, int]:
        assert not status(lab)[1]
        return probed_nodes(lab, "node-1")

    wait_until(node_1, equals={"reachable": 2}, timeout=90, interval=2)
    wait_until_all_pass(lab, 3, PATHS)
    for node in NODES:
        assert "packets 0 " in lab.run_on_node(node, ["nft", "list counter inet firewall probes"]).stdout
    tracked = lab.run_on_node("node-2", ["ovs-appctl", "dpctl/dump-conntrack"]).stdout
    assert not re.search(rf"orig=\(src=[^,]*[.:]1,[^)]*port={PROBE_PORT}", tracked)  # from a gateway
    assert not any(f" {PROBE_PORT} " in log.read_text() for log in lab.directory.path.rglob("np.log"))


def test_status_names_each_broken_path_until_it_recovers(lab: Lab) -> None:
    tunnel = "probes are lost in the Geneve tunnel (UDP port 6081)."
    route = "probes are lost on the direct route between their Pod CIDRs."
    expected = sorted(
        text.format(*pair)
        for text, nodes in (
            ("Pods on {} cannot reach Pods on {}: all IPv4 " + tunnel, ("node-1", "node-2")),
            ("Pods on {} lose packets to or from Pods on {}: many IPv6 " + tunnel, ("node-2", "node-3")),
            ("Pods on {} cannot reach Pods on {}: all IPv6 " + route, ("node-1", "node-3")),
        )
        for pair in (nodes, nodes[::-1])
    )
    with dropping(
        lab,
        u1="meta protocol ip udp dport 6081",
        u2="ip6 daddr fd00:31::3 udp dport 6081 numgen random mod 10 < 3",
        u3="ip6 daddr fd00:10:10:1::/64",
    ):
        kill_and_wait(lab, "node-1/antrea-agent")  # the new one never sees these paths work
        wait_until(lambda: status(lab)[1], equals=expected, timeout=120, interval=5)
        assert probed_nodes(lab, "node-2") == {"unreachable": 1, "lossy": 1}
        assert asyncio.run(is_healthy(lab, "node-2"))
    wait_until_all_pass(lab, 3, PATHS)


async def is_healthy(lab: Lab, node: str) -> bool:
    async with lab.client() as client:
        conditions = (await client.request("GET", AGENT_INFOS.path(node))).json()["agentConditions"]
    return all(each["status"] == "True" for each in conditions)


@pytest.mark.skipif(release.why_not(release.AFTER_0_2_0) is not None, reason=release.NO_HISTORY)
def test_a_node_that_is_rolled_back_is_no_longer_probed(lab: Lab, tmp_path: Path) -> None:
    release.Installation(tmp_path, release.source(release.AFTER_0_2_0))
    lab.replace_process("node-3/antrea-agent", tmp_path)
    history: list[tuple[int, int]] = []

    def has_stopped() -> bool:
        """Whether node-1 has sent several rounds to node-2 since its last routed probe."""
        assert not status(lab)[1]
        flows = lab.run_on_node("node-1", ["ovs-ofctl", "-O", "OpenFlow15", "dump-flows", "br-int"]).stdout
        routed, tunneled = (
            sum(map(int, re.findall(rf"n_packets=(\d+),.*reg0=0x{destination}7/0xff", flows)))
            for destination in (2, 1)
        )
        history.append((routed, tunneled))
        return any(routed == before and tunneled > then + 24 for before, then in history)

    wait_until(has_stopped, timeout=150, interval=5)
    assert status(lab) == ("2/3 Nodes probed; packets pass on 4/8 sampled paths; no result for node-3", [])


def test_a_node_that_leaves_raises_no_alarm(lab: Lab) -> None:
    lab.remove_node("node-3")
    wait_until(lambda: probed_nodes(lab, "node-1"), equals={"reachable": 1}, timeout=60)
    wait_until_all_pass(lab, 2, 4)


async def test_a_node_that_joins_raises_no_alarm(lab: Lab) -> None:
    async def exit_code() -> int:
        return (await antctl_status(lab))[0]

    await eventually(exit_code, equals=0)
    adding = asyncio.create_task(asyncio.to_thread(lab.add_node))
    try:
        async with asyncio.timeout(stretched(150)):
            while True:
                code, text = await antctl_status(lab)
                assert code == 0, text
                if "3/3 Nodes probed" in text:
                    break
    finally:
        await adding
