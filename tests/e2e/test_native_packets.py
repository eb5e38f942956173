"""Antrea-native policies that need the agent's own eyes, from the API to real packets between two nodes."""

from __future__ import annotations

import asyncio
import json
import socket
import subprocess
import sys
from collections.abc import AsyncIterator, Iterator
from contextlib import ExitStack, asynccontextmanager
from pathlib import Path
from typing import Any

import pytest

from lab.handle import Lab
from lab.probing import Outcome
from lab.probing import Probe as Attempt
from tests.agent.packets.test_fqdn import first_packet_passes, look_up
from tests.e2e.runner import Arena, arena_of
from tests.e2e.test_audit_log import find
from tests.e2e.test_restarts import kill_and_wait
from tests.support.podnet import Host, inside
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.xdist_group("ipv4-alpha"), pytest.mark.timeout(600)]

API = "/apis/crd.antrea.io/v1beta1"


@pytest.fixture
async def arena(lab: Lab) -> AsyncIterator[Arena]:
    async with arena_of(lab) as made:
        yield made


@asynccontextmanager
async def policy(arena: Arena, path: str, kind: str, spec: dict[str, Any]) -> AsyncIterator[None]:
    """In force inside of the block."""
    manifest = {"apiVersion": "crd.antrea.io/v1beta1", "kind": kind, "metadata": {"name": "p"}, "spec": spec}
    await arena.client.create(path, manifest)
    try:
        yield
    finally:
        await arena.client.request("DELETE", f"{path}/p")


async def expect(arena: Arena, source: str, target: str, port: int, protocol: str, wanted: Outcome) -> None:
    """Tried again while a change is on its way."""
    pods = {pod.key: pod for pod in arena.pods}
    attempt = Attempt(source, str(pods[source].netns), pods[target].ips[0], port, protocol, target)
    await eventually(
        lambda: arena.prober.probe(attempt, 1.0).outcome,
        str(attempt),
        equals=wanted,
        timeout=30,
        in_thread=True,
    )


async def test_reject_is_heard_on_every_node_and_logged(lab: Lab, arena: Arena) -> None:
    rule = {
        "action": "Reject",
        "name": "away",
        "enableLogging": True,
        "logLabel": "lbl",
        "from": [{"namespaceSelector": {"matchLabels": {"ns": "y"}}}],
        "ports": [{"protocol": protocol, "port": 80} for protocol in ("TCP", "UDP")],
    }
    target = {
        "podSelector": {"matchLabels": {"pod": "a"}},
        "namespaceSelector": {"matchLabels": {"ns": "x"}},
    }
    spec = {"priority": 5, "tier": "application", "appliedTo": [target], "ingress": [rule]}
    async with policy(arena, f"{API}/clusternetworkpolicies", "ClusterNetworkPolicy", spec):
        for source in ("y/a", "y/b", "y/c"):  # on both nodes
            await expect(arena, source, "x/a", 80, "TCP", Outcome.REFUSED)
            await expect(arena, source, "x/a", 80, "UDP", Outcome.UNREACHABLE)
            await expect(arena, source, "x/a", 81, "TCP", Outcome.ALLOWED)
        await expect(arena, "z/a", "x/a", 80, "TCP", Outcome.ALLOWED)
        told = "AntreaPolicyIngressRule AntreaClusterNetworkPolicy:p away Ingress Reject 14500 x/a"
        await find(lab, rf"{told} .* 80 TCP \d+ lbl.*")


@pytest.fixture
def server(arena: Arena) -> Iterator[str]:
    """A pod that is a DNS server."""
    pods = {pod.key: pod for pod in arena.pods}
    zone = {"www.example.com": [pods["z/b"].ips[0]], "example.org": [pods["z/a"].ips[0]]}
    address = pods["z/c"].ips[0]
    process = subprocess.Popen(
        ["nsenter", f"--net={pods['z/c'].netns}", "--", sys.executable, "-m", "tests.agent.packets.dnsserver",
         address, "53", json.dumps(zone)],
        stdout=subprocess.PIPE, cwd=Path(__file__).parents[2],
    )  # fmt: skip
    assert process.stdout is not None
    assert process.stdout.readline() == b"ready\n"
    yield address
    process.kill()
    process.wait()


async def test_a_pod_reaches_the_names_that_it_may_also_after_a_restart_of_the_agent(
    lab: Lab, arena: Arena, server: str
) -> None:
    client = next(pod for pod in arena.pods if pod.key == "x/b")
    ask = {"to": [{"ipBlock": {"cidr": f"{server}/32"}}], "ports": [{"protocol": "UDP", "port": 53}]}
    spec = {
        "priority": 5,
        "appliedTo": [{"podSelector": {"matchLabels": {"pod": "b"}}}],
        "egress": [
            {"action": "Allow", **ask},
            {"action": "Allow", "to": [{"fqdn": "*.example.com"}]},
            {"action": "Drop"},
        ],
    }
    host = Host("x/b", str(client.netns), ())

    def use(name: str) -> bool:
        (address,) = look_up(host, server, name)
        return first_packet_passes(host, address)

    async with policy(arena, f"{API}/namespaces/x/networkpolicies", "NetworkPolicy", spec):
        await expect(arena, "x/b", "z/b", 80, "TCP", Outcome.TIMEOUT)
        assert await asyncio.to_thread(use, "www.example.com")
        assert not await asyncio.to_thread(use, "example.org")

        agent = f"{client.node}/antrea-agent"
        await asyncio.to_thread(kill_and_wait, lab, agent)
        await expect(arena, "x/b", "z/b", 80, "TCP", Outcome.ALLOWED)
        await expect(arena, "x/b", "z/a", 80, "TCP", Outcome.TIMEOUT)


PORTS = (8080, 8081)


@pytest.fixture
def servers(lab: Lab) -> Iterator[dict[str, str]]:
    """Somebody listens on both nodes; their addresses."""
    with ExitStack() as stack:
        for node in lab.directory.nodes():
            with inside(str(lab.node_netns(node))):
                for port in PORTS:
                    stack.enter_context(socket.create_server(("", port), backlog=4096))
        yield {node["name"]: node["addresses"][0] for node in lab.status()["nodes"]}


def reaches(lab: Lab, source: str, address: str, port: int, timeout: float = 1.5) -> bool:
    with inside(str(lab.node_netns(source))):
        sock = socket.socket()
    with sock:
        sock.settimeout(timeout)  # the default allows for one retransmission
        try:
            sock.connect((address, port))
        except TimeoutError:
            return False
        return True


def of_node(name: str) -> dict[str, Any]:
    return {"nodeSelector": {"matchLabels": {"kubernetes.io/hostname": name}}}


async def test_node_policy_filters_ingress_only_on_the_selected_node(
    lab: Lab, arena: Arena, servers: dict[str, str]
) -> None:
    one, two = servers
    ports = [{"protocol": "TCP", "port": PORTS[0], "endPort": PORTS[1]}]
    allowed = {"action": "Allow", "from": [of_node(two)], "ports": [{"protocol": "TCP", "port": PORTS[0]}]}
    rules = [allowed, {"action": "Drop", "ports": ports}]
    spec = {"priority": 5, "appliedTo": [of_node(one)], "ingress": rules}
    path = f"{API}/clusternetworkpolicies"
    async with policy(arena, path, "ClusterNetworkPolicy", spec):
        await eventually(
            lambda: reaches(lab, two, servers[one], PORTS[1]), equals=False, timeout=30, in_thread=True
        )
        assert reaches(lab, two, servers[one], PORTS[0], 30)
        assert reaches(lab, one, servers[two], PORTS[1], 30), "the policy is not about the other node"

        async def realized_status() -> dict[str, Any] | None:
            status = (await arena.client.request("GET", f"{path}/p")).json().get("status", {})
            return status if status.get("phase") == "Realized" else None

        status = await eventually(realized_status, timeout=30)
        assert (status["currentNodesRealized"], status["desiredNodesRealized"]) == (1, 1)
        lab.stop_process(f"{one}/antrea-agent")
        assert not reaches(lab, two, servers[one], PORTS[1]), "the rules do not need the agent"
        lab.start_process(f"{one}/antrea-agent")
    await eventually(
        lambda: reaches(lab, two, servers[one], PORTS[1]), equals=True, timeout=30, in_thread=True
    )
    await eventually(
        lambda: "antrea-policies" not in lab.run_on_node(one, ["nft", "list", "tables"]).stdout,
        "the table is deleted",
    )


async def test_a_node_that_may_do_nothing_hears_that_it_may_again(
    lab: Lab, arena: Arena, servers: dict[str, str]
) -> None:
    """Also when its agent starts in the meantime: without the Kubernetes API, but with the controller."""
    one, two = servers
    nothing = [{"action": "Drop"}]
    spec = {"priority": 5, "appliedTo": [of_node(one)], "ingress": nothing, "egress": nothing}
    async with policy(arena, f"{API}/clusternetworkpolicies", "ClusterNetworkPolicy", spec):
        await eventually(
            lambda: reaches(lab, two, servers[one], PORTS[0]), equals=False, timeout=30, in_thread=True
        )
        await eventually(
            lambda: reaches(lab, one, servers[two], PORTS[0]), equals=False, timeout=30, in_thread=True
        )
        agent = f"{one}/antrea-agent"
        await asyncio.to_thread(kill_and_wait, lab, agent)
        await expect(arena, "x/a", "y/b", 80, "TCP", Outcome.ALLOWED)  # pods of both nodes
    await eventually(
        lambda: reaches(lab, two, servers[one], PORTS[0]), equals=True, timeout=30, in_thread=True
    )
    await eventually(
        lambda: reaches(lab, one, servers[two], PORTS[0]), equals=True, timeout=30, in_thread=True
    )
