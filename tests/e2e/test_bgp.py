"""BGPPolicy with real routers and packets. The lab's router is BIRD; one test peers with GoBGP."""

from __future__ import annotations

import asyncio
import base64
import json
import os
import signal
import socket
import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

import pytest

from agent.core.nodes.objects import EXCLUDE_LABEL
from agent.net.wellknown import BIRD_CONFIG, EGRESS_LINK
from client.resources import BGP_POLICIES, GROUP_EVENTS, NODES, SERVICES
from lab import apply, pods
from lab.addressing import CONTROL_ADDRESS, OUTSIDE
from lab.handle import Lab
from lab.inventory import LabPod
from lab.nodes.netns import path_of
from lab.supervisor import bgp
from tests.docs.reader import LabReader
from tests.e2e.egress_lists import ListedEgress, assert_connections_keep_their_address
from tests.e2e.handover import MovingEgress
from tests.e2e.test_egress import pool_and_egress
from tests.support.findings import antctl_status, published
from tests.support.lab import agent_get, running_lab
from tests.support.patience import stretched
from tests.support.podnet import inside
from tests.support.ports import fresh_port
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900)]

ONE, TWO = "172.31.0.1", "172.31.0.2"
CLUSTER_IP, CLUSTER_IP6, EGRESS_IP = "10.96.0.80", "fd00:96::80", "198.18.0.100"
POD_ROUTES = {"10.10.1.0/24": {ONE}, "10.10.2.0/24": {TWO}}
PASSWORD = "}; # /* é \\"
ROUTER = {"address": OUTSIDE[4], "asn": bgp.ROUTER_ASN}
SERVICE = {"service": {"ipTypes": ["ClusterIP", "ExternalIP"]}}
WEB = {
    "apiVersion": "v1",
    "kind": "Service",
    "metadata": {"name": "web", "namespace": "default"},
    "spec": {
        "selector": {"app": "web"},
        "ports": [{"port": 80}],
        "ipFamilyPolicy": "RequireDualStack",
        "clusterIP": CLUSTER_IP,
        "clusterIPs": [CLUSTER_IP, CLUSTER_IP6],
    },
}
RTMGRP_IPV4_ROUTE, RTPROT_BIRD, PROTOCOL_OFFSET = 0x40, 12, 21


def policy(name: str = "rack", **spec: Any) -> dict[str, Any]:
    return {
        "apiVersion": "crd.antrea.io/v1alpha1",
        "kind": "BGPPolicy",
        "metadata": {"name": name},
        "spec": {"nodeSelector": {}, "localASN": 64512, "bgpPeers": [ROUTER], **spec},
    }


def secret(password: str) -> dict[str, Any]:
    keys = (f"{OUTSIDE[4]}-65000", "fd00_31__fe-65000", f"{CONTROL_ADDRESS}-4200000002")
    return {
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": {"name": "antrea-bgp-passwords", "namespace": "kube-system"},
        "data": dict.fromkeys(keys, base64.b64encode(password.encode()).decode()),
    }


def only(node: str) -> dict[str, Any]:
    return {"matchLabels": {"kubernetes.io/hostname": node}}


def reply(netns: str | None, address: str) -> str:
    with suppress(OSError), inside(netns), socket.create_connection((address, 80), stretched(1)) as sock:
        sock.sendall(b"?\n")
        return sock.recv(100).decode().strip()
    return ""


class Site:
    """A lab with the Pod default/web on node-1, and a router that requires a password."""

    def __init__(self, lab: Lab) -> None:
        self.lab = lab
        self.outside = str(path_of(lab.directory.control_netns))
        bgp.router_files(lab.directory).write_config(bgp.router_config(f'password "{PASSWORD}";'))
        lab.kill(bgp.ROUTER, "SIGTERM")
        self.apply(pods.pod("default/web", {"app": "web"}, node="node-1"))
        self.pod: LabPod = self.call(lambda client: lab.wait_pods_ready(client, ["default/web"], 300))[0]

    def call(self, request: Callable[[Any], Any]) -> Any:
        async def run() -> Any:
            async with self.lab.client() as client:
                return await request(client)

        return asyncio.run(run())

    def apply(self, *documents: dict[str, Any]) -> None:
        self.call(lambda client: apply.apply_all(client, documents))

    def patch(self, path: str = SERVICES.path("web", "default"), **spec: Any) -> None:
        self.call(lambda client: client.patch(path, {"spec": spec}))

    def events(self, reason: str) -> list[str]:
        items = json.loads(self.call(lambda client: client.get(GROUP_EVENTS.path())))["items"]
        return [each["note"] for each in items if each["reason"] == reason]

    def routes(self, version: int = 4) -> dict[str, set[str]]:
        """Return the next hops in the router's kernel, except those of the lab's own Services."""
        command = ["ip", f"-{version}", "-j", "-n", self.lab.directory.control_netns, "route", "show"]
        return {
            route["dst"]: {hop["gateway"] for hop in route.get("nexthops", [route])}
            for route in json.loads(subprocess.check_output([*command, "proto", "bird", "type", "unicast"]))
            if route["dst"] in (CLUSTER_IP, CLUSTER_IP6) or not route["dst"].startswith(("10.96", "fd00:96"))
        }

    def router(self, command: str) -> str:
        return "\n".join(asyncio.run(bgp.router_files(self.lab.directory).command(command))) + "\n"

    def agent(self, path: str) -> str:
        return agent_get(self.lab, "node-1", path)

    def birds(self, node: str) -> list[str]:
        """Return the PIDs of the node's BIRD processes."""
        parent = str(self.lab.process(f"{node}/antrea-bgp")["pid"])
        found = subprocess.run(["pgrep", "-xP", parent, "bird"], capture_output=True, text=True, check=False)
        return found.stdout.split()


@contextmanager
def running_site(failover: bool = False) -> Iterator[Site]:
    assert bgp.is_installed(), bgp.NOT_INSTALLED
    gates = {"BGPPolicy": True}
    with running_lab("bgp", family="dual", proxy_all=True, feature_gates=gates, failover=failover) as lab:
        yield Site(lab)


@pytest.fixture(scope="module")
def running() -> Iterator[Site]:
    with running_site() as site:
        yield site


@pytest.fixture
def site(running: Site) -> Iterator[Site]:
    running.apply(secret(PASSWORD), WEB)
    yield running
    for document in (*map(policy, ("rack", "node-1", "node-2")), WEB, *pool_and_egress("web", "")[::-1]):
        running.call(lambda client, document=document: apply.Applier(client).delete(document))
    wait_until(running.routes, equals={}, timeout=90)
    wait_until(lambda: running.birds("node-1") + running.birds("node-2"), equals=[], timeout=90)


def test_the_manual(site: Site, tmp_path: Path) -> None:
    wait_until(
        lambda: site.agent("/bgppolicy"),
        equals="there is no effective bgp policy applied to the Node\n",
        timeout=90,
    )
    printed = " ".join(LabReader(tmp_path, site.lab).follow("tasks/bgp.md").split())
    assert "PEER ASN STATE 172.31.0.254:179 65000 Established" in printed
    assert "CONFEDERATION-IDENTIFIER MEMBER-ASNs rack 172.31.0.1 64512 179 <NONE> <NONE>" in printed
    assert printed.endswith("ROUTE TYPE K8S-OBJ-REF 10.10.1.0/24 NodeIPAMPodCIDR <NONE>")
    assert site.agent("/bgproutes?ipv4-only&ipv6-only") == "invalid query\n"
    wait_until(site.routes, equals=POD_ROUTES, timeout=90)


@pytest.mark.packets("BGPPolicy")
def test_one_policy_for_all_nodes(site: Site) -> None:
    peers = [ROUTER, ROUTER | {"address": OUTSIDE[6]}]
    site.apply(policy(advertisements=SERVICE | {"pod": {}}, bgpPeers=peers))
    wait_until(site.routes, equals=POD_ROUTES | {CLUSTER_IP: {ONE, TWO}}, timeout=90)
    wait_until(lambda: site.routes(6).get(CLUSTER_IP6), equals={"fd00:31::1", "fd00:31::2"}, timeout=90)
    for address in (CLUSTER_IP, CLUSTER_IP6, *site.pod.ips):
        wait_until(lambda address=address: reply(site.outside, address), equals="default/web", timeout=90)

    site.patch(BGP_POLICIES.path("rack"), nodeSelector=only("node-2"))  # which has no endpoint
    wait_until(lambda: site.routes().get(CLUSTER_IP), equals={TWO}, timeout=90)
    wait_until(lambda: site.routes(6).get(CLUSTER_IP6), equals={"fd00:31::2"}, timeout=90)
    for address in (CLUSTER_IP, CLUSTER_IP6):
        wait_until(lambda address=address: reply(site.outside, address), equals="default/web", timeout=90)
    site.patch(BGP_POLICIES.path("rack"), nodeSelector={"matchLabels": None})
    wait_until(site.routes, equals=POD_ROUTES | {CLUSTER_IP: {ONE, TWO}}, timeout=90)

    site.patch(BGP_POLICIES.path("rack"), localASN=64513, advertisements={"pod": None})
    site.patch(internalTrafficPolicy="Local")
    wait_until(lambda: "as_path: 64513\n" in site.router("show route all"), timeout=90)
    wait_until(site.routes, equals={CLUSTER_IP: {ONE}}, timeout=90)
    wait_until(lambda: reply(site.outside, CLUSTER_IP), equals="default/web", timeout=90)


def test_one_policy_per_node_in_a_confederation(site: Site) -> None:
    for identifier in (64600, 64601):
        for node, asn, address, member in (("node-1", 64512, TWO, 64513), ("node-2", 64513, ONE, 64512)):
            spec = {
                "confederation": {"identifier": identifier, "memberASNs": [member]},
                "bgpPeers": [ROUTER, {"address": address, "asn": member}],
                "advertisements": SERVICE | {"pod": {}},
            }
            site.apply(policy(node, nodeSelector=only(node), localASN=asn, **spec))
        query = f"show route table master4 where net = {CLUSTER_IP}/32 all"
        wait_until(
            lambda query=query, n=identifier: site.router(query).count(f"as_path: {n}\n"),
            equals=2,
            timeout=90,
        )
        wait_until(site.routes, equals=POD_ROUTES | {CLUSTER_IP: {ONE, TWO}}, timeout=90)
        wait_until(lambda: site.agent("/bgppeers").count("Established"), equals=2, timeout=90)
        wait_until(lambda: reply(site.outside, CLUSTER_IP), equals="default/web", timeout=90)
    site.patch(internalTrafficPolicy="Local")
    wait_until(site.routes, equals=POD_ROUTES | {CLUSTER_IP: {ONE}}, timeout=90)


def test_drained_nodes_and_services_without_endpoints_are_withdrawn(site: Site) -> None:
    site.patch(externalIPs=[TWO])  # a Node's address is never advertised
    site.apply(policy(advertisements=SERVICE | {"pod": {}}))
    for cordoned, hops in ((False, {ONE, TWO}), (True, {ONE}), (False, {ONE, TWO})):
        site.patch(NODES.path("node-2"), unschedulable=cordoned)
        wait_until(site.routes, equals=POD_ROUTES | {CLUSTER_IP: hops}, timeout=90)
    site.patch(selector={"app": "none"})
    wait_until(site.routes, equals=POD_ROUTES, timeout=90)


def test_cordons_and_exclusions_move_a_route_only_to_another_node(site: Site) -> None:
    def set_node(name: str, cordoned: bool = False, excluded: bool = False) -> None:
        labels = {EXCLUDE_LABEL: "" if excluded else None}
        patch = {"metadata": {"labels": labels}, "spec": {"unschedulable": cordoned}}
        site.call(lambda client: client.patch(NODES.path(name), patch))

    def expect(cluster: set[str], local: set[str]) -> None:
        routes = {ip: hops for ip, hops in ((CLUSTER_IP, cluster), (external_ip, local)) if hops}
        wait_until(site.routes, equals=POD_ROUTES | routes, timeout=90)

    external_ip = "198.18.0.10"
    site.patch(type="NodePort", externalIPs=[external_ip], externalTrafficPolicy="Local")
    site.apply(policy(advertisements=SERVICE | {"pod": {}}))
    try:
        set_node("node-1", cordoned=True)
        expect({TWO}, {ONE})
        wait_until(lambda: reply(site.outside, external_ip), equals="default/web", timeout=90)
        set_node("node-2", cordoned=True)
        expect({ONE, TWO}, {ONE})
        set_node("node-1", excluded=True)
        expect({TWO}, set())
        wait_until(lambda: "Service default/web" in str(site.events("NoEligibleNode")), timeout=90)
        set_node("node-2", excluded=True)
        expect({ONE, TWO}, {ONE})
        wait_until(lambda: site.events("ExclusionIgnored"), timeout=90)

        site.patch(BGP_POLICIES.path("rack"), drainOnTaints={"enabled": True})
        set_node("node-1", cordoned=True, excluded=True)
        expect({TWO}, set())
    finally:
        set_node("node-1")
        set_node("node-2")


def test_session_failures_and_invalid_passwords_are_reported(site: Site) -> None:
    labels = '{asn="65000",peer="172.31.0.254:179"}'
    site.apply(policy(advertisements={"pod": {}}))
    wait_until(lambda: f"antrea_agent_bgp_session_up{labels} 1" in site.agent("/metrics"), timeout=90)
    site.router('disable "node_ipv4_*" "planned work"')
    note = "Node node-1: the session with 172.31.0.254:179 (AS 65000) is down: "
    wait_until(lambda: f"antrea_agent_bgp_session_down_total{labels} 1" in site.agent("/metrics"), timeout=90)
    wait_until(lambda: any(each.startswith(note) for each in site.events("BGPSessionDown")), timeout=90)
    assert f"antrea_agent_bgp_session_up{labels} 0" in site.agent("/metrics")

    def findings() -> list[tuple[str, str]]:
        return asyncio.run(published(site.lab, "node-1", "bgp-sessions"))

    [(severity, cause)] = wait_until(findings, timeout=150)
    assert severity == "failure"
    assert cause.startswith("The session of BGPPolicy rack with 172.31.0.254:179 (AS 65000) is down: ")
    code, text = asyncio.run(antctl_status(site.lab))
    assert (code, "(AS 65000) is down" in text) == (1, True), text
    site.router('enable "node_ipv4_*"')
    wait_until(site.routes, equals=POD_ROUTES, timeout=90)
    wait_until(findings, equals=[], timeout=90)

    site.apply(secret('hidden"; hold time 5; #'))
    wait_until(site.routes, equals={}, timeout=90)
    wait_until(lambda: "at most 80 bytes" in str(site.events("InvalidBGPConfiguration")), timeout=90)
    node = site.lab.directory.node("node-1")
    for path in (node.run / BIRD_CONFIG, node.log / "antrea-agent.log"):
        assert "hidden" not in path.read_text()
    assert (node.run / BIRD_CONFIG).stat().st_mode & 0o777 == 0o600


def test_gobgp_as_peer_with_32_bit_asns_and_timers(site: Site, tmp_path: Path) -> None:
    neighbor = {"neighbor-address": "172.30.1.1", "peer-as": 4200000001, "auth-password": PASSWORD}
    config = {
        "global": {"config": {"as": 4200000002, "router-id": CONTROL_ADDRESS, "port": 1179}},
        "neighbors": [{"config": neighbor, "transport": {"config": {"passive-mode": True}}}],
    }
    (tmp_path / "gobgp.json").write_text(json.dumps(config))
    enter, api_port = ["nsenter", f"--net={site.outside}"], str(fresh_port())

    def show(*words: str) -> str:
        return subprocess.run(
            [*enter, "gobgp", "-p", api_port, *words], capture_output=True, text=True, check=False
        ).stdout

    options = ["-t", "json", "-f", "gobgp.json", "--pprof-disable", "--api-hosts", f"127.0.0.1:{api_port}"]
    with subprocess.Popen([*enter, "gobgpd", *options], cwd=tmp_path) as daemon:
        try:
            peer = {"address": CONTROL_ADDRESS, "asn": 4200000002, "port": 1179, "holdTimeSeconds": 75}
            site.apply(policy(localASN=4200000001, advertisements={"pod": {}}, bgpPeers=[peer]))
            route = "10.10.1.0/24 172.30.1.1 4200000001"
            wait_until(lambda: route in " ".join(show("global", "rib").split()), timeout=90)
            wait_until(lambda: "Hold time is 75," in show("neighbor", "172.30.1.1"), timeout=90)
            site.patch(BGP_POLICIES.path("rack"), advertisements=None)
            wait_until(lambda: show("global", "rib"), equals="Network not in table\n", timeout=90)
        finally:
            daemon.kill()


def test_restarts_withdraw_no_route(site: Site) -> None:
    lab, everything = site.lab, SERVICE | {"pod": {}, "egress": {}}
    site.apply(policy(nodeSelector=only("node-1"), advertisements=everything))
    site.apply(*pool_and_egress("web", EGRESS_IP, only("node-1")))
    expected = {prefix: {ONE} for prefix in ("10.10.1.0/24", CLUSTER_IP, EGRESS_IP)}
    wait_until(site.routes, equals=expected, timeout=90)
    with inside(site.outside):
        changes = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, socket.NETLINK_ROUTE)
    with changes:
        changes.bind((0, RTMGRP_IPV4_ROUTE))
        markers: list[str] = []
        for process, how in (("agent", "SIGKILL"), ("bird", ""), ("bgp", "SIGTERM"), ("bgp", "SIGKILL")):
            [bird] = site.birds("node-1")
            if process == "bird":
                os.kill(int(bird), signal.SIGKILL)
            else:
                lab.kill(f"node-1/antrea-{process}", how)
            if process != "agent":
                wait_until(lambda bird=bird: site.birds("node-1") not in ([], [bird]), timeout=90)
            markers.append(f"198.18.0.{len(markers) + 1}")  # its arrival shows that the restart is over
            site.patch(externalIPs=markers)
            expected[markers[-1]] = {ONE}
            wait_until(site.routes, equals=expected, timeout=90)
            wait_until(lambda: "graceful restart active" not in site.router("show protocols all"), timeout=90)
        messages = []
        with suppress(BlockingIOError):
            while True:
                messages.append(changes.recv(4096, socket.MSG_DONTWAIT))
    of_bird = b"".join(message for message in messages if message[PROTOCOL_OFFSET] == RTPROT_BIRD)
    assert [each for each in expected if socket.inet_aton(each.partition("/")[0]) in of_bird] == markers
    wait_until(lambda: reply(site.outside, markers[0]), equals="default/web", timeout=90)
    wait_until(lambda: reply(site.pod.netns, OUTSIDE[4]), equals=EGRESS_IP, timeout=90)

    # An Egress IP expires if its agent stays down. Only that route goes.
    lab.stop_process("node-1/antrea-agent")
    try:
        lab.run_on_node("node-1", ["ip", "address", "delete", f"{EGRESS_IP}/32", "dev", EGRESS_LINK])
        wait_until(
            site.routes,
            equals={prefix: hops for prefix, hops in expected.items() if prefix != EGRESS_IP},
            timeout=90,
        )
    finally:
        lab.start_process("node-1/antrea-agent")
    wait_until(site.routes, equals=expected, timeout=90)


def test_connections_survive_a_planned_move_of_advertised_egress_ips(site: Site) -> None:
    site.apply(policy(advertisements={"egress": {}}, bgpPeers=[ROUTER, ROUTER | {"address": OUTSIDE[6]}]))
    wait_until(lambda: site.router("show protocols").count("Established"), equals=4, timeout=90)
    with MovingEgress(site.lab, "moving", ["198.18.0.50", "fd00:198:18::50"]) as egress:
        egress.create("node-1")
        with egress.connections_survive():
            egress.move_to("node-2")
            wait_until(site.routes, equals={"198.18.0.50": {TWO}}, timeout=90)
            wait_until(lambda: site.routes(6), equals={"fd00:198:18::50": {"fd00:31::2"}}, timeout=90)
    a, b = ([f"198.18.0.{host}", f"fd00:198:18::{host}"] for host in (51, 52))
    with ListedEgress(site.lab, "listed", a, b) as listed:
        assert_connections_keep_their_address(listed)
        wait_until(site.routes, equals={"198.18.0.52": {ONE}}, timeout=90)
