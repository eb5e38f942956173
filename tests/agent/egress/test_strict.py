"""A strict Egress without an address drops its Pods' traffic, without waiting for the host or for gossip."""

import asyncio
from dataclasses import replace
from ipaddress import ip_network

import pytest

from agent.datapath.pipeline.programmer import FlowProgrammer
from agent.datapath.pipeline.tables import EGRESS_MARK, Layout
from agent.features.egress.exceptions import ExceptCIDRs
from agent.features.egress.flows import EgressFlows
from agent.features.egress.model import PodEgress
from agent.features.egress.unsupported import StrictDrops
from agent.net.model import TrafficMode
from apis.egress_routes import EVERYWHERE
from client.watch import WatchFrame
from tests.agent.egress.test_controller import POOLED, world_with
from tests.agent.egress.world import World, raw
from tests.agent.pipeline.nodes import NODE1
from tests.support.waiting import eventually

STRICT = {"externalIPPool": "missing", "strictEnforcement": True}


def declared(programmer):
    return {
        flow.format(programmer.layout.names) for own in programmer._desired._owned.values() for flow in own
    }


def flows_with_a_tunnel(directory, routes):
    programmer = FlowProgrammer("/nowhere", node := replace(NODE1, egress=True), directory)
    flows = EgressFlows(programmer, node)
    flows.install_static(())
    flows.apply((), routes)
    return declared(programmer)


def dropping(world):
    [pod] = world.interfaces["node1"]
    return [PodEgress(pod, None, 0, "e", everywhere) for everywhere in EVERYWHERE.values()]


def without_a_tunnel(world, directory):
    programmer = FlowProgrammer("/nowhere", replace(NODE1, egress_problem="No tunnel."), directory)
    exceptions = ExceptCIDRs((), world.nodes, world.load_balancers, world.cluster_ips)
    inputs = world.egresses, exceptions, world.groups["node1"], world.interfaces["node1"]
    return programmer, StrictDrops(programmer, *inputs)


async def test_a_node_without_a_tunnel_drops_with_the_usual_flows_until_the_egress_is_known_not_to_be_strict(
    tmp_path,
):
    world = World()  # no watch has delivered its list
    world.pod("node1", "pod1")
    world.groups["node1"].egress_groups["e"] = frozenset({("default", "pod1")})
    programmer, drops = without_a_tunnel(world, tmp_path)
    drops.declare()
    assert declared(programmer) == flows_with_a_tunnel(tmp_path, dropping(world))
    for strict, routes in ((False, []), (True, dropping(world))):
        await world.egress("e", POOLED | {"strictEnforcement": strict})
        await drops.install()
        assert declared(programmer) == flows_with_a_tunnel(tmp_path, routes)
    await world.delete(world.egresses, "e")
    await drops.install()
    assert declared(programmer) == flows_with_a_tunnel(tmp_path, [])


async def test_a_deleted_egress_drops_nothing_while_no_controller_removes_its_group(tmp_path):
    world = World()
    world.pod("node1", "pod1")
    programmer, drops = without_a_tunnel(world, tmp_path)
    await world.egress("e", POOLED, node1="pod1")
    await drops.install()
    await world.egresses.events([WatchFrame("DELETED", raw({"metadata": {"name": "e"}}))])
    await drops.install()
    assert declared(programmer) == flows_with_a_tunnel(tmp_path, [])


@pytest.mark.parametrize("mode", [{"traffic_mode": TrafficMode.POLICY_ONLY}, {"uplink_ofport": 4}])
def test_strict_egresses_renumber_no_table_in_a_mode_without_egress_ips(mode):
    before, now = (Layout.for_node(replace(NODE1, egress_unsupported=on, **mode)) for on in (False, True))
    assert now.fingerprint == before.fingerprint
    assert EGRESS_MARK in now


def test_requests_of_other_nodes_for_the_metadata_service_are_dropped(tmp_path):
    programmer = FlowProgrammer("/nowhere", node := replace(NODE1, egress=True), tmp_path)
    EgressFlows(programmer, node).install_static([ip_network("169.254.0.0/16")])
    (flow,) = (each for each in declared(programmer) if "nw_dst=169.254.169.254" in each)
    assert "reg0=0x1/0xf" in flow
    assert "resubmit(,250)" in flow


async def test_a_node_without_a_tunnel_follows_a_strict_egress_without_gossip(tmp_path):
    world = World()
    await world.begin()
    await world.lose("node1", "node2", "node3")
    programmer, drops = without_a_tunnel(world, tmp_path)
    async with asyncio.TaskGroup() as tasks:
        running = tasks.create_task(drops.loop.run())
        await drops.synced.wait()
        await world.egress("e", STRICT, node1="pod1")
        await eventually(lambda: declared(programmer) >= flows_with_a_tunnel(tmp_path, dropping(world)))
        running.cancel()


@pytest.mark.parametrize("turns", range(12))
async def test_pods_that_start_together_on_a_node_without_a_tunnel_are_all_dropped(
    turns, tmp_path, monkeypatch
):
    monkeypatch.setattr("runtime.pace.SLICE_SECONDS", 0)
    world, routes = World(), []
    programmer, drops = without_a_tunnel(world, tmp_path)
    async with asyncio.TaskGroup() as tasks:
        for name in "abc":
            pod = world.pod("node1", name)
            routes += [PodEgress(pod, None, 0, name, everywhere) for everywhere in EVERYWHERE.values()]
            world.groups["node1"].egress_groups[name] = frozenset({pod.key})
            tasks.create_task(drops.install())
            for _ in range(turns):
                await asyncio.sleep(0)
    assert declared(programmer) == flows_with_a_tunnel(tmp_path, routes)


@pytest.mark.parametrize("fault", ["hangs", "fails"])
async def test_the_drop_is_committed_while_the_host_cannot_be_changed(fault):
    world = await world_with()
    await world.egress("local", POOLED)
    await world.settle()

    async def broken(*arguments, **keywords):
        if fault == "fails":
            raise OSError("nft is missing")
        await asyncio.Event().wait()

    controller = world.controllers["node1"]
    datapath = controller._applier.datapath
    for part in (datapath.addresses, datapath.routes, datapath.source_nat, datapath.crossing):
        part.apply = broken
    await world.egress("e", STRICT | {"egressIP": "1.1.1.2"}, node1="pod1")
    await controller.reconcile()
    assert world.hosts["node1"].declared[1] == tuple(dropping(world))
    assert world.hosts["node1"].steps[-1] == "flows"


async def test_a_pod_of_a_strict_egress_is_not_reported_ready_while_a_pass_hangs_on_the_host():
    world = await world_with()
    controller, entered = world.controllers["node1"], asyncio.Event()

    async def hang(ips):
        entered.set()
        await asyncio.Event().wait()

    controller._applier.datapath.source_nat.apply = hang
    await world.egress("e", POOLED | {"strictEnforcement": True}, node1="pod1")
    async with asyncio.TaskGroup() as tasks:
        running = tasks.create_task(controller.run())
        await entered.wait()
        assert not await controller.caught_up(0.01)
        assert controller.may_be_strict("")
        running.cancel()
