"""Routes and rules in a real kernel follow the Nodes, whatever is wrong with one of them or fails once."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path
from unittest.mock import AsyncMock

import msgspec
import pytest

from agent.core.nodes import controller
from agent.core.nodes.controller import NodeController
from agent.datapath.pipeline.pod_connectivity import PodConnectivity
from agent.datapath.pipeline.programmer import FlowProgrammer, ProgrammerError
from agent.host import nft
from agent.host.netlink import Netlink
from agent.net.model import NodeConfig, TrafficMode
from agent.net.wellknown import PROBE_IP, PROBE_NEXT_HOP
from apis.antrea import migration
from runtime import metrics
from tests.agent.pipeline.nodes import DUAL, NODE1, network
from tests.support.ovs import Namespace, unique
from tests.support.patience import stretched
from tests.support.podnet import inside
from tests.support.waiting import eventually

pytestmark = pytest.mark.lab

PROBE_ROUTES = {str(ip) for ip in (*PROBE_IP.values(), *PROBE_NEXT_HOP.values())}
ROUTED = replace(
    DUAL,
    traffic_mode=TrafficMode.NO_ENCAP,
    transport_subnets=(network("192.0.2.0/24"), network("2001:db8::/64")),
)


@pytest.fixture
def host(monkeypatch: pytest.MonkeyPatch) -> Iterator[Namespace]:
    monkeypatch.setattr(controller, "RESYNC", 3600.0)
    with Namespace(unique("peers")) as made, inside(made.path):
        for name in ("antrea-gw0", "eth0"):
            made.run("ip", "link", "add", name, "type", "bridge")
            made.run("ip", "link", "set", name, "up")
        made.run("ip", "addr", "add", "192.0.2.1/24", "dev", "eth0")
        made.run("ip", "addr", "add", "2001:db8::1/64", "dev", "eth0", "nodad")
        yield made


def node(number: int, *cidrs: str, **metadata: dict[str, str]) -> msgspec.Raw:
    addresses = [{"type": "InternalIP", "address": f"{net}{number}"} for net in ("192.0.2.", "2001:db8::")]
    made = {
        "metadata": {"name": f"n{number}", **metadata},
        "spec": {"podCIDRs": cidrs},
        "status": {"addresses": addresses},
    }
    return msgspec.Raw(json.dumps(made).encode())


@asynccontextmanager
async def following(
    config: NodeConfig, objects: list[msgspec.Raw], run_dir: Path
) -> AsyncIterator[NodeController]:
    """Flows are made, and go to no switch."""
    netlink = Netlink()
    programmer = FlowProgrammer(run_dir / "none", config, run_dir)
    nodes = NodeController(config, PodConnectivity(programmer, config), programmer, netlink)
    await nodes.list_started()
    await nodes.list_page(objects)
    await nodes.list_finished()
    running = asyncio.create_task(nodes.run())
    try:
        async with asyncio.timeout(stretched(30)):
            await nodes.synced.wait()
        yield nodes
    finally:
        running.cancel()
        await asyncio.gather(running, return_exceptions=True)
        netlink.close()


def routes(host: Namespace) -> set[str]:
    listed = (host.run("ip", "-j", family, "route", "show", "proto", "97") for family in ("-4", "-6"))
    return {route["dst"] for text in listed for route in json.loads(text or "[]")} - PROBE_ROUTES


def masquerades(host: Namespace) -> bool:
    return "masquerade" in host.run("nft", "list", "ruleset")


async def test_a_node_that_has_left_its_address_to_this_one_keeps_no_other_from_its_route(
    host: Namespace, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """The kernel takes no IPv6 route through an address of its own."""
    cidrs = {number: f"fd00:77:{number + 1}::/64" for number in range(1, 40)}
    async with following(ROUTED, [node(*one) for one in cidrs.items()], tmp_path):
        assert routes(host) == set(cidrs.values()) - {cidrs[1]}
        assert masquerades(host)
        assert cidrs[1] in caplog.text


async def test_a_peer_with_a_family_that_this_node_lacks_is_reached_by_the_other(
    host: Namespace, tmp_path: Path
) -> None:
    host.run("sysctl", "-qw", "net.ipv6.conf.all.disable_ipv6=1")
    errors = "antrea_reconcile_errors_total", {"name": "nodes"}
    before = metrics.REGISTRY.get_sample_value(*errors) or 0
    async with following(NODE1, [node(2, "10.77.2.0/24", "fd00:77:2::/64")], tmp_path):
        assert routes(host) == {"10.77.2.0/24"}
        assert metrics.REGISTRY.get_sample_value(*errors) == before


async def test_a_pod_cidr_without_room_for_a_gateway_is_named_and_skipped(
    host: Namespace, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    async with following(NODE1, [node(2, "10.77.2.0/32"), node(3, "10.77.3.0/24")], tmp_path):
        assert routes(host) == {"10.77.3.0/24"}
        assert "Node n2 gets no route, because its podCIDR 10.77.2.0/32 has no room" in caplog.text


async def test_a_route_that_somebody_else_has_made_alike_stays_his(host: Namespace, tmp_path: Path) -> None:
    host.run("ip", "route", "add", "10.77.2.0/24", "via", "192.0.2.2", "proto", "bird")
    host.run("ip", "route", "add", "10.77.3.0/24", "via", "192.0.2.99", "proto", "bird")
    host.run("ip", "route", "add", "10.77.4.0/24", "via", "192.0.2.4", "proto", "97")
    async with following(ROUTED, [node(2, "10.77.2.0/24"), node(3, "10.77.3.0/24")], tmp_path):
        assert routes(host) == {"10.77.3.0/24"}
        assert "10.77.2.0/24" in host.run("ip", "route", "show", "proto", "bird")


async def test_stale_tunnel_routes_of_upstreams_agent_are_removed(host: Namespace, tmp_path: Path) -> None:
    peers = [node(2, "10.77.2.0/24")]
    async with following(NODE1, peers, tmp_path):
        pass
    for route in (
        "10.77.9.0/24 via 10.77.9.1 onlink",
        "fd00:77:9::1",
        "fd00:77:9::/64 via fd00:77:9::1",
        "198.51.100.0/24 via 10.77.1.7 onlink",  # an administrator's route through a Pod
    ):
        host.run("ip", "route", "add", *route.split(), "dev", "antrea-gw0")
    async with following(NODE1, peers, tmp_path):
        remaining = host.run("ip", "route") + host.run("ip", "-6", "route")
    assert "10.77.9." not in remaining
    assert "fd00:77:9:" not in remaining
    assert "10.77.2.0/24" in remaining
    assert "198.51.100.0/24" in remaining


async def test_direct_routes_of_upstreams_agent_are_adopted(host: Namespace, tmp_path: Path) -> None:
    """Otherwise the route would stay when its Node is deleted."""
    host.run("ip", "route", "add", "10.77.2.0/24", "via", "192.0.2.2", "proto", "boot")
    async with following(ROUTED, [node(2, "10.77.2.0/24")], tmp_path):
        assert routes(host) == {"10.77.2.0/24"}
        assert host.run("ip", "route", "show", "proto", "boot") == ""


async def test_during_a_migration_only_moved_peers_leave_the_previous_plugins_routes(
    host: Namespace, tmp_path: Path
) -> None:
    shared = {migration.SHARED_ROUTES: ""}
    stages = {1: migration.Stage.MOVED, 2: migration.Stage.CHECKING, 3: migration.Stage.STARTING}
    peers = [
        node(n, f"10.77.{n}.0/24", f"fd00:77:{n}::/64", annotations=shared, labels={migration.LABEL: stage})
        for n, stage in stages.items()
    ]
    for n in (2, 3):
        host.run("ip", "route", "add", f"10.77.{n}.0/24", "dev", "eth0")
    async with following(replace(DUAL, name="n1"), peers, tmp_path):
        assert routes(host) == {
            *("10.77.2.0/25", "10.77.2.128/25"),
            *("fd00:77:2::/65", "fd00:77:2:0:8000::/65", "fd00:77:2::1"),
        }
        assert "antrea-gw0" in host.run("ip", "route", "get", "10.77.2.200")
        assert "eth0" in host.run("ip", "route", "get", "10.77.3.200")
        assert "10.77.2.0/24 dev eth0" in host.run("ip", "route")


async def test_rules_that_could_not_be_set_are_tried_again(
    host: Namespace, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """More often than the host's own news at a start would have it."""
    change, failures = nft.Table.change, [TimeoutError("nft has not finished")] * 4

    async def failing(table: nft.Table, commands: str) -> None:
        if failures:
            raise failures.pop()
        await change(table, commands)

    monkeypatch.setattr(nft.Table, "change", failing)
    async with following(NODE1, [], tmp_path):
        await eventually(lambda: masquerades(host), timeout=15)


async def test_flows_that_could_not_be_sent_are_tried_again(
    host: Namespace, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The programmer keeps them for the next commit, and on a quiet node nobody else asks for one."""
    commit = AsyncMock(side_effect=[ProgrammerError("the switch refused a bundle as a whole"), None])
    monkeypatch.setattr(FlowProgrammer, "commit", commit)
    async with following(NODE1, [node(2, "10.77.2.0/24")], tmp_path) as nodes:
        await eventually(lambda: commit.await_count == 2, timeout=15)
        await nodes.reconcile()
        assert commit.await_count == 2
