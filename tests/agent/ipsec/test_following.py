"""The ports in a real OVSDB follow the nodes, whatever else changes there."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from msgspec.structs import replace

from agent import config
from agent.datapath.ovs.bridge import OVSBridge
from agent.datapath.ovs.database import Database
from agent.features.encryption.ipsec.feature import IPsec
from agent.features.encryption.ipsec.ports import NODE_NAME, port_name
from tests.agent.pipeline.nodes import NODE1
from tests.agent.wireguard.test_peers import node
from tests.support.ovs import OpenVSwitch, unique
from tests.support.waiting import eventually

pytestmark = pytest.mark.lab


@pytest.fixture
async def bridge(tmp_path: Path) -> AsyncIterator[OVSBridge]:
    with OpenVSwitch(tmp_path, unique("aips")) as ovs:
        database = Database(ovs.run_dir)
        await database.connect(patience=60)
        made = OVSBridge(database, datapath_type="netdev")
        await made.ensure(timeout=60)
        yield made
        await database.close()


async def test_each_other_node_has_a_port_and_its_flow(bridge: OVSBridge, tmp_path: Path) -> None:
    file = tmp_path / "agent.conf"
    file.write_text("trafficEncryptionMode: ipsec")
    known = {NODE1.name: replace(node(1, ""), name=NODE1.name), "n2": node(2, ""), "n3": node(3, "")}
    listeners: list[Callable[[], None]] = []
    flows: list[set[int]] = [set()]
    agent: Any = SimpleNamespace(
        settings=config.load(str(file)),
        node=NODE1,
        conditions=[],
        host=SimpleNamespace(watch=SimpleNamespace(follow=lambda concern: concern)),
        nodes=SimpleNamespace(known=known, on_change=listeners.append),
        switch=SimpleNamespace(
            bridge=bridge,
            database=bridge.database,
            programmer=SimpleNamespace(commit=lambda: asyncio.sleep(0)),
            pods=SimpleNamespace(install_tunnels=flows.append),
        ),
    )

    def ends() -> dict[str, str] | None:
        """By node; None while the flows are for other ports."""
        ports = [port for port in bridge.ports() if NODE_NAME in port.external_ids]
        found = {port.external_ids[NODE_NAME]: port.options["remote_ip"] for port in ports}
        return found if {port.ofport for port in ports} == flows[-1] else None

    running = asyncio.create_task(IPsec(agent)._loop.run())
    try:
        await eventually(lambda: ends() == {"n2": "192.0.2.2", "n3": "192.0.2.3"})
        del known["n3"]
        known["n2"] = replace(node(9, ""), name="n2")
        for listener in listeners:
            listener()
        await eventually(lambda: ends() == {"n2": "192.0.2.9"})
        removed = (bridge.database.find("Port", port_name("n2")) or {})["_uuid"]
        await bridge.delete_port(port_name("n2"))
        await eventually(lambda: not bridge.database.row("Port", removed) and ends() == {"n2": "192.0.2.9"})
    finally:
        running.cancel()
