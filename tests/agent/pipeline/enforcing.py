"""The part of an agent that makes flows, on real Open vSwitch, and what real packets say of it."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager
from pathlib import Path

from agent.datapath.openflow.packetins import PacketIns
from agent.datapath.pipeline.client import (
    ConjunctionIds,
    FlowProgrammer,
    PodConnectivity,
    PolicyFlows,
    RulePriorities,
)
from agent.net.model import PolicyRule
from tests.agent.pipeline.oracle import passes
from tests.support.ovs import OpenVSwitch, unique
from tests.support.patience import stretched
from tests.support.podnet import PORTS, Host, PodNet, Probe


@contextmanager
def three_pods(directory: Path, datapath: str = "netdev", **features: bool) -> Iterator[PodNet]:
    """The pods a, b and c on one node, in both families."""
    with (
        OpenVSwitch(directory, unique("aopf")) as ovs,
        PodNet(ovs, "aopf", versions=(4, 6), datapath=datapath, **features) as net,
    ):
        for number, name in enumerate("abc", start=3):
            net.add_pod(name, number)
        yield net


@asynccontextmanager
async def running_agent(net: PodNet, run_dir: Path) -> AsyncIterator[Agent]:
    """An agent that has brought its flows into the switch."""
    agent = Agent(net, run_dir)
    await agent.programmer.start()
    await agent.programmer.synchronize()
    await agent.settled()
    yield agent
    await agent.programmer.stop()


class Agent:
    """The part of an agent that makes flows."""

    def __init__(self, net: PodNet, run_dir: Path, packet_ins: PacketIns | None = None) -> None:
        self.net = net
        self.programmer = FlowProgrammer(
            net.management_socket,
            net.node,
            run_dir,
            unixctl=net.ovs.vswitchd_control,
            packet_ins=packet_ins,
        )
        self.pods = PodConnectivity(self.programmer, net.node)
        self.ids = ConjunctionIds(run_dir / "conjunctions")
        self.priorities = RulePriorities(run_dir / "priorities")
        self.policies = PolicyFlows(self.programmer, net.node, self.ids, self.priorities)
        self.rules: dict[str, PolicyRule] = {}
        self.pods.install_static()
        self.policies.install_static()
        for host in net.hosts.values():
            assert host.interface is not None
            self.pods.install_pod(host.interface)

    def declare(self, *rules: PolicyRule) -> None:
        for old in set(self.rules) - {new.id for new in rules}:
            self.policies.delete(old)
        self.rules = {new.id: new for new in rules}
        for new in rules:
            self.policies.set(new)

    async def set(self, *rules: PolicyRule) -> int:
        self.declare(*rules)
        result = await self.programmer.commit()
        assert not result.failures
        await self.settled()
        return result.total

    async def stop(self) -> None:
        """As a process ends: what is on disk and in the switch stays."""
        await self.programmer.stop()
        self.ids.close()
        self.priorities.close()

    async def settled(self) -> None:
        """Wait until the datapath has no cached flow from before the last commit."""
        for command in ("purge", "wait", "purge"):
            await asyncio.to_thread(self.net.ovs.appctl, f"revalidator/{command}")


def port_of(host: Host) -> int | None:
    return host.interface.ofport if host.interface is not None else None


def every_probe(net: PodNet) -> list[Probe]:
    hosts = list(net.hosts.values())
    return [
        Probe(source, target, protocol, port, version)
        for source in hosts
        for target in hosts
        if source is not target
        for protocol, port in PORTS
        for version in net.versions
    ]


def wrong(agent: Agent, found: dict[Probe, bool]) -> list[str]:
    """The cells that are not what the oracle says, in words."""
    complaints = []
    for probe, answered in found.items():
        source, target = (
            next(ip for ip in host.ips if ip.version == probe.version)
            for host in (probe.source, probe.target)
        )
        rules = agent.rules.values()
        expected = passes(rules, source, target, port_of(probe.target), probe.protocol, probe.port)
        if answered != expected:
            complaints.append(f"{probe}: {'passed' if answered else 'was dropped'}")
    return complaints


async def check(net: PodNet, agent: Agent) -> None:
    found = await asyncio.to_thread(net.probe, every_probe(net), 0.6)
    complaints = wrong(agent, found)
    if complaints:  # a lost packet is no verdict: what was dropped by mistake gets another try
        again = await asyncio.to_thread(net.probe, every_probe(net), stretched(1.5))
        leaks = [complaint for complaint in complaints if "passed" in complaint]
        complaints = leaks + [complaint for complaint in wrong(agent, again) if complaint in complaints]
    assert not complaints, "\n".join(complaints)


def members(host: Host) -> list[str]:
    return [str(ip) for ip in host.ips]
