"""The guard in a real kernel follows the Nodes' addresses and the clock."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from agent import config
from agent.core.nodes.controller import NodeController
from agent.features.encryption import feature, guard
from agent.features.encryption.feature import Encryption
from agent.host.netlink import Netlink
from client.watch import WatchFrame
from runtime import health
from tests.agent.nodes.test_controller import controller, event
from tests.agent.pipeline.nodes import NODE1
from tests.support.ovs import Namespace, unique
from tests.support.podnet import inside
from tests.support.waiting import eventually

pytestmark = pytest.mark.lab

FIRST, SECOND = "10.88.2.0/24", "10.99.3.0/24"  # outside of the cluster's range: the rules name them


class Keyless(Encryption):
    mode = "WireGuard"

    async def dropped_without_key(self) -> int:
        return 0


@pytest.fixture
def host() -> Iterator[Namespace]:
    with Namespace(unique("guard")) as made, inside(made.path):
        yield made


@asynccontextmanager
async def guarding(host: Namespace, directory: Path) -> AsyncIterator[NodeController]:
    """With one other node, whose pods are guarded by then."""
    file = directory / "agent.conf"
    file.write_text("trafficEncryptionMode: wireGuard\npodCIDRs: 10.77.0.0/16")
    read, nodes, netlink = config.load(str(file)), controller(), Netlink()
    settings = SimpleNamespace(
        config=read.config, encryption=read.encryption, pod_cidrs=read.pod_cidrs, run_dir=directory
    )
    agent: Any = SimpleNamespace(settings=settings, node=NODE1, conditions=[], host=netlink, nodes=nodes)
    await nodes.list_finished()
    await nodes.events([event("other", FIRST)])
    encryption = Keyless(agent)
    running = asyncio.create_task(encryption._guard_loop.run())
    try:
        await netlink.watch.start()
        await eventually(lambda: FIRST in rules(host), timeout=15)
        with health.reporting(encryption.findings):
            yield nodes
    finally:
        running.cancel()
        await asyncio.gather(running, return_exceptions=True)
        netlink.close()


def rules(host: Namespace) -> str:
    return host.run("nft", "list", "ruleset")


async def test_a_new_node_is_guarded_at_once_and_flushed_rules_come_back(
    host: Namespace, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(feature, "COUNTING", 3600.0)
    async with guarding(host, tmp_path) as nodes:
        await nodes.events([event("new", SECOND)])
        await eventually(lambda: SECOND in rules(host), timeout=15)
        assert "unencrypted Pod traffic could pass" not in str(health.findings())
        host.run("nft", "flush", "ruleset")
        await eventually(lambda: SECOND in rules(host), timeout=15)
        assert "unencrypted Pod traffic could pass" in str(health.findings())


async def test_the_pods_of_a_node_that_has_left_are_forgotten_without_another_event(
    host: Namespace, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(feature, "COUNTING", 0.05)
    monkeypatch.setattr(guard, "REMEMBERED", 0.3)
    async with guarding(host, tmp_path) as nodes:
        await nodes.events([WatchFrame("DELETED", event("other", FIRST).object)])
        await eventually(lambda: FIRST not in rules(host), timeout=15)
