"""The cluster tier: tests with the marker ``cluster`` share one cluster, which nobody else uses."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.cluster.cluster import Cluster, running
from tests.support import periods


@pytest.fixture(scope="session")
def cluster() -> Iterator[Cluster]:
    with running(settings=periods.ASSIGNMENTS) as started:
        yield started
