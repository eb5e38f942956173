"""Damaged or outdated files of holds and fresh addresses never make the agent drop a hold."""

from __future__ import annotations

import asyncio
import json
from ipaddress import ip_address
from types import SimpleNamespace

import pytest

from agent.config import parse
from agent.core.cni.ipam import HostLocalIPAM
from agent.core.interfaces import InterfaceStore
from agent.core.policies.channel import ControllerChannel
from agent.core.statefile import StateFile
from agent.datapath.pipeline.programmer import FlowProgrammer
from agent.features.pods.announcer import Sandbox
from agent.features.pods.claims import HeldPod, PodClaims
from agent.features.pods.fresh import FreshList
from agent.net.model import PodInterface
from apis.controlplane.holds import Claim, Decision, Hold, Ports
from tests.agent.pipeline.nodes import NODE1
from tests.agent.test_damaged_state import DAMAGED

PODS = {"a": "10.10.0.5", "b": "10.10.0.6"}
HOLD = Hold("n2", True, ("10.10.1.2",), (Ports("TCP", 80, 81),))


class Node:
    """An agent that has found the Pods, and has connected neither to Open vSwitch nor to a controller."""

    def __init__(self, directory, kube=None, config=""):
        self.file = directory / "held-pods.json"
        self.programmer = FlowProgrammer(directory / "mgmt", NODE1, directory)
        self.channel = ControllerChannel("n1", None, lambda: 2)
        self.ipam = HostLocalIPAM(directory / "ipam", NODE1.pod_cidrs)
        interfaces = InterfaceStore(
            PodInterface(name, "default", name, name, "02:00:00:00:00:01", (ip_address(ip),), number)
            for number, (name, ip) in enumerate(PODS.items(), 5)
        )
        agent = SimpleNamespace(
            switch=SimpleNamespace(programmer=self.programmer),
            policies=SimpleNamespace(channel=self.channel, on_state=lambda _: None, connected=True),
            settings=parse(f"runDir: {directory}\n{config}", "agent.conf"),
            interfaces=interfaces,
            kube=kube,
        )
        self.claims = PodClaims(agent, self.ipam)

    def receive(self, message):
        for listener in self.channel.listeners:
            listener(message)

    def pods_with_flows(self):
        return [name for name in PODS if self.programmer.flows(f"hold/{name}")]

    async def may_prune(self):
        """Return whether the previous agent's flows would be deleted now."""
        task = asyncio.create_task(self.claims.wait_synced())
        for _ in range(20):
            await asyncio.sleep(0)
        return not task.cancel()


@pytest.fixture
async def node(tmp_path):
    node = Node(tmp_path)
    held = [
        HeldPod(name, Claim(name, "default", name, (ip,), 7, held=True), (HOLD,)) for name, ip in PODS.items()
    ]
    await StateFile(node.file, HeldPod).save(lambda: held)
    return node


async def assert_waits_for_the_controller(node, caplog):
    await node.claims.restore()
    assert f"Failed to read {node.file}" in caplog.text
    assert node.pods_with_flows() == [], "removing these flows would delete the previous agent's equal ones"
    assert not await node.may_prune()
    node.receive(Decision("a"))
    node.receive(Decision("b", holds=(HOLD,)))
    assert await node.may_prune()
    assert node.pods_with_flows() == ["b"]


async def test_intact_holds_are_declared_without_a_controller(node):
    await node.claims.restore()
    assert node.pods_with_flows() == ["a", "b"]
    assert await node.may_prune()


async def test_stored_holds_survive_a_new_node_port_local_range(node, tmp_path):
    restarted = Node(tmp_path, config="nodePortLocal: {enable: true, portRange: 40000-41000}")
    await restarted.claims.restore()
    assert restarted.pods_with_flows() == ["a", "b"]
    assert {each.claim.node_port_local for each in restarted.claims.held} == {(40000, 41000)}


@pytest.mark.parametrize("damage", DAMAGED)
async def test_an_unreadable_file_keeps_the_flows(node, caplog, damage):
    node.file.write_bytes(DAMAGED[damage])
    await assert_waits_for_the_controller(node, caplog)


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ("10.10.1.2", "10.10.1.x"),
        ("10.10.1.2", "10.10.1.3"),
        ("80,81", "80,81000"),
        ('"10.10.0.6"', '"10.10.0.7"'),
        ('"held"', '"helt"'),
        ('"container":"b"', '"container":"c"'),
        ('"port":"b"', '"port":"a"'),
        ('"name":"b"', '"name":"a"'),
    ],
)
async def test_a_wrong_value_in_the_last_entry_keeps_all_flows(node, caplog, before, after):
    node.file.write_text(after.join(node.file.read_text().rsplit(before, 1)))
    await assert_waits_for_the_controller(node, caplog)


async def test_the_refusal_of_an_unannounced_claim_does_not_decide_the_announced_one(node):
    node.file.write_bytes(b"")
    await node.claims.restore()
    node.receive(Decision("a"))
    node.receive(Decision("b", refusal="too many Nodes are late"))
    node.claims._on_announced(Sandbox("b", "", (PODS["b"],), is_new=False, version=7))
    assert not await node.may_prune()


@pytest.mark.parametrize("save", [FreshList.save, lambda fresh: fresh.save_without(["10.10.0.9"])])
async def test_an_address_that_is_taken_during_a_write_is_not_stored_as_fresh(node, tmp_path, save):
    fresh = FreshList(tmp_path, node.ipam, node.channel, lambda: 0)
    await fresh.restore()
    fresh.addresses.add("10.10.0.9")
    writing = asyncio.create_task(fresh.save())
    await asyncio.sleep(0)
    assert fresh.take(["10.10.0.9"])
    await save(fresh)
    assert writing.done()
    assert json.loads((tmp_path / "fresh-addresses.json").read_text())["items"] == []


async def test_a_new_pod_does_not_wait_for_the_addresses_of_later_ones(node, tmp_path):
    file = StateFile(tmp_path / "fresh-addresses.json", str)
    ips = first, second, later = "10.10.0.7", "10.10.0.8", "10.10.0.9"
    await file.save(lambda: list(ips))
    fresh = FreshList(tmp_path, node.ipam, node.channel, lambda: 0)
    await fresh.restore()
    fresh.take([first, second])
    await fresh.save_without([first])
    fresh.take([later])
    await fresh.save_without([second])
    assert await file.load() == [later]
    await fresh.save_without([later])
    assert await file.load() == []


async def test_an_address_leaves_the_stored_list_before_it_is_announced(tmp_path):
    """An agent that is killed between the two must not leave it there."""
    file = StateFile(tmp_path / "fresh-addresses.json", str)
    await file.save(lambda: ["10.10.0.9", "10.10.0.10"])
    stored = asyncio.get_running_loop().create_future()

    async def patch(*_):
        stored.set_result(await file.load())
        await asyncio.Event().wait()

    node = Node(tmp_path, SimpleNamespace(patch=patch))
    node.channel.supported = True
    await node.claims.restore()
    announcing = asyncio.create_task(node.claims._announcer.queue.run())
    node.claims.announce(PodInterface("c", "default", "c", "c", "", (ip_address("10.10.0.9"),), 0))
    try:
        assert await stored == ["10.10.0.10"]
    finally:
        announcing.cancel()
