"""What three agents make of Egresses: the transitions of Antrea v2.7, and no packet with a node's address.

``leaves`` says where packets of pod1 on node1, pod2 on node2 and pod3 on node3 leave.
"""

from __future__ import annotations

import asyncio
import itertools
from ipaddress import ip_address
from typing import Any

import pytest

from agent.core.nodes.objects import EGRESS_LIMIT_ANNOTATION, REFUSED_ANNOTATION
from agent.features.egress.inputs import by_address
from agent.features.egress.model import Bandwidth, Subnet
from runtime.loopclock import loop_time
from tests.agent.egress.world import LOST, NAMES, OWN, World
from tests.support.virtualtime import sleep_until, takes

POOLED = {"egressIP": "1.1.1.1", "externalIPPool": "pool"}  # node1 has it, else node2
EVERYWHERE = {"node1": "pod1", "node2": "pod2", "node3": "pod3"}


async def world_with(spec: dict[str, Any] | None = None, **options: Any) -> World:
    """One Egress for a pod on each node, as it is when everybody has done their part."""
    world = World(**options)
    await world.begin()
    await world.pool()
    if spec is not None:
        await world.egress("e", spec, **EVERYWHERE)
    await world.settle()
    return world


async def test_without_an_egress_nothing_is_done() -> None:
    world = await world_with()
    assert world.leaves() == [OWN] * 3
    assert all(not host.links and not host.ips and not host.nat for host in world.hosts.values())


async def test_an_egress_of_a_pool() -> None:
    world = await world_with({"externalIPPool": "pool"})
    assert (world.leaves(), world.status("e")) == ([OWN] * 3, "")
    await world.egress("e", POOLED)  # the controller has given it an address
    await world.settle()
    assert world.leaves() == ["1.1.1.1"] * 3
    assert world.holders("1.1.1.1") == ["node1"]
    assert world.hosts["node1"].announced == ["1.1.1.1"]
    assert world.status("e") == "1.1.1.1 node1 Assigned"
    assert world.boards["node1"].events == ["+e 1.1.1.1"]
    assert [world.hosts[name].steps.count("nat") for name in NAMES] == [
        2,
        1,
        1,
    ]  # the first look, and the change


async def test_an_ipv4_mapped_address_works_as_ipv4() -> None:
    world = await world_with({**POOLED, "egressIP": "::ffff:101:101"})
    assert world.leaves() == ["1.1.1.1"] * 3
    [node] = world.holders("1.1.1.1")
    assert world.status("e") == f"::ffff:101:101 {node} Assigned"


async def test_an_ipv4_mapped_address_of_a_node_is_not_assigned() -> None:
    world = await world_with({**POOLED, "egressIP": "::ffff:c000:202"})
    assert world.status("e") == "AssignmentError"
    assert not any(host.links for host in world.hosts.values())


async def test_the_address_comes_when_everything_is_ready_for_its_packets() -> None:
    world = await world_with()
    host = world.hosts["node1"]
    host.steps.clear()
    await world.egress("e", POOLED, **EVERYWHERE)
    await world.controllers["node1"].reconcile()
    assert host.steps == ["nat", "crossing", "flows", "addresses", "routes"]


@pytest.mark.parametrize(("node", "sender", "mark"), [(1, 1, 1), (1, 2, 1), (2, 2, 0)])
async def test_an_egress_and_its_node_are_named_as_soon_as_its_flows_are_installed(
    node: int, sender: int, mark: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    world, named = await world_with(), {}
    controller = world.controllers[f"node{node}"]
    [pod] = world.interfaces[f"node{sender}"]
    await world.egress("e", POOLED, **EVERYWHERE)

    def step(name: str) -> None:
        used = controller.used_by(pod.ips[0], mark)
        named[name] = used and (used.name, used.ip, used.node)

    monkeypatch.setattr(world.hosts[f"node{node}"], "step", step)
    await controller.reconcile()
    assert named["flows"] == ("e", "1.1.1.1", "node1")


async def test_the_address_moves_when_its_node_is_lost_and_returns_with_it() -> None:
    world = await world_with(POOLED)
    world.seen.clear()
    await world.lose("node1")
    await world.settle()
    assert world.hosts["node2"].announced == ["1.1.1.1"]
    assert world.leaves()[1:] == ["1.1.1.1"] * 2
    assert world.status("e") == "1.1.1.1 node2 Assigned"
    flows = world.hosts["node3"].steps.count("nat")

    world.gossip.alive = frozenset(NAMES)  # node1 has not noticed that it was away
    await world.lose()
    await world.settle()
    assert world.holders("1.1.1.1") == ["node1"]
    assert world.hosts["node1"].announced == ["1.1.1.1"] * 2  # again, because another node had it
    assert world.boards["node1"].events == ["+e 1.1.1.1"]
    assert world.boards["node2"].events == ["+e 1.1.1.1", "-e 1.1.1.1"]
    assert world.status("e") == "1.1.1.1 node1 Assigned"
    assert world.hosts["node3"].steps.count("nat") == flows  # third nodes change nothing
    assert OWN not in world.ever()


async def test_the_address_moves_when_the_selector_leaves_its_node_out() -> None:
    world = await world_with(POOLED)
    world.seen.clear()
    await world.node("node2", 2, {"role": "egress"})
    await world.pool(nodeSelector={"matchLabels": {"role": "egress"}})
    await world.settle()
    assert (world.holders("1.1.1.1"), world.leaves()) == (["node2"], ["1.1.1.1"] * 3)
    assert world.hosts["node1"].nat == {}
    assert world.hosts["node1"].marks == set()
    assert OWN not in world.ever()


async def test_without_a_node_for_the_address_pods_have_their_nodes() -> None:
    world = await world_with(POOLED)
    await world.pool(nodeSelector={"matchLabels": {"role": "none"}})
    await world.settle()
    assert (world.leaves(), world.status("e")) == ([OWN] * 3, "AssignmentError")
    [condition] = world.objects["e"]["status"]["conditions"]
    assert condition["message"] == "Failed to assign the IP to EgressNode: no Node available"
    assert sum("e" in board.reports for board in world.boards.values()) == 1  # one agent is elected to say so


@pytest.mark.parametrize(("lost", "falls_back"), [(["node2"], True), (["node2", "node3"], False)])
async def test_only_a_majority_concludes_that_a_pool_has_no_node(lost: list[str], falls_back: bool) -> None:
    world = await world_with(POOLED)
    await world.node("node2", 2, {"role": "egress"})
    await world.pool(nodeSelector={"matchLabels": {"role": "egress"}})
    await world.settle()
    await world.lose(*lost)
    await world.settle()
    assert (world.leaves()[0] == OWN) == falls_back


async def test_a_node_keeps_its_own_address_whatever_a_pool_says() -> None:
    world = await world_with({"egressIP": "192.0.2.1", "externalIPPool": "pool"})
    assert (world.holders("192.0.2.1"), world.leaves()) == ([], [OWN] * 3)
    [condition] = world.objects["e"]["status"]["conditions"]
    problem = "the address 192.0.2.1 is that of Node node1"
    assert condition["message"] == f"Failed to assign the IP to EgressNode: {problem}"


async def test_an_address_is_lent_for_as_long_as_others_could_take_it() -> None:
    world = await world_with(POOLED)
    host = world.hosts["node1"]
    assert host.lent == {ip_address("1.1.1.1")}
    await world.lose("node2", "node3")
    await world.settle()
    assert (host.lent, world.holders("1.1.1.1")) == (set(), ["node1"])


async def test_an_egress_gets_another_address() -> None:
    world = await world_with(POOLED)
    world.seen.clear()
    await world.egress("e", {**POOLED, "egressIP": "1.1.1.11"})
    await world.settle()
    assert (world.holders("1.1.1.1"), world.holders("1.1.1.11")) == ([], ["node3"])
    assert (world.leaves(), world.status("e")) == (["1.1.1.11"] * 3, "1.1.1.11 node3 Assigned")
    assert OWN not in world.ever()


async def test_a_pool_is_deleted() -> None:
    world = await world_with(POOLED)
    await world.delete(world.pools, "pool")
    await world.egress("e", {"externalIPPool": "pool"})  # the controller takes the address back
    await world.settle()
    assert (world.leaves(), world.status("e")) == ([OWN] * 3, "")
    assert world.holders("1.1.1.1") == []


async def test_an_address_is_no_longer_of_a_pool() -> None:
    world = await world_with(POOLED)
    await world.egress("e", {"egressIP": "1.1.1.1"})
    await world.settle()
    assert world.holders("1.1.1.1") == []
    assert world.status("e") == ""  # until somebody has it
    assert world.leaves() == [LOST] * 3
    world.hosts["node2"].by_hand.add(ip_address("1.1.1.1"))
    await world.settle()
    assert (world.leaves(), world.status("e")) == (["1.1.1.1"] * 3, "1.1.1.1 node2")


async def test_why_no_node_had_the_address_of_a_pool_is_not_said_of_one_without() -> None:
    world = await world_with(POOLED)
    await world.pool(nodeSelector={"matchLabels": {"role": "none"}})
    await world.settle()
    assert world.status("e") == "AssignmentError"
    await world.egress("e", {"egressIP": "1.1.1.1"})
    await world.settle()
    assert world.status("e") == ""


async def test_an_address_without_a_pool_is_where_somebody_puts_it() -> None:
    world = await world_with({"egressIP": "1.1.1.1"})
    assert (world.leaves(), world.status("e")) == ([LOST] * 3, "")
    for owner in ("node3", "node2"):
        for name in NAMES:
            world.hosts[name].by_hand = {ip_address("1.1.1.1")} if name == owner else set()
        await world.settle()
        assert (world.leaves(), world.status("e")) == (["1.1.1.1"] * 3, f"1.1.1.1 {owner}")
    await world.lose("node2")
    await world.settle()
    assert world.status("e") == "1.1.1.1 node2"  # nobody knows whether it will be back
    world.gossip.alive = frozenset(NAMES)
    world.hosts["node2"].by_hand.clear()
    await world.settle()
    assert (world.leaves(), world.status("e")) == ([LOST] * 3, "")
    assert all(not host.links and not host.announced for host in world.hosts.values())
    assert all(not board.events for board in world.boards.values())


@pytest.mark.parametrize(("shaping", "expected"), [(True, Bandwidth(500, 20000)), (False, None)])
async def test_bandwidth(shaping: bool, expected: Bandwidth | None) -> None:
    world = await world_with(POOLED, traffic_shaping=shaping)
    for bandwidth, limit in (({"rate": "500k", "burst": "20M"}, expected), (None, None)):
        await world.egress("e", {**POOLED, "bandwidth": bandwidth})
        await world.settle()
        [local] = world.hosts["node1"].ips
        assert (local.bandwidth, local.mark) == (limit, 1)
    assert world.seen["pod1"] == [OWN, "1.1.1.1"]


async def test_a_pod_comes_and_goes() -> None:
    world = await world_with(POOLED)
    host = world.hosts["node2"]
    host.steps.clear()
    late = world.pod("node2", "late")
    await world.egress("e", POOLED, node2="pod2 late")
    await world.settle()
    assert host.leaves("late") == "1.1.1.1"
    world.interfaces["node2"].remove(late.name)
    await world.settle()
    assert list(host.pods) == ["pod2"]
    assert set(host.steps) == {"flows"}


async def test_an_egress_is_deleted() -> None:
    world = await world_with(POOLED)
    await world.delete(world.egresses, "e")
    await world.settle()
    assert world.leaves() == [OWN] * 3
    host = world.hosts["node1"]
    assert (host.links, host.nat, host.marks, host.ips) == ({}, {}, set(), set())
    assert world.boards["node1"].events == ["+e 1.1.1.1"]  # there is nobody to tell


async def test_addresses_of_another_subnet() -> None:
    world = await world_with(POOLED)
    info = {"gateway": "1.1.0.1", "prefixLength": 16, "vlan": 10}
    host, subnet = world.hosts["node1"], Subnet(ip_address("1.1.0.1"), 16, 10)
    for wanted in (info, None):
        await world.pool(subnetInfo=wanted)
        await world.settle()
        assert host.links == {ip_address("1.1.1.1"): subnet if wanted else None}
        assert [local.subnet for local in host.routes] == ([subnet] if wanted else [])
    assert world.boards["node1"].events == ["+e 1.1.1.1"] * 3
    plain = await world_with(POOLED, separate_subnets=False)
    await plain.pool(subnetInfo=info)
    await plain.settle()
    assert plain.hosts["node1"].links == {ip_address("1.1.1.1"): None}


async def test_a_subnet_is_only_for_addresses_of_its_family() -> None:
    world = await world_with(POOLED)
    await world.pool(subnetInfo={"gateway": "2001:db8:1::1", "prefixLength": 64, "vlan": 10})
    await world.settle()
    assert world.hosts["node1"].links == {ip_address("1.1.1.1"): None}


@pytest.mark.parametrize("order", list(itertools.permutations("ab0")), ids="".join)
async def test_a_pod_uses_its_oldest_egress_in_any_order_of_events(order: tuple[str, ...]) -> None:
    world = await world_with()
    egresses = {"0": ("1.1.1.5", 0), "b": ("1.1.1.21", 2), "a": ("1.1.1.11", 3)}
    for name in order:
        address, age = egresses[name]
        await world.egress(name, {**POOLED, "egressIP": address}, age=age, node1="pod1")
        await world.settle()
    assert list(by_address(world.egresses.objects.values())) == list(egresses)
    assert OWN not in world.seen["pod1"][1:]
    for name, (address, _) in egresses.items():
        assert world.leaves()[0] == address
        await world.delete(world.egresses, name)
        await world.settle()
    assert world.seen["pod1"][-4:] == ["1.1.1.5", "1.1.1.21", "1.1.1.11", OWN]


async def test_a_pod_has_an_egress_for_each_version_of_ip() -> None:
    world = await world_with(POOLED)
    for name, ip, age in (("six", "2001:db8::1", 1), ("later", "2001:db8::2", 2)):
        await world.egress(name, {"egressIP": ip, "externalIPPool": "pool"}, age=age, **EVERYWHERE)

    def leaves() -> list[str]:
        return [str(pod.ip) for pod in world.hosts["node1"].declared[1]]

    await world.settle()
    assert leaves() == ["1.1.1.1", "2001:db8::1"]
    await world.egress("six", {"egressIP": "1.1.1.21", "externalIPPool": "pool"}, age=1)
    await world.settle()
    assert leaves() == ["1.1.1.1", "2001:db8::2"]
    await world.delete(world.egresses, "e")
    await world.settle()
    assert leaves() == ["1.1.1.21", "2001:db8::2"]


async def test_what_two_egresses_share_is_there_once() -> None:
    world = await world_with(POOLED)
    await world.egress("f", {**POOLED, "bandwidth": {"rate": "1M", "burst": "1M"}}, age=1)
    await world.settle()
    assert [local.mark for local in world.hosts["node1"].ips] == [1]
    await world.delete(world.egresses, "e")
    await world.settle()
    assert world.holders("1.1.1.1") == ["node1"]
    assert world.status("f") == "1.1.1.1 node1 Assigned"


async def test_an_address_that_only_one_of_two_egresses_has_from_a_pool() -> None:
    world = await world_with(POOLED)
    await world.egress("static", {"egressIP": "1.1.1.1"}, age=1)
    await world.settle()
    assert (world.status("e"), world.status("static")) == ("1.1.1.1 node1 Assigned", "1.1.1.1 node1")
    await world.delete(world.egresses, "e")
    await world.settle()
    assert world.holders("1.1.1.1") == []


async def test_of_more_addresses_than_marks_one_is_refused_and_gets_the_first_that_is_free() -> None:
    world = await world_with(default_limit=1000)
    await world.lose("node2", "node3")
    for number in range(256):
        spec = {"egressIP": f"10.1.{number}.1", "externalIPPool": "pool"}
        await world.egress(f"e{number:03}", spec, age=number // 5, node1="pod1" if number == 255 else "")
    await world.settle()
    host = world.hosts["node1"]
    assert len(host.ips) == 255
    assert world.leaves()[0] == LOST  # not the node's address
    [condition] = world.objects["e255"]["status"]["conditions"]
    assert condition["message"].endswith("error allocating mark for IP 10.1.255.1: no ID available")
    await world.delete(world.egresses, "e007")
    await world.settle()
    assert world.leaves()[0] == "10.1.255.1"
    assert host.pods["pod1"].mark == 8


@pytest.mark.usefixtures("virtual_time")
async def test_unassignable_ip_moves_to_another_node_and_is_retried_each_minute() -> None:
    world = await world_with()
    address = ip_address("1.1.1.1")
    world.hosts["node1"].refused.add(address)
    await world.egress("e", POOLED, **EVERYWHERE)
    await world.settle()
    assert (world.status("e"), world.leaves()) == ("1.1.1.1 node2 Assigned", ["1.1.1.1"] * 3)

    world.controllers["node1"] = world.controller("node1")  # a restart does not forget it
    world.seen.clear()
    await world.settle()
    assert (world.holders("1.1.1.1"), world.ever()) == (["node2"], {"1.1.1.1"})

    await sleep_until(60)
    await world.settle()
    assert world.holders("1.1.1.1") == ["node2"]
    world.hosts["node1"].refused.clear()
    await sleep_until(119)
    await world.settle()
    assert world.holders("1.1.1.1") == ["node2"]
    await sleep_until(120)
    await world.settle()
    assert world.holders("1.1.1.1") == ["node1"]
    assert OWN not in world.ever()


async def test_what_no_node_can_have_is_told_with_the_reasons() -> None:
    world = await world_with()
    for host in world.hosts.values():
        host.refused.add(ip_address("1.1.1.1"))
    await world.egress("e", POOLED)
    for _ in NAMES:
        await world.settle()
    assert (world.status("e"), world.holders("1.1.1.1")) == ("AssignmentError", [])
    [condition] = world.objects["e"]["status"]["conditions"]
    reasons = "; ".join(f"{name}: No such VLAN" for name in NAMES)
    assert condition["message"] == f"Failed to assign the IP to EgressNode: no Node available; {reasons}"


@pytest.mark.parametrize("annotation", ["", "null", "[]", '{"x": "y"}', '{"1.1.1.1": 1}', "{"])
async def test_an_annotation_of_somebody_elses_is_no_refusal(annotation: str) -> None:
    world = await world_with(POOLED)
    await world.node("node1", 1, annotations={REFUSED_ANNOTATION: annotation})
    await world.settle()
    assert world.holders("1.1.1.1") == ["node1"]


async def test_a_restart_finds_the_same_marks(tmp_path: Any) -> None:
    world = await world_with(POOLED, marks=tmp_path / "marks")
    await world.egress("f", {**POOLED, "egressIP": "1.1.1.21"}, age=1)
    await world.settle()
    await world.delete(world.egresses, "e")
    await world.egress("g", {**POOLED, "egressIP": "10.10.0.2"}, age=2)
    world.controllers["node1"] = world.controller("node1")  # what happened meanwhile it has not seen
    world.hosts["node1"].announced.clear()
    world.seen.clear()
    await world.settle()
    host = world.hosts["node1"]
    assert {str(local.ip): local.mark for local in host.ips} == {"1.1.1.21": 2, "10.10.0.2": 3}
    assert host.announced == ["1.1.1.21", "10.10.0.2"]
    assert world.boards["node1"].events == ["+e 1.1.1.1", "+f 1.1.1.21", "+g 10.10.0.2"]


@pytest.mark.parametrize(("owner", "held"), [("", False), ("node2", False), ("node1", True)])
async def test_while_nobody_is_alive_everything_is_as_the_objects_say(owner: str, held: bool) -> None:
    """An agent without the key of gossip knows nobody, not even itself."""
    world = World()
    await world.begin()
    await world.pool()
    if owner:
        world.objects["e"] = {"status": {"egressIP": "1.1.1.1", "egressNode": owner}}
    await world.egress("e", POOLED, **EVERYWHERE)
    world.gossip.alive = frozenset()
    await world.lose()
    await world.controllers["node1"].reconcile()
    assert world.leaves()[0] == ("1.1.1.1" if held else LOST)
    assert world.holders("1.1.1.1") == (["node1"] if held else [])
    assert list(world.boards["node1"].reports) == (["e"] if held else [])


async def test_an_agent_that_ends_hands_over_what_others_can_take() -> None:
    world = await world_with(POOLED)
    await world.pool("own", nodeSelector={"matchLabels": {"own": "yes"}})
    await world.node("node1", 1, {"own": "yes"})
    await world.egress("f", {"egressIP": "1.1.1.21", "externalIPPool": "own"}, age=1)
    await world.settle()
    world.seen.clear()

    async def leave() -> None:
        await world.lose("node1")
        await world.controllers["node2"].reconcile()

    await world.controllers["node1"].hand_over(leave)
    assert (world.holders("1.1.1.1"), world.holders("1.1.1.21")) == (["node2"], ["node1"])
    assert world.hosts["node1"].lent == set()
    assert world.leaves() == ["1.1.1.1"] * 3
    assert OWN not in world.ever()


# Passes that are disturbed.


async def test_an_address_does_not_get_the_place_of_the_one_before_it(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Given an Egress that gets another node's own address while places are worked out."""
    world = await world_with()
    await world.egress("e", POOLED)
    to_thread = asyncio.to_thread

    async def meanwhile(function: Any, *arguments: Any) -> Any:
        await world.egress("e", {**POOLED, "egressIP": "192.0.2.2"})
        return await to_thread(function, *arguments)

    monkeypatch.setattr(asyncio, "to_thread", meanwhile)
    await world.controllers["node1"].reconcile()
    await world.settle()
    assert "192.0.2.2" not in world.hosts["node1"].announced


async def half_done(monkeypatch: pytest.MonkeyPatch, error: BaseException) -> World:
    """node1 has put the address on its link, and that pass has not come to its end."""
    world = await world_with()
    await world.egress("e", POOLED)

    async def fail(ips: Any) -> None:
        raise error

    with monkeypatch.context() as patch, pytest.raises(type(error)):
        patch.setattr(world.controllers["node1"]._applier.datapath.routes, "apply", fail)
        await world.controllers["node1"].reconcile()
    assert world.holders("1.1.1.1") == ["node1"]
    return world


async def test_the_address_of_a_failed_pass_goes_without_the_switch(monkeypatch: pytest.MonkeyPatch) -> None:
    world = await half_done(monkeypatch, TimeoutError())
    world.hosts["node1"].broken = True
    await world.node("node1", 1, annotations={EGRESS_LIMIT_ANNOTATION: "0"})
    world.controllers["node1"].resync_host()  # as after every failure
    with pytest.raises(ConnectionError):
        await world.controllers["node1"].reconcile()
    assert world.holders("1.1.1.1") == []


async def test_the_address_of_a_cancelled_pass_is_handed_over(monkeypatch: pytest.MonkeyPatch) -> None:
    world = await half_done(monkeypatch, asyncio.CancelledError())
    world.controllers[
        "node1"
    ]._applier._lent = set()  # as when it is cancelled before the kernel has answered
    await world.controllers["node1"].hand_over(lambda: world.lose("node1"))
    assert world.holders("1.1.1.1") == []


async def test_a_failed_pass_does_not_cost_the_announcement_against_a_rival() -> None:
    world = await world_with(POOLED)
    host = world.hosts["node1"]
    world.objects["e"]["status"]["egressNode"] = "node2"
    await world.egress("e", POOLED)
    host.broken = True
    with pytest.raises(ConnectionError):
        await world.controllers["node1"].reconcile()
    host.broken = False
    await world.controllers["node1"].reconcile()
    assert host.announced == ["1.1.1.1"] * 2


# The task.


@pytest.mark.usefixtures("virtual_time")
async def test_host_is_unchanged_until_all_inputs_are_known_and_gossip_has_joined() -> None:
    world = World()
    controller, host = world.controllers["node1"], world.hosts["node1"]
    world.gossip.alive = frozenset({"node1"})
    own, host.own = host.own, set()
    task = asyncio.create_task(controller.run())
    try:
        await world.nodes.list_started()
        await world.nodes.list_finished()
        await world.node("node1", 1)
        await world.node("node2", 2)
        await world.pools.list_started()
        await world.pools.list_finished()
        await asyncio.sleep(0)
        assert not await controller.caught_up(0.01)  # a pod that starts now might be selected
        with takes(0):  # but it may take long, so the next Pod does not wait
            assert not await controller.caught_up(10)
        await world.egresses.list_started()
        await world.egresses.list_finished()
        await world.services.list_started()
        await world.services.list_finished()
        await sleep_until(2)
        assert (host.steps, controller.synced.is_set()) == ([], False)
        world.gossip.alive = frozenset({"node1", "node2"})
        await world.lose()
        await sleep_until(4)
        assert host.steps == []
        host.own = own  # HostAddresses has looked at the kernel
        host.listeners[0]()
        with takes(0):  # without waiting for the join timeout
            await asyncio.wait_for(controller.synced.wait(), 60)
        assert host.steps
    finally:
        task.cancel()


async def test_before_the_first_pass_selected_pods_can_be_held_back() -> None:
    world = World()
    await world.begin()
    world.pod("node1", "other")
    await world.egress("e", POOLED, **EVERYWHERE)
    world.controllers["node1"].hold_back()
    assert world.hosts["node1"].held == ["pod1"]


async def test_after_the_first_pass_no_pod_is_held_back() -> None:
    world = await world_with(POOLED)
    world.controllers["node1"].hold_back()
    assert world.hosts["node1"].held == []


async def test_a_node_that_rejoins_releases_addresses_before_it_announces_the_rest() -> None:
    world = await world_with(POOLED)
    await world.lose("node1", "node3")
    await world.settle()
    assert "node2" in world.holders("1.1.1.1")
    world.gossip.alive = frozenset(NAMES)
    await world.lose()
    holders: asyncio.Future[list[str]] = asyncio.Future()
    controller = world.controllers["node2"]
    controller.after_next_pass(lambda: holders.set_result(world.holders("1.1.1.1")))
    async with asyncio.TaskGroup() as tasks:
        running = tasks.create_task(controller.run())
        assert await holders == ["node1"]
        running.cancel()


@pytest.mark.usefixtures("virtual_time")
async def test_isolated_node_starts_after_the_join_timeout_and_retries_a_failed_pass(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("random.random", lambda: 0.0)  # no jitter
    world = World()
    await world.begin()
    await world.pool()
    world.gossip.alive = frozenset({"node1"})
    await world.lose()
    controller, host = world.controllers["node1"], world.hosts["node1"]
    task = asyncio.create_task(controller.run())
    try:
        with takes(5):
            await asyncio.wait_for(controller.synced.wait(), 60)
        host.broken = True
        await world.egress("e", POOLED, node1="pod1")
        assert not await controller.caught_up(0.05)
        assert world.leaves()[0] == OWN
        host.broken = False
        assert await controller.caught_up(10)
        assert loop_time() == pytest.approx(5.2)  # after the first back-off
        assert world.leaves()[0] == "1.1.1.1"
    finally:
        task.cancel()
