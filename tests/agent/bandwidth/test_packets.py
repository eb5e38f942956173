"""Real packets through a Pod's meters, with each way in which the image's Open vSwitch exchanges packets."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import AsyncIterator, Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from agent.datapath.pipeline.cookies import Category
from agent.features.bandwidth import flows
from agent.features.bandwidth.annotations import Limits
from agent.features.multicast.flows import MulticastFlows, igmp_meter
from agent.net.model import Direction
from tests.agent.bandwidth.traffic import FLOOD, flood, flood_sockets, stream
from tests.agent.pipeline.enforcing import Agent, members, port_of, running_agent, three_pods
from tests.agent.pipeline.nodes import rule
from tests.support.ovs import run
from tests.support.podnet import Host, PodNet, udp_socket
from tests.support.waiting import eventually

pytestmark = pytest.mark.lab

SLOW, FAST = 100_000, 20_000_000  # bits per second
GROUP = "225.1.2.3"
ordinary_ports = pytest.mark.parametrize("net", ["none"], indirect=True)


@pytest.fixture(scope="module", params=["none", "segmentationOffload", "afxdp"])
def net(
    request: pytest.FixtureRequest, image_ovs: Path, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[PodNet]:
    with three_pods(tmp_path_factory.mktemp("b"), multicast=True) as net:
        if request.param == "segmentationOffload":
            net.ovs.vsctl("set", "open_vswitch", ".", "other_config:userspace-tso-enable=true")
            net.ovs.kill_vswitchd()
            net.ovs.start_vswitchd()
            for pod in net.hosts.values():
                run("nsenter", f"--net={pod.namespace}", "ethtool", "-K", "eth0", "tx", "on", "tso", "on")
        elif request.param == "afxdp":
            net.ovs.vsctl("set", "open_vswitch", ".", "other_config:pmd-sleep-max=500")
            port = ("interface", "a-veth")
            net.ovs.vsctl("set", *port, "type=afxdp", f"ofport_request={port_of(net.hosts['a'])}")
            assert net.ovs.vsctl("get", *port, "error").strip() == "[]"
        yield net


@pytest.fixture
async def agent(net: PodNet, tmp_path: Path) -> AsyncIterator[Agent]:
    async with running_agent(net, tmp_path) as agent:
        yield agent


async def limit(agent: Agent, pod: Host, limits: Limits) -> None:
    programmer, port = agent.programmer, port_of(pod)
    programmer.remove_owner("bandwidth")
    for meter in flows.meters(port, limits):
        programmer.want_meter("bandwidth", meter)
    build = programmer.builder(Category.POD_CONNECTIVITY)
    programmer.set_flows("bandwidth", list(flows.flows(build, port, limits)))
    assert not (await programmer.commit()).failures
    await programmer.wait_enforced()


def is_limited(source: Host, target: Host, version: int = 4) -> bool:
    transfer = flood(source.namespace, target.namespace, target.ip(version))
    assert transfer.received
    return transfer.is_within(SLOW)


@pytest.mark.parametrize("direction", Limits._fields)
async def test_tcp_flows_within_the_limit(net: PodNet, agent: Agent, direction: str) -> None:
    a, b, _ = net.hosts.values()
    await limit(agent, a, Limits(**{direction: FAST}))
    source, target = (a, b) if direction == "egress" else (b, a)
    transfer = await asyncio.to_thread(stream, source.namespace, target.namespace, target.ip(4), 4_000_000)
    assert transfer.is_within(FAST)


@ordinary_ports
@pytest.mark.parametrize(("direction", "version"), [("egress", 4), ("egress", 6), ("ingress", 6)])
async def test_a_limit_applies_to_one_direction_of_one_pod(
    net: PodNet, agent: Agent, direction: str, version: int
) -> None:
    a, b, c = net.hosts.values()
    await limit(agent, a, Limits(**{direction: SLOW}))
    source, target = (a, b) if direction == "egress" else (b, a)
    assert await asyncio.to_thread(is_limited, source, target, version)
    for others in ((target, source), (b, c)):
        await eventually(lambda others=others: not is_limited(*others, version), in_thread=True)


@ordinary_ports
async def test_denied_packets_do_not_use_up_the_ingress_limit(net: PodNet, agent: Agent) -> None:
    a, b, c = net.hosts.values()
    await agent.set(rule("in", Direction.INGRESS, members(b), [port_of(a)], isolated=[port_of(a)]))
    await limit(agent, a, Limits(ingress=SLOW))
    with udp_socket(c.namespace, c.ip(4)) as sender:
        for _ in range(1000):
            sender.sendto(bytes(1200), (a.ip(4), 9))
            await asyncio.sleep(0)
    await eventually(lambda: net.connect(b, a, 80).close() is None, ignoring=(OSError,), in_thread=True)
    assert not any((await agent.programmer.dropped_by_meters()).values())


@ordinary_ports
async def test_a_limited_member_of_a_multicast_group_does_not_slow_the_others(
    net: PodNet, agent: Agent
) -> None:
    a, b, c = pods = list(net.hosts.values())
    multicast = MulticastFlows(agent.programmer)
    group = multicast.group(int.from_bytes(socket.inet_aton(GROUP)), [port_of(a), port_of(b)], ())
    declared = [*multicast.static(), *group]
    for pod in pods:
        agent.programmer.want_meter("multicast", igmp_meter(pod.interface))
        declared += multicast.pod(pod.interface)
    agent.programmer.set_flows("multicast", declared)
    await limit(agent, a, Limits(ingress=SLOW))
    with ExitStack() as stack:
        sender = stack.enter_context(udp_socket(c.namespace, c.ip(4)))
        receivers = [stack.enter_context(udp_socket(pod.namespace, GROUP, 5000)) for pod in (a, b)]
        for pod, receiver in zip((a, b), receivers, strict=True):
            membership = socket.inet_aton(GROUP) + socket.inet_aton(pod.ip(4))
            receiver.setsockopt(socket.IPPROTO_IP, socket.IP_ADD_MEMBERSHIP, membership)

        def other_receives_most() -> bool:
            limited, other = flood_sockets(sender, (GROUP, 5000), *receivers)
            assert limited.is_within(SLOW)
            return other.received > FLOOD / 2

        await eventually(other_receives_most, in_thread=True)
