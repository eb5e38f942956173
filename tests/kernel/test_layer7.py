"""Layer 7 rules on the kernel datapath, where pods keep their offloads and conntrack translates otherwise.

One node, and of its agent only flows and Suricata: a whole lab with it is too much for a busy guest."""

from __future__ import annotations

import asyncio
import os
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from dataclasses import replace
from ipaddress import ip_address
from pathlib import Path
from types import SimpleNamespace

import pytest

from agent.interfaces import InterfaceChange
from agent.layer7 import links
from agent.layer7.engine import Engine
from agent.layer7.inspection import Inspection, VlanIds
from agent.layer7.settings import EventLog
from agent.model import Direction, L7Protocol, OFPort
from agent.nodes.netlink import Netlink
from agent.ovs.bridge import OVSBridge
from agent.ovs.database import Database
from agent.pipeline.client import GroupNumbers, ServiceFlows
from agent.proxy.model import BalancedPort, Endpoint, Entrance, Frontend, PortKey
from lab.api.pki import ClusterKeys
from tests.agent.pipeline.enforcing import Agent, members, running_agent
from tests.agent.pipeline.nodes import rule
from tests.e2e.layer7lab import HTTP, HTTPS, answered, connect, greeted, serving
from tests.support.ovs import OpenVSwitch, run, unique
from tests.support.podnet import PodNet, inside

pytestmark = [pytest.mark.kernel, pytest.mark.timeout(600)]

SERVICE = {4: "10.96.0.10", 6: "fd00:96::10"}
LEAVING = (L7Protocol("http", method="POST"), L7Protocol("tls", "*shop.test"))
ARRIVING = (L7Protocol("http", "any.test", path="/public/*"), L7Protocol("tls", "shop.test*"))


@pytest.fixture
def net(tmp_path_factory: pytest.TempPathFactory) -> Iterator[PodNet]:
    with (
        OpenVSwitch(tmp_path_factory.mktemp("o"), unique("l7")) as ovs,
        PodNet(ovs, "l7", versions=(4, 6), datapath="system", proxy=True) as made,
    ):
        for number, name in enumerate("ab", start=3):
            there = ("nsenter", f"--net={made.add_pod(name, number).namespace}")
            run(*there, "ethtool", "-K", "eth0", "tx", "on")
            for gateway in made.node.gateway_ips:
                run(*there, "ip", "route", "add", "default", "via", str(gateway))
        with inside(ovs.namespace.path):
            yield made


@asynccontextmanager
async def inspecting(net: PodNet, agent: Agent, directory: Path) -> AsyncIterator[None]:
    """With a rule for what leaves the pod a, and one for what reaches b."""
    database, host, changed = Database(net.ovs.run_dir), Netlink(), asyncio.Event()
    await database.connect()
    engine = Engine(
        directory / "suricata",
        EventLog(directory / "events"),
        lambda: links.ensure(OVSBridge(database), host, 1500),
        changed.set,
    )
    inspection = Inspection(agent.programmer, agent.ids, VlanIds(None), engine)
    agent.policies.on_layer7 = inspection.follow_rule
    a, b = net.hosts.values()
    for pod in (a, b):
        inspection.follow_pod(InterfaceChange(None, pod.interface))
    out, into = (rule(each.value, each, members(a), precedence=(250, 5, 0)) for each in reversed(Direction))
    await agent.set(
        replace(out, destinations=frozenset(b.ips), layer7=LEAVING),
        replace(into, destinations=frozenset({OFPort(b.interface.ofport)}), layer7=ARRIVING),
    )
    running = asyncio.create_task(engine.run())
    try:
        await changed.wait()
        assert inspection.trouble(out.id) == ""
        yield
    finally:
        running.cancel()
        await asyncio.gather(running, return_exceptions=True)
        await database.close()
        host.close()


async def test_each_keyword_at_both_ends_directly_and_by_a_service(net: PodNet, tmp_path: Path) -> None:
    keys, seen = ClusterKeys.ensure(tmp_path), []
    client, server = (SimpleNamespace(netns=pod.namespace) for pod in net.hosts.values())
    ips = net.hosts["b"].ips

    def ask() -> None:
        for way in [*((str(ip), HTTP) for ip in ips), *((ip, 80) for ip in SERVICE.values())]:
            for forbidden in ("GET /public/secret", "POST /secret"):
                with connect(client, *way) as sock:
                    assert answered(sock, "POST /public/a", body=os.urandom(10_000)), way
                    assert not answered(sock, forbidden), way
        with connect(client, str(ips[0])) as sock:
            assert not answered(sock, "POST /public/secret", "bank.test")
        for name in ("shop.test", "www.shop.test", "shop.test.bank.test"):
            with connect(client, str(ips[0]), HTTPS) as sock:
                assert greeted(sock, keys, name) is (name == "shop.test")

    async with running_agent(net, tmp_path) as agent:
        services = ServiceFlows(agent.programmer, net.node, GroupNumbers(None))
        services.install_static()
        for ip in ips:
            frontend = Frontend(Entrance.CLUSTER_IP, ip_address(SERVICE[ip.version]), 80)
            port = BalancedPort("TCP", (frontend,), (Endpoint(ip, HTTP, local=True),))
            services.apply({PortKey("default", "b", "", ip.version): port})
        with serving(server, keys, seen):
            async with inspecting(net, agent, tmp_path):
                await asyncio.to_thread(ask)
    assert [line for line in seen if "secret" in line] == []
