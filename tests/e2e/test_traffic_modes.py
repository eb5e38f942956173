"""How packets travel between nodes in the modes noEncap and hybrid, and that policies hold whichever it is.

Nodes 1 and 3 are in one subnet, node 2 is in another; the router between them knows the pod CIDRs.
"""

from __future__ import annotations

import asyncio
import json
import re
import socket
from collections.abc import AsyncIterator, Iterable, Iterator
from typing import Any

import pytest
import yaml

from agent.net.wellknown import PROBE_IP, PROBE_NEXT_HOP
from lab.addressing import routers
from lab.handle import Lab
from lab.inventory import LabPod
from lab.nodes import netns
from lab.nodes.topology import SWITCHES
from tests.e2e import routedegress
from tests.e2e.policysets import Generator
from tests.e2e.requests import run
from tests.e2e.runner import Arena, arena_of
from tests.e2e.test_faults import policy
from tests.e2e.test_policy_sets import BASE
from tests.e2e.test_restarts import kill_and_wait, list_messages, settled_mods
from tests.e2e.underlay import Wiretap
from tests.support.connectivity import status
from tests.support.lab import running_lab
from tests.support.pathmtu import narrowed, wait_for_status
from tests.support.patience import stretched
from tests.support.podnet import inside
from tests.support.waiting import eventually, wait_until

pytestmark = [pytest.mark.lab, pytest.mark.timeout(600)]

PROBE_ROUTES = {str(ip): "antrea-gw0" for ip in (*PROBE_IP.values(), *PROBE_NEXT_HOP.values())}
NODES = ("node-1", "node-2", "node-3")
FAMILIES = (4, 6)
PAIRS = [(source, destination) for source in NODES for destination in NODES if source != destination]
MTU = {"noEncap": 1600, "hybrid": 1530, "encap": 1530}  # Geneve over IPv6 takes 70
IP_TRANSPARENT = 19


def tunnelled(mode: str, source: str, destination: str) -> bool:
    return mode == "encap" or (mode == "hybrid" and "node-2" in (source, destination))


@pytest.fixture(scope="module")
def lab() -> Iterator[Lab]:
    with running_lab("modes", nodes=3, family="dual", traffic_mode="hybrid") as made:
        for node in NODES:
            list_messages(made, node)
        yield made


@pytest.fixture(scope="module", params=["hybrid", "noEncap"])
def mode(lab: Lab, request: pytest.FixtureRequest) -> str:
    configure(lab, request.param)
    return str(request.param)


@pytest.fixture
async def arena(lab: Lab) -> AsyncIterator[Arena]:
    async with arena_of(lab) as made:
        yield made


def configure(lab: Lab, mode: str, no_snat: bool = False, egress: bool = True) -> None:
    """Returns when every node is as the mode wants it."""
    gates = yaml.safe_load(lab.directory.node("node-1").agent_config.read_text()).get("featureGates", {})
    changed = {} if gates.get("Egress", True) == egress else {"featureGates": gates | {"Egress": egress}}
    start_agents(lab, trafficEncapMode=mode, noSNAT=no_snat, **changed)
    for node in NODES:
        wait_until(
            lambda node=node: (routes(lab, node), tunnel_traces(lab, node)),
            equals=wanted(mode, node, egress),
            timeout=20,
        )


def start_agents(lab: Lab, nodes: Iterable[str] = NODES, **wanted: Any) -> None:
    """Those that are configured otherwise are started again; what is not said has its default."""
    defaults = {"noSNAT": False, "transportInterface": "", "defaultMTU": 0}
    for node in nodes:
        path = lab.directory.node(node).agent_config
        before = defaults | yaml.safe_load(path.read_text())
        after = before | defaults | wanted
        if after != before:
            path.write_text(yaml.safe_dump(after))
            kill_and_wait(lab, f"{node}/antrea-agent")


def wanted(mode: str, node: str, egress: bool = True) -> tuple[dict[str, str], bool]:
    """The agent's routes to other nodes' pods, by device, and whether there is a trace of a tunnel."""
    found = {}
    for peer in NODES:
        number = peer[-1]
        if peer == node or (mode == "noEncap" and tunnelled("hybrid", node, peer)):
            continue  # the second: the network routes between subnets
        device = "antrea-gw0" if tunnelled(mode, node, peer) else "br-phy"
        found |= {f"10.10.{number}.0/24": device, f"fd00:10:10:{number}::/64": device}
        if device == "antrea-gw0":
            found[f"fd00:10:10:{number}::1"] = device
    if mode != "encap":
        found |= PROBE_ROUTES
    return found, mode != "noEncap" or egress


def routes(lab: Lab, node: str) -> dict[str, str]:
    listed = [
        json.loads(lab.run_on_node(node, ["ip", family, "-j", "route", "show", "proto", "97"]).stdout or "[]")
        for family in ("-4", "-6")
    ]
    return {route["dst"]: route["dev"] for family in listed for route in family}


def flows(lab: Lab, node: str) -> list[str]:
    """Without cookies, also of flows that flows learn: they tell how often the tables have been others."""
    dump = ["ovs-ofctl", "-O", "OpenFlow15", "--no-stats", "--names", "dump-flows", "br-int"]
    lines = lab.run_on_node(node, dump).stdout.splitlines()
    lines = [line for line in lines if "table=SCTPLearned," not in line]  # these expire at any time
    return sorted(re.sub("cookie=0x[0-9a-f]+,", "", line.partition(", ")[2]) for line in lines)


def tunnel_traces(lab: Lab, node: str) -> bool:
    """Whether OVS has a tunnel port, or a flow that knows of one."""
    ports = lab.run_on_node(node, ["ovs-vsctl", "list-ports", "br-int"]).stdout.split()
    words = ("tun_dst", "tun_ipv6_dst", "antrea-tun0", "32768", "dl_dst=aa:bb:cc:dd:ee:ff")
    # The host sends routed probes to the virtual MAC, too.
    lines = [line for line in flows(lab, node) if "reg0=0x2/0xf," not in line or "tp_dst=1035" not in line]
    return "antrea-tun0" in ports or any(word in line for line in lines for word in words)


def seen_by(place: str, address: str, source: LabPod) -> str:
    """The address that a server in a network namespace sees when a pod connects to it."""
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    with inside(place):
        server = socket.create_server((address, 0), family=family)
    with inside(source.netns):
        client = socket.socket(family)
    with server, client:
        for each in (server, client):
            each.settimeout(stretched(5))
        client.connect(server.getsockname())
        connection, peer = server.accept()
        connection.close()
        return str(peer[0])


def pod_on(arena: Arena, node: str, namespace: str = "x") -> LabPod:
    return next(pod for pod in arena.pods if (pod.namespace, pod.node) == (namespace, node))


@pytest.mark.parametrize("version", FAMILIES)
async def test_pods_see_each_other_by_their_own_addresses_and_packets_take_the_modes_way(
    arena: Arena, mode: str, version: int
) -> None:
    for here, there in PAIRS:
        source, destination = pod_on(arena, here), pod_on(arena, there, "y")
        ips = str(source.ip(version)), str(destination.ip(version))
        with Wiretap(arena.lab) as wire:
            assert seen_by(str(destination.netns), ips[1], source) == ips[0]
            packets = wire.packets()
        plain = [packet for packet in packets if packet.ends == set(ips)]
        tunnels = [packet for packet in packets if packet.inner == set(ips)]  # the last pair's may come late
        assert (bool(plain), bool(tunnels)) == (
            (False, True) if tunnelled(mode, here, there) else (True, False)
        )


async def test_policies_hold_across_nodes_as_the_oracle_says(arena: Arena, mode: str) -> None:
    wrong = await arena.run(Generator(BASE * 3 + 3000, arena.world, dual=True).generate())  # a rich set
    assert not wrong, f"ANTREA_SEED={BASE}\n" + "\n".join(wrong)


@pytest.mark.packets("hybrid", "noEncap")
async def test_answers_pass_where_the_pod_may_start_nothing(arena: Arena, mode: str) -> None:
    await arena.operate(policy("x", "quiet", podSelector={}, policyTypes=["Egress"]))
    assert await arena.disagreements([("TCP", 80), ("UDP", 80)]) == []
    across = [cell for cell in arena.cells([("TCP", 80)]) if cell.source.node != cell.destination.node]
    assert all(arena.expected(cell) == (cell.source.namespace != "x") for cell in across)


async def test_a_pod_cannot_send_under_anothers_address(arena: Arena, mode: str) -> None:
    """The first datagrams pretend, the last one does not: when that is on the wire, the others would be."""
    sender, victim, target = pod_on(arena, "node-1"), pod_on(arena, "node-1", "y"), pod_on(arena, "node-3")
    foreign = pod_on(arena, "node-2")
    seen: set[str] = set()

    def send() -> bool:
        for source in (victim, foreign, sender):
            with inside(sender.netns), socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sock:
                sock.setsockopt(socket.IPPROTO_IP, IP_TRANSPARENT, 1)
                sock.bind((str(source.ip(4)), 0))
                sock.sendto(b"?", (str(target.ip(4)), 9))
        seen.update(one.source for one in wire.packets())
        return sender.ip(4) in seen

    with Wiretap(arena.lab) as wire:
        wait_until(send, equals=True, timeout=20)  # the last test's policy may still be in force
    assert seen & {victim.ip(4), foreign.ip(4)} == set()


async def test_a_restarted_agent_sends_nothing(arena: Arena, mode: str) -> None:
    lab, node = arena.lab, "node-1"
    await arena.operate(policy("x", "closed", podSelector={}, policyTypes=["Ingress"]))
    assert await arena.disagreements([("TCP", 80)]) == []
    before, kept = await settled_mods(lab, node), flows(lab, node)
    assert before  # what has been sent so far is counted
    lab.run_on_node(node, ["ip", "route", "del", "10.10.3.0/24"])  # when it is back, flows have been seen to
    await asyncio.to_thread(kill_and_wait, lab, f"{node}/antrea-agent")
    await eventually(lambda: routes(lab, node), equals=wanted(mode, node)[0], timeout=20, in_thread=True)
    assert (await settled_mods(lab, node))[len(before) :] == []
    assert flows(lab, node) == kept


async def test_the_world_outside_sees_the_nodes_address(arena: Arena, mode: str) -> None:
    assert outside_sees(arena) == nodes_addresses(arena)


def outside_sees(arena: Arena) -> list[str]:
    """By which addresses the router knows a pod of node 1."""
    control = str(netns.path_of(arena.lab.directory.control_netns))
    addresses = [address.partition("/")[0] for address in routers(0, "dual")]
    return [seen_by(control, address, pod_on(arena, "node-1")) for address in addresses]


def nodes_addresses(arena: Arena) -> list[str]:
    return list(arena.lab.status()["nodes"][0]["addresses"])


def test_errors_and_resets_of_the_egress_node_reach_a_pod_behind_kube_proxy(lab: Lab, mode: str) -> None:
    routedegress.check_packets_of_the_egress_node(lab)


async def test_a_change_of_mode_leaves_nothing_behind(arena: Arena) -> None:
    lab = arena.lab
    before: dict[str, list[str]] = {}
    for mode, no_snat in (("noEncap", False), ("encap", False), ("noEncap", True)):
        await asyncio.to_thread(configure, lab, mode, no_snat)
        assert await arena.disagreements([("TCP", 80)]) == []
        assert outside_sees(arena) == (
            list(pod_on(arena, "node-1").ips) if no_snat else nodes_addresses(arena)
        )
        (gateway,) = json.loads(lab.run_on_node("node-1", ["ip", "-j", "link", "show", "antrea-gw0"]).stdout)
        assert gateway["mtu"] == MTU[mode]
        if mode in before:
            await eventually(lambda: flows(lab, "node-1"), equals=before[mode], timeout=20, in_thread=True)
        elif mode == "noEncap":
            await settled_mods(lab, "node-1")
            before[mode] = flows(lab, "node-1")


def test_status_names_the_mode_until_the_last_agent_has_restarted(lab: Lab) -> None:
    configure(lab, "noEncap")
    start_agents(lab, ["node-1"], trafficEncapMode="encap")
    cause = "it is encap on node-1; noEncap on node-2"
    wait_until(lambda: [each.startswith(cause) for each in status(lab)[1]], equals=[True])
    assert status(lab)[0] == "Nodes differ in trafficEncapMode"
    configure(lab, "noEncap")
    wait_until(lambda: "Nodes probed" in status(lab)[0])


def test_egress_in_no_encap_serves_old_and_new_pods_and_moves(lab: Lab) -> None:
    configure(lab, "noEncap", no_snat=True, egress=False)
    routedegress.check_egress(lab, lambda: configure(lab, "noEncap", no_snat=True))


def test_status_fails_while_the_tunnel_of_an_egress_is_blocked(lab: Lab) -> None:
    configure(lab, "noEncap")
    routedegress.check_tunnel_is_probed(lab)


def test_no_encap_node_without_a_tunnel_runs_and_leaves_egresses_to_others(lab: Lab) -> None:
    configure(lab, "noEncap", no_snat=True)
    routedegress.check_node_without_tunnel(lab, "UDP port 6081 is in use")


def test_status_names_the_mtu_for_a_narrow_router_and_running_pods_follow_it(arena: Arena) -> None:
    lab = arena.lab
    with narrowed(lab, SWITCHES[1], 1400):
        start_agents(lab, trafficEncapMode="encap")
        wait_for_status(lab, "Problem full-size packets pass on 4/12 .* Set defaultMTU to 1330 ")
        start_agents(lab, trafficEncapMode="encap", defaultMTU=1330)
        wait_for_status(lab, "OK full-size packets pass on 12/12")
        pod = pod_on(arena, "node-1")
        run(pod.netns, "ip route replace default via 10.10.1.1")
        kill_and_wait(lab, "node-1/antrea-agent")
        wait_for_status(lab, f"Problem .* a larger one: {pod.key}")


async def test_peers_route_to_the_configured_interface(arena: Arena) -> None:
    """All nodes have 172.30.1.N on mgmt0, in one subnet; the Node objects do not say so."""
    lab = arena.lab
    await asyncio.to_thread(start_agents, lab, trafficEncapMode="noEncap", transportInterface="mgmt0")
    for node in NODES:
        peers = {f"10.10.{peer[-1]}.0/24": "mgmt0" for peer in NODES if peer != node} | PROBE_ROUTES
        await eventually(lambda node=node: routes(lab, node), equals=peers, timeout=20, in_thread=True)
    source, destination = pod_on(arena, "node-1"), pod_on(arena, "node-2")
    assert seen_by(str(destination.netns), str(destination.ip(4)), source) == source.ip(4)
