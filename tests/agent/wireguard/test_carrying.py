"""Egress IPs that pods are sent to reach the peers' settings, also when the kernel refuses at first."""

from __future__ import annotations

import ipaddress
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from agent import config
from agent.wireguard.feature import WireGuard
from tests.agent.pipeline.nodes import NODE1


class Host:
    """Its netlink refuses once."""

    def __init__(self) -> None:
        self.watch = SimpleNamespace(follow=lambda concern: concern)
        self.asked = 0

    async def run(self, errand: Any) -> None:
        self.asked += 1
        if self.asked == 1:
            raise OSError("busy")


async def test_what_has_failed_is_tried_again(tmp_path: Path) -> None:
    file = tmp_path / "agent.conf"
    file.write_text("trafficEncryptionMode: wireGuard")
    host, nodes = Host(), SimpleNamespace(known={}, on_change=lambda listener: None)
    agent: Any = SimpleNamespace(
        settings=config.load(str(file)), node=NODE1, host=host, nodes=nodes, conditions=[]
    )
    feature, owners = WireGuard(agent), {ipaddress.ip_address("192.0.2.100"): "node2"}
    with pytest.raises(OSError, match="busy"):
        await feature.carry(owners)
    await feature.carry(owners)
    await feature.carry(owners)
    assert host.asked == 2
