"""One lab of two clusters with two nodes each. Every node is a gateway.

To use a running lab instead, set ANTREA_TEST_CLUSTERSET to its name.
"""

from __future__ import annotations

import os
from collections.abc import AsyncIterator, Iterator

import pytest

from lab.clusterset import ClusterSet
from tests.e2e.multicluster.testbed import Bed, open_bed, running_clusterset
from tests.e2e.multicluster.traffic import wait_connected


@pytest.fixture(scope="module")
def clusterset(request: pytest.FixtureRequest) -> Iterator[ClusterSet]:
    if name := os.environ.get("ANTREA_TEST_CLUSTERSET"):
        yield ClusterSet(name)
    else:
        with running_clusterset(failover=bool(request.node.get_closest_marker("failover"))) as started:
            yield started


@pytest.fixture
async def bed(clusterset: ClusterSet) -> AsyncIterator[Bed]:
    async with open_bed(clusterset) as opened:
        await wait_connected(opened)  # the previous test may have changed or stopped gateways
        yield opened
