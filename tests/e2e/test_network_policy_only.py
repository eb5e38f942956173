"""Another CNI plugin gives pods their network (trafficEncapMode networkPolicyOnly), and policies hold all the
same. The first plugin is the CNI project's ptp, or its bridge; the lab's router knows where addresses are.
"""

from __future__ import annotations

import asyncio
import ipaddress
import json
import os
import shutil
import socket
import subprocess
from collections.abc import AsyncIterator, Iterator
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass, field
from functools import partial
from typing import Any
from unittest.mock import patch

import pytest

from antctl.api.mode import current
from antctl.api.session import Session
from antctl.errors import CommandError
from antctl.install import unprotected
from antctl.kube.client import Kube
from antctl.status import reporting
from apis.antrea.agentinfos import unprotected_pods
from client.resources import GROUP_EVENTS, PODS
from lab import pods as manifests
from lab.addressing import routers
from lab.handle import Lab
from lab.inventory import LabPod
from lab.nodes import netns
from lab.nodes.kubelet.config import CNI_PATH, KubeletConfig, read
from tests.e2e import earlypods, strictegress
from tests.e2e.handover import MovingEgress
from tests.e2e.policysets import Generator
from tests.e2e.runner import Arena, arena_of
from tests.e2e.test_faults import policy
from tests.e2e.test_policy_sets import BASE
from tests.e2e.test_restarts import kill_and_wait, list_messages, settled_mods
from tests.e2e.test_traffic_modes import flows, pod_on, routes, seen_by
from tests.e2e.underlay import Wiretap
from tests.support.lab import command, running_lab
from tests.support.ovs import Namespace, unique
from tests.support.patience import stretched
from tests.support.podnet import inside
from tests.support.waiting import eventually, wait_until

pytestmark = [pytest.mark.lab, pytest.mark.timeout(600)]

NODES = ("node-1", "node-2")
FAMILIES = (4, 6)


@pytest.fixture(scope="module")
def lab() -> Iterator[Lab]:
    with (
        patch.dict(os.environ, ANTREA_CLOUD_EKS="true"),
        running_lab("chain", nodes=2, family="dual", traffic_mode="networkPolicyOnly") as made,
    ):
        list_messages(made, "node-1")
        yield made


@pytest.fixture
async def arena(lab: Lab) -> AsyncIterator[Arena]:
    async with arena_of(lab) as made:
        yield made


def wanted_routes(arena: Arena, node: str) -> dict[str, str]:
    return {ip: "antrea-gw0" for pod in arena.pods if pod.node == node for ip in pod.ips}


@pytest.mark.parametrize("version", FAMILIES)
async def test_pods_see_each_other_by_the_first_plugins_addresses(arena: Arena, version: int) -> None:
    for here, there in (("node-1", "node-2"), ("node-2", "node-1"), ("node-1", "node-1")):
        source, destination = pod_on(arena, here), pod_on(arena, there, "y")
        with Wiretap(arena.lab) as wire:
            assert seen_by(str(destination.netns), str(destination.ip(version)), source) == source.ip(version)
            packets = wire.packets()
        ends = {source.ip(version), destination.ip(version)}  # the previous pair's packets can come late
        between = [packet for packet in packets if packet.ends == ends]
        assert (bool(between), any(packet.tunnelled for packet in packets)) == (here != there, False)


async def test_policies_hold_within_and_across_nodes_as_the_oracle_says(arena: Arena) -> None:
    assert await arena.disagreements([("TCP", 80), ("UDP", 80), ("SCTP", 80)]) == []
    wrong = await arena.run(Generator(BASE * 3 + 3000, arena.world, dual=True).generate())  # a rich set
    assert not wrong, f"ANTREA_SEED={BASE}\n" + "\n".join(wrong)


@pytest.mark.packets("networkPolicyOnly")
@pytest.mark.parametrize("version", FAMILIES)
async def test_only_its_own_node_reaches_a_closed_pod(arena: Arena, version: int) -> None:
    """Kubelet's probes."""
    await arena.operate(policy("x", "closed", podSelector={}, policyTypes=["Ingress"]))
    assert await arena.disagreements([("TCP", 80)]) == []
    pod = pod_on(arena, "node-1")
    assert connects(arena.lab, "node-1", str(pod.ip(version)))
    assert not connects(arena.lab, "node-2", str(pod.ip(version)))


async def test_a_strict_egress_drops_only_traffic_that_leaves_the_cluster(arena: Arena) -> None:
    clients = [manifests.pod("default/strict", node="node-1")]
    peers = [pod_on(arena, node) for node in NODES]

    def explain(egress: MovingEgress, client: LabPod) -> None:
        """The primary plugin has given a Pod an address that is in no known range."""
        ip, path = "192.0.2.77", f"{PODS.path('unknown', 'default')}/status"
        egress.apply([manifests.pod("default/unknown", node="elsewhere")])
        egress.call(lambda kube: kube.patch(path, {"status": {"podIP": ip, "podIPs": [{"ip": ip}]}}))
        egress.call(lambda kube: kube.patch(path, {"status": {"phase": "Running"}}))
        review = partial(strictegress.explain, egress, client, ip)
        wait_until(lambda: "add its range to podCIDRs" in str(review()), review, timeout=120)
        assert review()["verdict"] == "Denied"
        egress.call(lambda kube: kube.patch(path, {"status": {"phase": "Succeeded"}}))

    await asyncio.to_thread(strictegress.check_mode_without_egress_ips, arena.lab, clients, peers, explain)


def connects(lab: Lab, node: str, address: str) -> bool:
    with inside(str(netns.path_of(lab.directory.node_netns(node)))):
        client = socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET)
    with client:
        client.settimeout(stretched(1))
        try:
            client.connect((address, 80))
        except TimeoutError:
            return False
    return True


async def test_on_eks_connections_that_leave_the_vpc_use_the_main_routing_table(arena: Arena) -> None:
    pod, router = pod_on(arena, "node-2"), routers(0, "dual")[0].partition("/")[0]
    outside = str(netns.path_of(arena.lab.directory.control_netns))

    def run(script: str) -> None:
        arena.lab.run_on_node("node-2", ["sh", "-ec", script]).check_returncode()

    # The second rule stands for a secondary interface, from which the VPC would drop the packets.
    run(f"""ip rule add priority 1024 fwmark 0x80/0x80 table main
        ip rule add priority 1536 from {pod.ip(4)} to {router} prohibit""")
    try:
        with pytest.raises(OSError, match=r"No route|timed out"):
            seen_by(outside, router, pod)
        run(f"""nat="iptables-nft -t nat"; $nat -N AWS-SNAT-CHAIN-0
            $nat -A AWS-SNAT-CHAIN-0 -d 10.77.0.0/16 -j RETURN
            $nat -A AWS-SNAT-CHAIN-0 -j SNAT --to-source {pod.ip(4)}
            $nat -A POSTROUTING -s {pod.ip(4)} -j AWS-SNAT-CHAIN-0
            nft delete table ip antrea-eks""")  # the agent restores it, and reads the plugin's rules at once
        await eventually(
            lambda: seen_by(outside, router, pod), timeout=30, ignoring=(OSError,), in_thread=True
        )
    finally:
        run("ip rule del priority 1536; ip rule del priority 1024; iptables-nft -t nat -F POSTROUTING")


async def test_a_restarted_agent_sends_nothing_and_connections_live_on(arena: Arena) -> None:
    lab, node = arena.lab, "node-1"
    await arena.operate(policy("x", "closed", podSelector={}, policyTypes=["Ingress"]))
    assert await arena.disagreements([("TCP", 80)]) == []
    before, kept = await settled_mods(lab, node), flows(lab, node)
    assert before  # what has been sent so far is counted
    gone = pod_on(arena, node).ip(4)
    lab.run_on_node(node, ["ip", "route", "del", f"{gone}/32"])  # when it is back, flows have been seen to
    await asyncio.to_thread(kill_and_wait, lab, f"{node}/antrea-agent")
    await eventually(lambda: routes(lab, node), equals=wanted_routes(arena, node), timeout=20, in_thread=True)
    assert (await settled_mods(lab, node))[len(before) :] == []
    assert flows(lab, node) == kept
    assert await arena.disagreements([("TCP", 80)]) == []


async def test_pods_are_reached_again_when_open_vswitch_was_restarted(arena: Arena) -> None:
    """On the userspace datapath the gateway goes with it, and all its routes."""
    await asyncio.to_thread(kill_and_wait, arena.lab, "node-2/ovs-vswitchd")
    await eventually(
        lambda: routes(arena.lab, "node-2"), equals=wanted_routes(arena, "node-2"), timeout=20, in_thread=True
    )
    assert await arena.disagreements([("TCP", 80)]) == []


@dataclass
class Container:
    """What a container runtime does with one, by hand."""

    lab: Lab
    plugins: list[dict[str, Any]]
    config: KubeletConfig
    namespace: Namespace
    result: dict[str, Any] | None = None
    errors: list[str] = field(default_factory=list)

    def call(self, command: str, plugin: dict[str, Any], previous: Any = None) -> Any:
        """The plugin's answer; what it complains of is in ``errors``."""
        program = [shutil.which(plugin["type"], path=CNI_PATH) or ""]
        environment = {
            **os.environ,
            **self.config.cni_environment,
            "CNI_COMMAND": command,
            "CNI_CONTAINERID": self.namespace.name,
            "CNI_NETNS": self.namespace.path,
            "CNI_IFNAME": "eth0",
            "CNI_PATH": CNI_PATH,
            "CNI_ARGS": f"IgnoreUnknown=1;K8S_POD_NAMESPACE=default;K8S_POD_NAME={self.namespace.name}",
        }
        done = subprocess.run(
            ["nsenter", f"--net={netns.path_of(self.config.netns)}", "--",
             *(self.config.cni_command if plugin["type"] == "antrea" else program)],
            input=json.dumps({**plugin, **({"prevResult": previous} if previous else {})}),
            env=environment, capture_output=True, text=True, timeout=stretched(30),
        )  # fmt: skip
        answer = json.loads(done.stdout) if done.stdout else None
        if done.returncode:
            self.errors.append(answer["msg"])
        return answer

    def add(self) -> None:
        for plugin in self.plugins:
            self.result = self.call("ADD", plugin, self.result)

    def check(self) -> str:
        """What antrea finds wrong; empty if nothing."""
        self.errors = []
        self.call("CHECK", self.plugins[-1], self.result)
        return " ".join(self.errors)

    def close(self) -> None:
        for plugin in reversed(self.plugins):
            self.call("DEL", plugin, self.result)

    @property
    def ips(self) -> list[str]:
        assert self.result is not None
        return [str(ipaddress.ip_interface(entry["address"]).ip) for entry in self.result["ips"]]

    @property
    def host_end(self) -> str:
        """The first plugin's name for it."""
        assert self.result is not None
        (name,) = (end["name"] for end in self.result["interfaces"] if end["name"].startswith("veth"))
        return str(name)

    def run(self, *command: str) -> str:
        """On the node."""
        return self.lab.run_on_node("node-1", command).stdout


@contextmanager
def a_container(lab: Lab, kind: str, **ipam: Any) -> Iterator[Container]:
    """On node 1, with a first plugin of this kind."""
    config = read(lab.directory.node("node-1").kubelet / "config.json")
    first, antrea = config.cni_plugins
    more = {"bridge": "cni0", "isGateway": True} if kind == "bridge" else {}
    first = {**first, **more, "type": kind, "ipam": {**first["ipam"], **ipam}}
    namespace = Namespace(unique("chain-c")).create()
    try:
        with closing(Container(lab, [first, antrea], config, namespace)) as made:
            yield made
    finally:
        namespace.delete()


@pytest.fixture(params=["ptp", "bridge"])
def container(lab: Lab, request: pytest.FixtureRequest) -> Iterator[Container]:
    with a_container(lab, request.param) as made:
        yield made


async def test_del_takes_away_what_add_has_made(arena: Arena, container: Container) -> None:
    lab = arena.lab
    before = traces(lab)
    container.add()
    assert container.errors == []
    for ip in container.ips:
        assert routes(lab, "node-1")[ip] == "antrea-gw0"
        target = pod_on(arena, "node-2").ip(6 if ":" in ip else 4)
        await asyncio.to_thread(container.namespace.run, "ping", "-c1", "-W5", str(target))
    assert container.host_end in container.run("ovs-vsctl", "list-ports", "br-int")
    assert traces(lab) != before

    container.close()
    container.close()  # runtimes may ask again
    assert container.errors == []
    assert traces(lab) == before
    assert container.host_end not in container.run("ip", "link")


def traces(lab: Lab) -> tuple[Any, ...]:
    """Of all pods of node 1."""
    ports = lab.run_on_node("node-1", ["ovs-vsctl", "list-ports", "br-int"]).stdout
    return flows(lab, "node-1"), routes(lab, "node-1"), ports


def test_check_tells_the_truth(container: Container) -> None:
    container.add()
    assert container.check() == ""
    container.namespace.run("ip", "addr", "add", "10.10.1.250/24", "dev", "eth0")  # the pod's own matter
    assert container.check() == ""
    container.namespace.run("ip", "addr", "flush", "dev", "eth0")
    assert f"eth0 has no address {container.ips[0]}" in container.check()
    # The agent cannot take the port back from another bridge.
    move = "add-br other -- set Bridge other datapath_type=none -- del-port {0} -- add-port other {0}"
    container.run("ovs-vsctl", *move.format(container.host_end).split())
    try:
        assert container.check() == f"The OVS port {container.host_end} is missing or was renumbered"
    finally:
        container.run("ovs-vsctl", "del-br", "other")
    wait_until(lambda: "OVS port" not in container.check(), "the agent has restored the port")


def test_antrea_alone_gives_no_network(container: Container) -> None:
    container.call("ADD", container.plugins[-1])
    assert "has to come behind the one that gives pods their network" in container.errors[0]
    container.errors.clear()


def test_only_veth_pairs_lead_through_open_vswitch(lab: Lab) -> None:
    with a_container(lab, "macvlan") as container:
        container.plugins[0]["master"] = "mgmt0"
        container.add()
        assert "eth0 is a device of the kind macvlan" in container.errors[0]


def test_an_address_that_the_first_plugin_gives_out_again_has_one_owner(lab: Lab) -> None:
    """It heard of the first pod's end, and Antrea did not."""
    single = [[{"subnet": "10.10.1.0/24", "rangeStart": "10.10.1.200", "rangeEnd": "10.10.1.200"}]]
    with a_container(lab, "ptp", ranges=single) as early, a_container(lab, "ptp", ranges=single) as late:
        early.add()
        early.call("DEL", early.plugins[0], early.result)
        late.add()
        assert (late.ips, late.errors) == (early.ips, [])
        early.call("DEL", early.plugins[-1], early.result)
        assert late.check() == ""
        assert routes(lab, "node-1")["10.10.1.200"] == "antrea-gw0"
        node = str(lab.status()["nodes"][1]["addresses"][0])
        late.namespace.run("ping", "-c1", "-W5", node)


async def test_pods_that_started_before_the_agent_are_attached_or_reported(arena: Arena) -> None:
    """Among them are Pods without a controller, static Pods, and one whose interface has another name."""
    lab, node, vsctl = arena.lab, earlypods.NODE, "ovs-vsctl --no-wait"

    def run(line: str) -> str:
        done = lab.run_on_node(node, line.split())
        done.check_returncode()
        return done.stdout

    async def reported() -> tuple[str, list[str]]:
        condition = await earlypods.protection(arena)
        return condition.get("reason", condition["status"]), unprotected_pods(condition.get("message", ""))

    async def events(reason: str) -> set[str]:
        items = json.loads(await arena.client.get(GROUP_EVENTS.path()))["items"]
        return {
            "{namespace}/{name}".format(**each["regarding"]) for each in items if each["reason"] == reason
        }

    def status() -> subprocess.CompletedProcess[str]:
        words = [command("antctl"), "--kubeconfig", str(lab.kubeconfig), "status"]
        return subprocess.run(words, capture_output=True, text=True, timeout=stretched(60))

    await eventually(reported, equals=("True", []))
    with ExitStack() as stack:
        async with earlypods.before_the_agent(arena) as early:
            await arena.operate(policy("x", "closed", podSelector={}, policyTypes=["Ingress"]))
            *ordinary, odd = early
            for change in ("down", "name other"):
                run(f"nsenter --net={odd.netns} ip link set eth0 {change}")
            source, destination = pod_on(arena, node, "y"), pod_on(arena, "node-2", "y")
            kept = [stack.enter_context(earlypods.connection(source, destination, v)) for v in FAMILIES]
            await asyncio.to_thread(lab.stop_process, "antrea-controller")
        try:  # without their policies, the Pods keep their network
            await eventually(reported, equals=("PoliciesNotReceived", [pod.key for pod in early]), timeout=90)
            assert earlypods.ports(arena) == set()
            earlypods.exchange(kept[0])
            (route,) = json.loads(run(f"ip -j route get {early[0].ip(4)}"))
            run(f"{vsctl} add-br other -- set bridge other datapath_type=none")
            run(f"{vsctl} add-port other {route['dev']}")
        finally:
            await asyncio.to_thread(lab.start_process, "antrea-controller")
        try:  # the first Pod's port cannot be added, so the agent disconnects no other Pod
            await eventually(reported, equals=("AttachFailed", [pod.key for pod in early]), timeout=90)
            assert earlypods.ports(arena) == set()
            earlypods.exchange(kept[0])
        finally:
            run(f"{vsctl} del-br other")
        await eventually(reported, equals=("NotAttachable", [odd.key]), timeout=90)
        for ends in kept:
            earlypods.exchange(ends)

    arena.pods.remove(odd)
    assert await arena.disagreements([("TCP", 80), ("UDP", 80)]) == []
    await eventually(lambda: events("PodAttachedLate"), equals={pod.key for pod in ordinary})
    assert odd.key in await events("PodNotProtected")
    done = await asyncio.to_thread(status)
    assert (done.returncode, odd.key in done.stdout) == (1, True)
    kube = Kube(Session(current(), str(lab.kubeconfig)))
    await eventually(  # the other agent may not have reported its new connection to the controller yet
        lambda: unprotected.is_otherwise_healthy(kube, reporting.collect(kube, policies=False)),
        in_thread=True,
    )
    with pytest.raises(CommandError, match=f"Recreate {odd.key} yourself"):
        unprotected.resolve(kube, True, 1, print)
    await earlypods.delete(arena, [odd])
    await eventually(reported, equals=("True", []), timeout=30)

    # The runtime knows these Pods by other container IDs, so neither its GC nor its DEL names them.
    with a_container(lab, "ptp") as runtime:
        runtime.call("GC", {**runtime.plugins[-1], "cniVersion": "1.1.0", "cni.dev/valid-attachments": []})
        assert (runtime.errors, len(earlypods.ports(arena))) == ([], len(ordinary))
    await asyncio.to_thread(kill_and_wait, lab, earlypods.AGENT)
    assert await arena.disagreements([("TCP", 80)]) == []
    await earlypods.delete(arena, ordinary)
    arena.pods = [pod for pod in arena.pods if pod.node != node]
    await eventually(lambda: (earlypods.ports(arena), routes(lab, node)), equals=(set(), {}), timeout=60)
