"""Reachability as users of Kubernetes' NetworkPolicy expect it, by real packets: one lab, one table a case.

The numbers are those of the cases that the project took from Antrea v2.7 and its end-to-end suite;
of case 128 the NodePort client waits for Services.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator

import pytest

from client.resources import SERVICES
from lab.handle import Lab
from lab.probing import Outcome, Probe
from tests.e2e.nodesources import test_only_the_node_itself_skips_policies_with_any_source
from tests.e2e.policysets import Operation
from tests.e2e.runner import SETTLE, Arena, arena_of
from tests.e2e.test_faults import policy
from tests.support.patience import stretched
from tests.support.podnet import arrives, udp_socket
from tests.support.waiting import API_ERRORS, eventually

pytestmark = [pytest.mark.lab, pytest.mark.xdist_group("dual"), pytest.mark.timeout(600)]
__all__ = ["test_only_the_node_itself_skips_policies_with_any_source"]


@pytest.fixture
async def arena(lab: Lab) -> AsyncIterator[Arena]:
    async with arena_of(lab) as made:
        yield made


async def reaches(
    arena: Arena, source: str, destination: str, port: int, protocol: str, timeout: float
) -> set[bool]:
    """From a pod "ns/name" or a node "node-1": the answers over every family, one if all agree."""
    pods = {pod.key: pod for pod in arena.pods}
    where = pods[source].netns if source in pods else str(arena.lab.node_netns(source))
    assert where is not None
    found = set()
    for version in arena.families:
        address = pods[destination].ip(version)
        assert address is not None
        probe = Probe(source, where, address, port, protocol, expect=destination)
        outcome = (await asyncio.to_thread(arena.prober.probe, probe, timeout)).outcome
        assert outcome in (Outcome.ALLOWED, Outcome.MUTE, Outcome.TIMEOUT), f"{probe}: {outcome.value}"
        found.add(outcome is not Outcome.TIMEOUT)
    return found


async def expect(arena: Arena, table: list[tuple[str, str, int, str, bool]]) -> None:
    """Rows of (source, destination, port, protocol, reached), tried again while a change is on its way."""

    async def mismatches() -> list[str]:
        wrong = []
        for source, destination, port, protocol, wanted in table:
            # A probe opens a second connection after a fifth of its timeout, which statistics would count.
            timeout = 15 if wanted else min(stretched(0.6), 1.5) * arena.patience
            found = await reaches(arena, source, destination, port, protocol, timeout)
            if found != {wanted}:
                wrong.append(f"{source} → {destination} {protocol} {port}: expected {wanted}, found {found}")
        return wrong

    await eventually(mismatches, equals=[], timeout=3 * SETTLE * arena.patience, interval=0.1)


def deny_all_ingress(namespace: str) -> Operation:
    return policy(namespace, "deny-all", podSelector={}, policyTypes=["Ingress"])


@pytest.mark.packets("NetworkPolicy", "encap")
async def test_128_a_node_reaches_its_own_pods_under_deny_all_and_no_other_node_does(arena: Arena) -> None:
    here, there = arena.lab.directory.nodes()[:2]
    local = next(pod.key for pod in arena.pods if pod.namespace == "x" and pod.node == here)
    remote = next(pod.key for pod in arena.pods if pod.namespace == "x" and pod.node == there)
    await expect(arena, [(here, local, 80, "TCP", True), (there, remote, 80, "TCP", True)])

    await arena.operate(deny_all_ingress("x"))

    await expect(
        arena,
        [
            (here, local, 80, "TCP", True),
            (here, local, 80, "UDP", True),
            (there, remote, 80, "TCP", True),
            (here, remote, 80, "TCP", False),
            (there, local, 80, "TCP", False),
            ("y/a", local, 80, "TCP", False),
        ],
    )


async def test_129_a_named_port_means_each_pods_own_number(arena: Arena) -> None:
    await arena.operate(
        policy(
            "x",
            "named",
            podSelector={},
            policyTypes=["Ingress"],
            ingress=[
                {
                    "from": [
                        {
                            "namespaceSelector": {"matchLabels": {"ns": "y"}},
                            "podSelector": {"matchLabels": {"pod": "a"}},
                        }
                    ],
                    "ports": [{"protocol": "TCP", "port": "serve"}],
                }
            ],
        )
    )

    await expect(
        arena,
        [
            ("y/a", "x/a", 80, "TCP", True),
            ("y/a", "x/b", 81, "TCP", True),
            ("y/a", "x/c", 82, "TCP", True),
            ("y/a", "x/a", 81, "TCP", False),
            ("y/a", "x/b", 80, "TCP", False),
            ("y/b", "x/a", 80, "TCP", False),
            ("y/b", "x/b", 81, "TCP", False),
        ],
    )


async def test_130_a_protocol_alone_allows_all_its_ports(arena: Arena) -> None:
    await arena.operate(
        policy(
            "x", "tcp", podSelector={}, policyTypes=["Ingress"], ingress=[{"ports": [{"protocol": "TCP"}]}]
        )
    )

    await expect(
        arena,
        [(source, "x/a", port, "TCP", True) for source in ("y/a", "z/b") for port in (80, 81, 82)]
        + [("y/a", "x/a", 80, "UDP", False), ("y/a", "x/a", 80, "SCTP", False)],
    )


async def test_131_a_range_allows_its_ports_and_no_others(arena: Arena) -> None:
    await arena.operate(
        policy(
            "x",
            "range",
            podSelector={"matchLabels": {"pod": "a"}},
            policyTypes=["Ingress"],
            ingress=[{"ports": [{"protocol": "TCP", "port": 81, "endPort": 82}]}],
        )
    )

    await expect(
        arena,
        [
            ("y/a", "x/a", 80, "TCP", False),
            ("y/a", "x/a", 81, "TCP", True),
            ("y/a", "x/a", 82, "TCP", True),
            ("y/a", "x/b", 80, "TCP", True),
        ],
    )


async def test_statistics_include_the_last_connections_of_a_rule(arena: Arena) -> None:
    pods = {pod.key: pod for pod in arena.pods}
    probe = Probe("y/a", pods["y/a"].netns, pods["x/a"].ip(4), 80, "UDP", expect="x/a")
    path = "/apis/stats.antrea.io/v1alpha1/namespaces/x/networkpolicystats/counted"

    async def apply(pod, *ports):
        ingress = [{"ports": [{"protocol": "UDP", "port": port} for port in ports]}]
        await arena.operate(
            policy("x", "counted", podSelector={"matchLabels": {"pod": pod}}, ingress=ingress)
        )

    async def connect():
        await expect(arena, [("y/a", "x/a", 80, "TCP", False)])
        for _ in range(10):
            assert (await asyncio.to_thread(arena.prober.probe, probe, 30)).outcome is Outcome.ALLOWED

    async def counted(sessions):
        rules = json.loads(await arena.client.get(path)).get("ruleTrafficStats", ())
        return {rule["name"]: rule["trafficStats"].get("sessions", 0) >= sessions for rule in rules} == {
            "ingress[0]": True
        }

    await apply("a", 80)
    await connect()
    await apply("a", 80, 81)
    await eventually(lambda: counted(10), "the connections before an edit are counted", ignoring=API_ERRORS)
    await connect()
    await apply("none", 80, 81)
    await eventually(
        lambda: counted(20),
        "the connections before the policy left the node are counted",
        ignoring=API_ERRORS,
    )
    await expect(arena, [("y/a", "x/a", 80, "TCP", True)])
    await apply("a", 80, 81)
    await connect()
    await eventually(lambda: counted(30), "the totals continue when the policy returns", ignoring=API_ERRORS)


async def test_an_endpoint_cannot_open_a_denied_service_connection(arena: Arena) -> None:
    """DNAT creates a conntrack entry before the client's egress policy drops the packet."""
    pods = {pod.key: (str(pod.netns), pod.ips[0]) for pod in arena.pods}
    spec = {"selector": {"pod": "b"}, "ports": [{"protocol": "UDP", "port": 5000}]}
    service = {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "denied"}, "spec": spec}
    await arena.client.create(SERVICES.path(namespace="x"), service)
    path = SERVICES.path("denied", "x")
    try:
        address = (await arena.client.request("GET", path)).json()["spec"]["clusterIP"], 5000
        with udp_socket(*pods["x/b"], 5000) as endpoint:
            for _ in range(60):  # until the Service is installed
                with udp_socket(*pods["x/a"]) as client:
                    if reached := await arrives(client, address, endpoint, 1):
                        break
            assert reached
        selector = {"matchLabels": {"pod": "a"}}
        await arena.operate(policy("x", "closed", podSelector=selector, policyTypes=["Ingress", "Egress"]))
        assert await arena.disagreements([("UDP", 80)]) == []
        with udp_socket(*pods["x/a"], 5001) as client, udp_socket(*pods["x/b"], 5000) as endpoint:
            assert not await arrives(client, address, endpoint, 1)
            assert not await arrives(endpoint, client.getsockname(), client, 1)
            assert not await arrives(client, address, endpoint, 1)
    finally:
        await arena.client.delete(path)
        await arena.clear()
