"""Turning encryption off and on leaves a node in the state of a node that started fresh."""

from __future__ import annotations

import pytest

from tests.convergence.cluster import running_cluster
from tests.convergence.scenario import ENCRYPTED, Scenario

pytestmark = [pytest.mark.kernel, pytest.mark.timeout(1200)]


@pytest.mark.parametrize("scenario", ENCRYPTED, ids=str)
async def test_changed_node_equals_fresh_node(scenario: Scenario) -> None:
    async with running_cluster(scenario) as cluster:
        await cluster.run(scenario)
