"""The Node of a Service's external IP, when Nodes are excluded from load balancers."""

from __future__ import annotations

from unittest.mock import AsyncMock, Mock

import pytest

from agent.core.nodes.objects import EXCLUDE_LABEL, EXCLUSION_ANNOTATION
from agent.core.services.endpoints import EndpointSlices
from agent.features.egress.pools import Pools
from agent.features.egress.ring import Ring
from agent.features.egress.services import Service, ServiceController
from tests.agent.egress.world import NAMES, World
from tests.agent.services.test_endpoints import listed, raw

IP = "1.1.1.1"
FIRST, SECOND, THIRD = Ring.of(NAMES).walk(IP)


@pytest.mark.parametrize(
    ("labeled", "old_agents", "local_endpoints", "owner", "events"),
    [
        ([], [], [], FIRST, []),
        ([FIRST], [], [], SECOND, []),
        ([FIRST], [], [FIRST, THIRD], THIRD, []),
        ([FIRST], [], [FIRST], None, ["NoEligibleNode"]),
        (NAMES, [], [], FIRST, ["ExclusionIgnored"]),
        # An old agent expects FIRST to answer.
        ([FIRST], [FIRST], [], FIRST, []),
        ([FIRST], [SECOND], [], FIRST, []),
        ([FIRST], [THIRD], [], SECOND, []),
    ],
)
async def test_an_excluded_node_passes_the_address_on(
    labeled: list[str],
    old_agents: list[str],
    local_endpoints: list[str],
    owner: str | None,
    events: list[str],
) -> None:
    world, reporter, slices = World(), Mock(), EndpointSlices(None, everything=True)
    await world.begin()
    await world.pool()
    for number, name in enumerate(NAMES, 1):
        annotations = {} if name in old_agents else {EXCLUSION_ANNOTATION: "true"}
        await world.node(
            name, number, {EXCLUDE_LABEL: ""} if name in labeled else {}, annotations=annotations
        )
    await listed(slices, raw("s-1", "s", *local_endpoints))
    world.load_balancers.put("n/s", Service("n", "s", "pool", IP, bool(local_endpoints)))
    pools = Pools(FIRST, world.pools, world.nodes, world.gossip)
    controller = ServiceController(FIRST, world.load_balancers, slices, pools, AsyncMock(), reporter)

    await controller.reconcile()

    assert controller.owners.get("n/s") == owner
    assert [reason for reason, _ in reporter.report.call_args.args[0]] == events
