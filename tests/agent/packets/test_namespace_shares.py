"""A flood of packets or log lines from one Namespace takes nothing from the others."""

from __future__ import annotations

import asyncio
import math
from collections import Counter
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from agent.config.limits import NamespaceLimits
from agent.core.packets.auditfile import PENDING, AuditFile
from agent.datapath.openflow.packetins import Category, label, labelled_namespace
from agent.datapath.openflow.packetqueue import PacketQueue
from agent.datapath.pipeline.namespace_meters import NUMBERS, NamespaceMeters
from agent.net.model import Action, Direction, OFPort, PolicyReference, PolicyRule
from runtime.quota import CLUSTER
from runtime.ratequota import RateQuota
from runtime.rotation import Rotation
from tests.agent.openflow.test_packetins import packet_in, received
from tests.agent.packets.conftest import HandlingAgent
from tests.agent.pipeline.enforcing import members, port_of
from tests.agent.pipeline.nodes import rule
from tests.support.podnet import Host, PodNet, Probe


def logged(namespace: str, pod: Host, **more: Any) -> PolicyRule:
    more = {"action": Action.DROP, "precedence": (250, 5, 0), "enable_logging": True, **more}
    made = rule(pod.name, Direction.INGRESS, ["0.0.0.0/0"], [port_of(pod)], **more)
    return replace(made, policy=PolicyReference("AntreaNetworkPolicy", namespace, "p", pod.name))


@pytest.mark.lab
@pytest.mark.parametrize("kind", ["drop", "allow", "isolation", "staged"])
async def test_a_flood_fills_only_the_meter_of_its_namespace(
    net: PodNet, agent: HandlingAgent, kind: str
) -> None:
    a, b, c = net.hosts.values()
    meters, seen = NamespaceMeters(agent.programmer, 10, 10, agent.interfaces.namespace_at), Counter[str]()
    agent.policies.use_meters(meters)
    for category in (Category.POLICY, Category.STAGED):
        agent.packet_ins.on(category, lambda packet: seen.update([labelled_namespace(packet)]))
    kinds: dict[str, dict[str, Any]] = {
        "drop": {},
        "allow": {"action": Action.ALLOW},
        "isolation": {"action": None, "precedence": None, "isolated": [port_of(a)]},
        "staged": {"staged": True},
    }
    await agent.set(logged("noisy", a, **kinds[kind]), logged("quiet", b), logged(CLUSTER, c))
    probes = [
        *(Probe(b, a, "UDP", 1000 + n) for n in range(60)),
        Probe(a, b, "UDP", 80),
        Probe(a, c, "UDP", 80),
    ]
    async with asyncio.timeout(60):
        while len(seen) < 3:
            await asyncio.to_thread(net.probe, probes, 0.2)
    assert set(seen) == {"noisy", "quiet", CLUSTER}
    dropped = await agent.programmer.dropped_by_meters()
    [flooded] = [number for number, count in dropped.items() if count > max(dropped.values()) / 10]
    assert flooded in meters.general_meters()
    await agent.set()
    assert set(await agent.programmer.dropped_by_meters()) == {256, 257, 258, 264}


@pytest.mark.lab
async def test_a_restart_finds_the_same_meters_and_flows(net: PodNet, agent: HandlingAgent) -> None:
    a, b, c = net.hosts.values()
    isolation = rule("i", Direction.EGRESS, isolated=members(c), action=None, enable_logging=True)
    names = rule("n", Direction.EGRESS, members(c), precedence=(250, 5, 0), asking={OFPort(port_of(c) or 0)})
    rules = (logged("x", a), logged("y", b, staged=True), isolation, names)
    await agent.set(*rules)
    agent.policies.use_meters(NamespaceMeters(agent.programmer, 5000, 40, agent.interfaces.namespace_at))
    agent.declare(*(replace(each) for each in reversed(rules)))
    assert (await agent.programmer.synchronize()).total == 0


@pytest.mark.lab
async def test_the_counters_of_a_removed_staged_rule_keep_their_meters(
    net: PodNet, agent: HandlingAgent
) -> None:
    agent.policies.retired.enabled = True
    await agent.set(logged("x", net.hosts["a"], staged=True))
    await agent.set()
    assert max(await agent.programmer.dropped_by_meters()) in NUMBERS
    await agent.policies.retired.release(math.inf)
    assert max(await agent.programmer.dropped_by_meters()) not in NUMBERS


def test_a_packet_does_not_wait_behind_another_namespaces_flood(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(
        "agent.datapath.openflow.packetqueue.RateQuota", partial(RateQuota, clock=lambda: 0.0)
    )
    queue = PacketQueue(100, 40)

    def put(namespace: str) -> bool:
        return queue.put(received(packet_in(label(Category.DNS, namespace))), namespace)

    assert sum(put("noisy") for _ in range(500)) <= 81
    assert put("quiet")
    assert put(CLUSTER)
    assert [labelled_namespace(queue.take()) for _ in range(4)] == ["noisy", "quiet", CLUSTER, "noisy"]


def test_namespaces_together_cannot_take_the_rate_of_cluster_policies() -> None:
    now = 0.0
    rates = RateQuota(8, 4, 1, lambda: now)
    assert [sum(rates.take(name) for _ in range(20)) for name in ("a", "b", "c", CLUSTER)] == [4, 4, 0, 8]
    assert rates.usage() == (8, 8, 4)
    now = 1.0
    assert rates.take("c", 4)


def test_log_volume_is_limited_by_namespace(tmp_path: Path) -> None:
    file = AuditFile(tmp_path / "np.log", Rotation(), NamespaceLimits(audit_log_bytes_per_second=100))
    assert [file.admit(name, 1000) for name in ("noisy", "noisy", "quiet")] == [True, False, True]
    file.write("x" * (PENDING // 2))
    assert not file.admit("other", 10)
    file.write("a line of a cluster-scoped policy")
    assert file.lost == 2
