"""FQDN rules with real DNS responses in both IP families, also while the agent is absent."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack
from functools import partial
from itertools import product
from typing import Any

import pytest

from agent.core.packets.liveness import LINK
from agent.net import dns
from lab.handle import Lab
from tests.agent.packets import dnsserver
from tests.agent.packets.test_fqdn import first_packet_passes, look_up
from tests.e2e.policysets import ENFORCEMENT
from tests.e2e.runner import Arena, arena_of
from tests.e2e.test_restarts import list_messages, received_mods
from tests.support.podnet import Host, inside
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.xdist_group("dual"), pytest.mark.timeout(600)]

# The clients share a Node. ALLOWING also has a staged rule that denies.
ALLOWING, DROPPING, PASSING, OTHER_TEAM = "x/a", "x/c", "z/a", "y/b"
SERVER, FIRST, SECOND, THIRD = "y/a", "z/b", "y/c", "x/b"
LARGE = [f"198.18.0.{number}" for number in range(250)]  # the response takes several packets
TIMEOUT = 60  # seconds for a change to arrive


class World:
    """The arena's Pods with FQDN rules, and a DNS server whose ``zone`` a test may change."""

    def __init__(self, arena: Arena) -> None:
        self.arena, self.lab = arena, arena.lab
        self.pods = {pod.key: pod for pod in arena.pods}
        self.node = self.pods[ALLOWING].node
        self.agent = f"{self.node}/antrea-agent"
        self.zone: dict[str, list[str]] = {"large.example.org": LARGE}
        self.policies: list[str] = []  # their paths

    def ips(self, key: str) -> list[str]:
        return list(self.pods[key].ips)

    def host(self, key: str) -> Host:
        return Host(key, str(self.pods[key].netns), ())

    async def restrict(self, key: str, *rules: dict[str, Any], staged: bool = False) -> None:
        """Let the Pod reach the DNS server and *.example.com, apart from these rules."""
        namespace, pod = key.split("/")
        path = f"/apis/crd.antrea.io/v1beta1/namespaces/{namespace}/networkpolicies"
        metadata: dict[str, Any] = {"name": f"staged-{pod}" if staged else pod}
        if staged:
            metadata["annotations"] = {ENFORCEMENT: "audit"}
        ports = [{"protocol": protocol, "port": 53} for protocol in ("UDP", "TCP")]
        egress = [
            *rules,
            {"action": "Allow", "ports": ports},
            named("Allow", "*.example.com"),
            {"action": "Drop"},
        ]
        spec = {
            "priority": 5,
            "appliedTo": [{"podSelector": {"matchLabels": {"pod": pod}}}],
            "egress": egress,
        }
        manifest = {"apiVersion": "crd.antrea.io/v1beta1", "kind": "NetworkPolicy", "metadata": metadata}
        await self.arena.client.create(path, manifest | {"spec": spec})
        self.policies.append(made := f"{path}/{metadata['name']}")

        async def phase() -> object:
            return (await self.arena.client.request("GET", made)).json().get("status", {}).get("phase")

        await eventually(phase, equals="Realized", timeout=TIMEOUT)

    async def lift(self) -> None:
        while self.policies:
            await self.arena.client.request("DELETE", self.policies.pop())

    async def use(self, client: str, name: str) -> list[bool]:
        """Resolve the name in each family, and return whether the packet that follows at once passes."""

        def resolve_and_send(server: str) -> bool:
            (address,) = look_up(self.host(client), server, name, record=dns.AAAA if ":" in server else dns.A)
            return first_packet_passes(self.host(client), address)

        return [await asyncio.to_thread(resolve_and_send, server) for server in self.ips(SERVER)]

    async def reaches(self, client: str, target: str) -> list[bool]:
        probes = (asyncio.to_thread(first_packet_passes, self.host(client), ip) for ip in self.ips(target))
        return await asyncio.gather(*probes)

    async def responses(self, client: str, timeout: float) -> set[bool]:
        """Return whether responses arrive: small and large, over UDP and TCP, and in both families."""

        def arrives(server: str, kind: int, name: str) -> bool:
            try:
                return look_up(self.host(client), server, name, kind, timeout) == set(self.zone.get(name, ()))
            except TimeoutError:
                return False

        kinds, names = (socket.SOCK_DGRAM, socket.SOCK_STREAM), ("large.example.org", "missing.example.org")
        queries = product(self.ips(SERVER), kinds, names)
        return set(await asyncio.gather(*(asyncio.to_thread(arrives, *query) for query in queries)))

    async def wait_for_port(self, state: str) -> None:
        """Wait until OVS has the liveness port as "live" or "down", or until the port is "gone"."""

        def current() -> str:
            command = ["ovs-ofctl", "-OOpenFlow15", "dump-ports-desc", "br-int"]
            _, found, rest = self.lab.run_on_node(self.node, command).stdout.partition(f"({LINK})")
            if not found:
                links = self.lab.run_on_node(self.node, ["ip", "link"]).stdout
                return "detached" if LINK in links else "gone"
            return "live" if "LIVE" in rest.splitlines()[2] else "down"

        await eventually(current, equals=state, timeout=TIMEOUT, in_thread=True)


def named(action: str, pattern: str) -> dict[str, Any]:
    return {"action": action, "to": [{"fqdn": pattern}]}


@pytest.fixture
async def arena(lab: Lab) -> AsyncIterator[Arena]:
    async with arena_of(lab) as made:
        yield made


@pytest.fixture
async def world(arena: Arena, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[World]:
    monkeypatch.setattr(dnsserver, "TTL", 3600)
    made = World(arena)
    async with AsyncExitStack() as stack:
        stack.push_async_callback(made.lift)
        for address in made.ips(SERVER):
            family = socket.AF_INET6 if ":" in address else socket.AF_INET
            with inside(made.host(SERVER).namespace):
                udp, tcp = (
                    socket.socket(family, socket.SOCK_DGRAM),
                    socket.create_server((address, 53), family=family),
                )
            udp.bind((address, 53))
            server = dnsserver.Server(made.zone)
            await server.serve(udp, tcp)
            stack.callback(server.close)
        yield made


async def test_a_rule_matches_the_names_along_a_cname_chain_only_for_the_team_that_asked(
    world: World,
) -> None:
    world.zone |= {
        "db.cluster.test": ["db.example.com"],
        "db.example.com": ["edge.example.net"],
        "edge.example.net": world.ips(FIRST),
        "shop.example.com": ["ads.example.org"],
        "ads.example.org": world.ips(SECOND),
    }
    await world.restrict(DROPPING, named("Drop", "ads.example.org"))
    await world.restrict(OTHER_TEAM)
    assert await world.use(OTHER_TEAM, "shop.example.com") == [True, True]

    assert await world.use(DROPPING, "db.cluster.test") == [True, True]
    assert await world.use(DROPPING, "shop.example.com") == [False, False]

    assert await world.reaches(OTHER_TEAM, FIRST) == [False, False]
    assert await world.reaches(OTHER_TEAM, SECOND) == [True, True]


@pytest.mark.parametrize("grace", [0, 30], ids=["killed", "stopped"])
async def test_a_restart_keeps_ttls_and_only_pods_with_denying_rules_wait_for_dns(
    world: World, grace
) -> None:
    lab = world.lab
    await world.restrict(ALLOWING)
    await world.restrict(ALLOWING, named("Drop", "*.example.net"), staged=True)
    await world.restrict(DROPPING, named("Drop", "*.example.net"))
    await world.restrict(PASSING, named("Pass", "*.example.net"))
    await world.wait_for_port("live")
    await asyncio.to_thread(list_messages, lab, world.node)
    before = len(received_mods(lab, world.node))
    for target in (FIRST, SECOND):
        world.zone["api.example.com"] = world.ips(target)
        assert await world.use(ALLOWING, "api.example.com") == [True, True]

    await asyncio.to_thread(lab.stop_process, world.agent, grace)
    try:
        if not grace:
            await world.wait_for_port("down")
            await asyncio.to_thread(lab.run_on_node, world.node, ["ovs-appctl", "revalidator/wait"])
        assert await world.responses(ALLOWING, timeout=15) == {True}
        assert await world.responses(DROPPING, timeout=0.5) == {False}
        assert await world.responses(PASSING, timeout=0.5) == {False}
    finally:
        await asyncio.to_thread(lab.start_process, world.agent)
    await world.wait_for_port("live")
    await eventually(partial(world.responses, DROPPING, 15), equals={True}, timeout=TIMEOUT)

    world.zone["api.example.com"] = world.ips(THIRD)
    assert await world.use(ALLOWING, "api.example.com") == [True, True]
    for target in (FIRST, SECOND):
        assert await world.reaches(ALLOWING, target) == [True, True]
    assert [mod for mod in received_mods(lab, world.node)[before:] if "conj_id=1," in mod] == []
    await asyncio.to_thread(lab.run_on_node, world.node, ["ovs-appctl", "vlog/set", "vconn:console:info"])


async def test_dns_bypasses_a_frozen_agent_which_then_learns_the_addresses(world: World) -> None:
    world.zone["api.example.com"] = world.ips(FIRST)
    await world.restrict(ALLOWING)
    await world.restrict(DROPPING, named("Reject", "*.example.net"))
    await world.wait_for_port("live")

    world.lab.kill(world.agent, "SIGSTOP")
    try:
        await world.wait_for_port("down")
        # OVS queues only about 200 packets for the agent, so the large responses come last.
        small = partial(look_up, world.host(ALLOWING), world.ips(SERVER)[0], "missing.example.org", timeout=2)
        await eventually(small, equals=set(), ignoring=TimeoutError, in_thread=True, timeout=TIMEOUT)
        assert await world.use(ALLOWING, "api.example.com") == [False, False]
        await eventually(partial(world.responses, ALLOWING, 2), equals={True}, timeout=TIMEOUT)
        assert await world.responses(DROPPING, timeout=0.5) == {False}
    finally:
        world.lab.kill(world.agent, "SIGCONT")
    await eventually(partial(world.reaches, ALLOWING, FIRST), equals=[True, True], timeout=TIMEOUT)
    await world.wait_for_port("live")


async def test_the_liveness_port_is_repaired_and_ends_with_the_last_rule(world: World) -> None:
    await world.restrict(ALLOWING)
    damages = {FIRST: ["ip", "link", "delete", LINK], SECOND: ["ovs-vsctl", "del-port", LINK]}
    for target, damage in damages.items():
        await world.wait_for_port("live")
        await asyncio.to_thread(world.lab.run_on_node, world.node, damage)
        await world.wait_for_port("live")
        world.zone["api.example.com"] = world.ips(target)
        await world.use(ALLOWING, "api.example.com")
        await eventually(partial(world.reaches, ALLOWING, target), equals=[True, True], timeout=TIMEOUT)
    await world.lift()
    await world.wait_for_port("gone")
