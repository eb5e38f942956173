"""Egress IPs that pods are sent to reach the peers' settings, also when the kernel refuses at first."""

from __future__ import annotations

import ipaddress
from collections.abc import Collection, Mapping
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from agent import config
from agent.core.nodes.objects import NodeFacts
from agent.features.encryption.wireguard.device import Peer
from agent.features.encryption.wireguard.feature import WireGuard
from tests.agent.pipeline.nodes import NODE1
from tests.agent.wireguard.test_peers import B, C, inside, node


class Host:
    """Its netlink refuses once."""

    def __init__(self) -> None:
        self.watch = SimpleNamespace(follow=lambda concern: concern)
        self.asked = 0

    async def run(self, errand: Any) -> None:
        self.asked += 1
        if self.asked == 1:
            raise OSError("busy")


def made(directory: Path, host: Host, *known: NodeFacts) -> WireGuard:
    file = directory / "agent.conf"
    file.write_text("trafficEncryptionMode: wireGuard")
    nodes = SimpleNamespace(known={each.name: each for each in known}, on_change=lambda listener: None)
    agent: Any = SimpleNamespace(
        settings=config.load(str(file)), node=NODE1, host=host, nodes=nodes, conditions=[]
    )
    return WireGuard(agent)


async def test_what_has_failed_is_tried_again(tmp_path: Path) -> None:
    host = Host()
    feature, owners = made(tmp_path, host), {ipaddress.ip_address("192.0.2.100"): "node2"}
    with pytest.raises(OSError, match="busy"):
        await feature.carry(owners)
    await feature.carry(owners)
    await feature.carry(owners)
    assert host.asked == 2


async def test_a_move_that_failed_halfway_can_be_taken_back(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    kernel: dict[str, Peer] = {}
    refused: set[str] = set()

    class Willing(Host):
        async def run(self, errand: Any) -> None:
            errand(None)

    def set_peers(wanted: Mapping[str, Peer], changed: Collection[str], port: int) -> None:
        for key in changed:
            if key in refused:
                raise OSError("busy")
            kernel[key] = wanted[key]

    monkeypatch.setattr("agent.features.encryption.wireguard.feature.set_peers", set_peers)
    feature, address = made(tmp_path, Willing(), node(2, B), node(3, C)), ipaddress.ip_address("192.0.2.100")
    await feature.carry({address: "n2"})
    refused.add(C)
    with pytest.raises(OSError, match="busy"):
        await feature.carry({address: "n3"})
    refused.clear()
    await feature.carry({address: "n2"})
    assert kernel[B].inside == inside("192.0.2.2/32", "192.0.2.100/32")
