"""What antctl gets, against recordings of upstream's agent."""

from __future__ import annotations

from pathlib import Path

import msgspec

from agent.core.services.endpoints import EndpointSlices
from agent.features.egress import views
from agent.features.egress.pools import Pools
from agent.features.egress.services import ServiceController
from client.endpoint import Endpoint
from client.rest import RestClient
from tests.agent.egress.world import Addresses, World

RECORDED = Path(__file__).parents[2] / "data" / "agent-api"


async def test_bodies_are_those_of_upstream() -> None:
    world = World()
    await world.nodes.list_started()
    await world.nodes.list_finished()
    await world.node("up2", 2)
    await world.node("up1", 1)
    world.gossip.alive = frozenset({"up1", "up2"})
    services = ServiceController(
        "up1",
        world.load_balancers,
        EndpointSlices(RestClient(Endpoint("http://127.0.0.1")), everything=False),
        Pools("up1", world.pools, world.nodes, world.gossip),
        Addresses(world.hosts["node1"]),  # type: ignore[arg-type]
    )
    answers = {
        "memberlist": views.memberlist(world.nodes, world.gossip),
        "serviceexternalip": views.service_external_ips(services),
    }
    for name, answer in answers.items():
        assert msgspec.json.encode(await answer({})) == (RECORDED / f"{name}.body").read_bytes().strip()
