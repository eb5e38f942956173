"""After any sequence of changes, an agent's incremental state equals a computation from scratch."""

from __future__ import annotations

import asyncio
import os
import random
from collections import Counter
from contextlib import suppress
from dataclasses import replace
from ipaddress import ip_address
from pathlib import Path

import msgspec
import pytest

from agent.core.nodes.objects import EGRESS_LIMIT_ANNOTATION
from agent.datapath.pipeline.programmer import FlowProgrammer
from agent.features.egress import resolver
from agent.features.egress.decision import decide
from agent.features.egress.flows import EgressFlows
from agent.features.egress.inputs import by_address, claims_of
from agent.features.egress.marks import AddressNumbers, Marks
from agent.features.egress.parts import Handover
from agent.features.egress.placement import place
from agent.features.egress.pools import ALL_NODES, Pools
from agent.features.egress.reports import reports
from apis.labels import ZONE_LABEL
from client.watch import WatchFrame
from runtime import pace
from tests.agent.egress.world import NAMES, World, raw
from tests.agent.pipeline.nodes import NODE1

FIRST_SEED = int(os.environ.get("ANTREA_SEED", "0"))
SEEDS = [
    *range(FIRST_SEED, FIRST_SEED + 12),
    *(pytest.param(FIRST_SEED + seed, marks=pytest.mark.soak) for seed in range(12, 200)),
]
STEPS = 60
NODE = replace(NODE1, egress=True, traffic_shaping=True)
IPS = [*(f"1.1.1.{number}" for number in range(1, 7)), "2001:db8::1", "192.0.2.2"]
POOLS = ["a", "b"]
EGRESSES = [f"e{number}" for number in range(6)]
PODS = ["pod1", "pod2", "pod3", "extra"]


class RecordingHandover(Handover):
    def plan(self, egresses, places, rings):
        self.egresses, self.places = {each.key: each for each in egresses}, places
        return places

    def applied(self, assigned):
        self.assigned = assigned


class FlowWorld(World):
    """Each agent also builds real flows. With ``keyed``, their tunnels end at Nodes, as with IPsec."""

    handover = RecordingHandover

    def __init__(self, directory: Path, keyed: bool) -> None:
        self.directory, self.config = directory, replace(NODE, ipsec=keyed)
        self.flows: dict[str, EgressFlows] = {}
        super().__init__(traffic_shaping=True)

    def new_flows(self) -> EgressFlows:
        return EgressFlows(FlowProgrammer("/nowhere", self.config, self.directory), self.config)

    def datapath(self, name):
        datapath, flows = super().datapath(name), self.new_flows()
        self.flows[name], record = flows, datapath.flows.apply
        datapath.flows.apply = lambda *declared: (record(*declared), flows.apply(*declared))

        async def carry(owners):
            flows.ends = {ip: ip_address(f"192.0.2.{node[4:]}") for ip, node in owners.items() if node}

        return msgspec.structs.replace(
            datapath, build_flows=flows.build, carry=carry if self.config.ipsec else None
        )


class Changes:
    """Each method makes one random change."""

    def __init__(self, world: World, rng: random.Random) -> None:
        self.world, self.rng = world, rng

    def maybe(self, **fields):
        return {name: value for name, value in fields.items() if self.rng.random() < 0.3}

    async def egress(self):
        rng, name = self.rng, self.rng.choice(EGRESSES)
        ips, pools = rng.sample(IPS, 2), rng.sample(POOLS, 2)
        spec = rng.choice(
            [
                {"egressIP": ips[0], "externalIPPool": pools[0]},
                {"egressIP": ips[0], "externalIPPool": pools[0]},
                {"egressIP": ips[0]},
                {"externalIPPool": pools[0]},
                {"egressIPs": ips, "externalIPPools": pools},
                {"egressIPs": ips},
            ]
        )
        block = {"cidr": rng.choice(["198.51.0.0/16", "198.51.100.0/24"]), "except": ["198.51.100.0/25"]}
        bandwidth = {"rate": f"{rng.randint(1, 2)}M", "burst": "1M"}
        spec |= self.maybe(strictEnforcement=True, destinations=[block], bandwidth=bandwidth)
        await self.world.egress(name, spec, age=rng.randrange(3))
        await self.group(name)

    async def edit(self):
        if self.world.objects:
            document = self.world.objects[self.rng.choice(sorted(self.world.objects))]
            document["spec"]["strictEnforcement"] = self.rng.random() < 0.5
            document["status"] |= self.maybe(egressNode=self.rng.choice(NAMES), cloudRefusedIPs=IPS[:3])
            await self.world.egresses.events([WatchFrame("MODIFIED", raw(document))])

    async def deletion(self):
        if (name := self.rng.choice(EGRESSES)) in self.world.objects:
            await self.world.delete(self.world.egresses, name)

    async def group(self, name=""):
        for node in self.rng.sample(NAMES, 2):
            pods = frozenset(("default", pod) for pod in self.rng.sample(PODS, self.rng.randrange(4)))
            self.world.groups[node].egress_groups[name or self.rng.choice(EGRESSES)] = pods

    async def pod(self):
        store, name = self.world.interfaces[self.rng.choice(NAMES)], self.rng.choice(PODS)
        template = next(iter(store))
        if name == template.name or not store.remove(name):
            port = 10 * PODS.index(name) + self.rng.randrange(10)
            store.add(replace(template, name=name, pod=name, ofport=port))

    async def pool(self):
        name, subnet = self.rng.choice(POOLS), {"gateway": "1.1.0.1", "prefixLength": 16}
        if self.rng.random() < 0.2:
            await self.world.delete(self.world.pools, name)
        else:
            selector = {"matchLabels": {ZONE_LABEL: self.rng.choice("xy")}}
            await self.world.pool(name, **self.maybe(nodeSelector=selector, subnetInfo=subnet))

    async def node(self):
        number = self.rng.randint(1, 3)
        limit = self.maybe(annotations={EGRESS_LIMIT_ANNOTATION: str(self.rng.randrange(3))})
        await self.world.node(f"node{number}", number, {ZONE_LABEL: self.rng.choice("xy")}, **limit)

    async def membership(self):
        self.world.gossip.alive = frozenset(self.rng.sample(NAMES, self.rng.randint(1, 3)))
        await self.world.lose()

    async def host(self):
        host = self.world.hosts[self.rng.choice(NAMES)]
        self.rng.choice([host.by_hand, host.refused]).symmetric_difference_update(
            {ip_address(self.rng.choice(IPS[:4]))}
        )

    async def statuses(self):
        await self.world._write()

    async def overlap(self):
        """Make changes while a pass is under way."""
        running = asyncio.create_task(self.world.controllers[self.rng.choice(NAMES)].reconcile())
        for _ in range(4):
            await self.rng.choice([self.egress, self.edit, self.deletion, self.pod, self.membership])()
            for _ in range(self.rng.randrange(10)):
                await asyncio.sleep(0)
        await running

    async def failure(self):
        """Fail a pass at one of its steps on the host."""
        name, left = self.rng.choice(NAMES), self.rng.randrange(6)
        host, controller = self.world.hosts[name], self.world.controllers[name]

        def step(what):
            nonlocal left
            if (left := left - 1) < 0:
                raise OSError(what)

        host.step, controller._resync_at = step, float("inf")
        with suppress(OSError):
            await controller._sync()
        del host.step


async def check(world: FlowWorld, name: str) -> None:
    """Compare an agent with ``place``, ``decide`` and ``reports`` for all Egresses, and with new flows."""
    controller, host = world.controllers[name], world.hosts[name]
    marks, numbers = controller._resolver.marks, controller._resolver.numbers
    pools = Pools(name, world.pools, world.nodes, world.gossip)
    rings, limits = await pools.rings(), pools.limits()
    egresses, groups = by_address(world.egresses.objects.values()), world.groups[name].egress_groups
    rules = lambda node: limits.get(node, 255), pools.occupied.bars, pools.refused.by, pools.topology
    places = place(claims_of(egresses.values()), rings, *rules)
    handover = controller._handover
    assert handover.places == places
    assert all(handover.egresses[key].ip == egresses[key].ip for key in places)
    places = {
        key: at for key, at in places.items() if at.node or not pools.is_cut_off_from(egresses[key].pool)
    }
    allocated = dict(marks.items()), dict(numbers.items())
    expected = decide(
        egresses.values(), name, places, {key: pool.subnet for key, pool in world.pools.objects.items()},
        host.local - controller._applier.done.decision.links.keys(), lambda ip: marks.get(str(ip)), groups,
        world.interfaces[name].for_pod, alive=rings[ALL_NODES].members, zones=pools.topology.zones,
        number_of=numbers.get_or_zero,
    )  # fmt: skip
    assert (dict(marks.items()), dict(numbers.items())) == allocated, "an address still lacked its ID"
    assert {key for key, _ in marks.items()} == {str(local.ip) for local in expected.ips}
    assert all(groups.get(egresses[key].name) for key, _ in numbers.items())

    usage = controller._applier.done
    assert (usage.egresses, usage.places) == (egresses, places)
    for part in ("links", "here", "problems", "chosen"):
        assert getattr(usage.decision, part) == getattr(expected, part), part
    tables = (
        {way: table for way, table in each.tables.items() if table} for each in (usage.decision, expected)
    )
    assert next(tables) == next(tables)
    assert list(map(Counter, host.declared)) == [Counter(expected.ips), Counter(expected.pods)]

    assert handover.assigned == expected.links
    assert all(
        handover.egresses[key].holder == each.holder for key, each in expected.here.items() if key in places
    )
    assert host.links.keys() | host.missing.keys() == expected.links.keys()
    assert host.links.items() <= expected.links.items()
    assert host.nat == {local.mark: local.ip for local in expected.ips}
    assert host.routes == {local for local in expected.ips if local.subnet}
    here = expected.here.values()
    shared = (each.ip for each in here if each.pool in rings and rings[each.pool].members - {name})
    assert host.lent == expected.links.keys() & shared
    assert controller.local_ips.names == {each.ip: each.name for each in here}
    assert all(controller.by_number(number) == usage.describe(key) for key, number in numbers.items())
    statuses = reports(name, egresses, expected, places, rings[ALL_NODES], host.local, host.missing)
    assert _with_conditions(world.boards[name].reports) == _with_conditions(statuses)

    kept, fresh = world.flows[name], world.new_flows()
    fresh.ends = kept.ends
    fresh.apply(expected.ips, expected.pods)
    assert kept._programmer._desired._owned == fresh._programmer._desired._owned


def _with_conditions(statuses):
    """Reports are equal even if they apply under different conditions."""
    return {key: (report, report.wanted, report.instead_of) for key, report in statuses.items()}


async def _in_this_thread(function, *arguments):
    await asyncio.sleep(0)
    return function(*arguments)


@pytest.mark.parametrize("seed", SEEDS)
async def test_incremental_state_equals_a_computation_from_scratch(seed, tmp_path, monkeypatch):
    rng = random.Random(seed)
    monkeypatch.setattr(asyncio, "to_thread", _in_this_thread)  # so that a seed repeats exactly
    monkeypatch.setattr(pace, "SLICE_SECONDS", rng.choice([0, 3600]))
    if seed % 3 == 0:  # marks and numbers run out
        monkeypatch.setattr(Marks, "numbers", range(1, 3))
        monkeypatch.setattr(AddressNumbers, "numbers", range(1, 4))
    world = FlowWorld(tmp_path, keyed=seed % 2 == 0)
    await world.begin()
    for name in POOLS:
        await world.pool(name)
    changes = Changes(world, rng)
    kinds = [changes.egress, changes.edit, changes.group, changes.statuses] * 3 + [
        changes.failure,
        changes.overlap,
    ] * 2
    kinds += [changes.deletion, changes.pod, changes.pool, changes.node, changes.membership, changes.host]
    for step in range(STEPS):
        for kind in rng.choices(kinds, k=rng.choice([1, 1, 2, 5])):
            print(step, kind.__name__)
            await kind()
        for name in NAMES:
            for _ in range(3):  # a pass can free a mark, or take over an address that the host had
                await world.controllers[name].reconcile()
            await check(world, name)


async def test_a_change_recomputes_only_its_own_ip_and_pods(monkeypatch):
    world = World()
    await world.begin()
    await world.pool()
    for number in range(30):
        world.pod("node1", f"own{number}")
        spec = {"egressIP": f"1.1.1.{number}", "externalIPPool": "pool", "strictEnforcement": True}
        await world.egress(f"e{number}", spec, node1=f"own{number}")
    await world.settle()
    seen, host = [], world.hosts["node1"]

    def recording(function):
        def record(egresses, *arguments):
            seen.append((function.__name__, *(each.name for each in egresses)))
            return function(egresses, *arguments)

        return record

    async def recomputed():
        seen.clear()
        host.steps.clear()
        await world.controllers["node1"].reconcile()
        assert host.steps == ["flows"]
        return seen

    monkeypatch.setattr(resolver, "decide", recording(resolver.decide))
    monkeypatch.setattr(resolver, "route_pods", recording(resolver.route_pods))
    monkeypatch.setattr("agent.features.egress.placer.place", None)
    assert await recomputed() == []
    await world.egress("e7", world.objects["e7"]["spec"] | {"destinations": [{"cidr": "198.51.100.0/24"}]})
    assert await recomputed() == [("decide", "e7"), ("route_pods", "e7")]
    world.groups["node1"].egress_groups["e8"] |= {("default", "pod1")}
    assert await recomputed() == [("route_pods", "e8")]


async def test_a_shared_ip_is_named_after_an_egress_that_was_created_again():
    world, ip = World(), "192.0.2.1"
    await world.begin()
    for name, age in (("a", 0), ("b", 1), ("a", 2)):
        await world.egress(name, {"egressIP": ip}, age=age)
        await world.settle()
        assert world.controllers["node1"].local_ips.names == {ip_address(ip): name}
