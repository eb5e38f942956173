"""A starting agent waits for what others write into its Node. Once it knows that, it needs no API."""

from __future__ import annotations

from ipaddress import ip_address
from pathlib import Path
from typing import Any

import pytest
from aiohttp import web

from agent.core.nodes.knownnode import cache_node, own_node
from agent.core.nodes.objects import NodeFacts, decode_node
from client.endpoint import Endpoint
from client.rest import RestClient
from tests.support.smalldisk import small_disk


async def test_the_node_is_waited_for_until_it_says_enough(tmp_path: Path) -> None:
    node: dict[str, Any] = {"metadata": {"name": "n1"}, "spec": {}, "status": {}}
    told: list[str] = []

    async def get(request: web.Request) -> web.Response:
        return web.json_response(node) if len(told) != 1 else web.json_response({}, status=503)

    async def say(reason: str) -> None:
        """Whoever is missing comes after a complaint."""
        told.append(reason)
        if len(told) == 2:
            node["status"]["addresses"] = [{"type": "InternalIP", "address": "192.0.2.1"}]
        if len(told) == 3:
            node["spec"]["podCIDRs"] = ["10.77.1.0/24"]

    app = web.Application()
    app.router.add_get("/api/v1/nodes/n1", get)
    runner = web.AppRunner(app)
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", 0).start()
    async with RestClient(Endpoint(f"http://127.0.0.1:{runner.addresses[0][1]}")) as client:
        facts = await own_node(client, "n1", tmp_path, say)
        assert (str(facts.node_ips[0]), str(facts.pod_cidrs[0])) == ("192.0.2.1", "10.77.1.0/24")
        assert [reason.partition(", ")[0] for reason in told] == [
            "Node n1 has no address in status.addresses",
            "Node n1 cannot be read",
            "Node n1 has no podCIDR in spec.podCIDRs",
        ]
        node.clear()
        assert await own_node(client, "n1", tmp_path, say) == facts
        assert len(told) == 3
    await runner.cleanup()


@pytest.mark.lab
async def test_a_new_address_is_cached_on_a_full_disk(tmp_path: Path) -> None:
    old, new = (NodeFacts("n1", (ip_address(ip),), (), ()) for ip in ("192.0.2.1", "192.0.2.2"))
    with small_disk(tmp_path / "run") as disk:
        await cache_node(disk.path, old)
        disk.fill()
        await cache_node(disk.path, new)
        assert decode_node((disk.path / "node.json").read_bytes()).node_ips == new.node_ips
