"""Give each test file of the migration from upstream Antrea its own cluster."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

pytest.register_assert_rewrite("tests.cluster.migration.upstream_bed")

from tests.cluster.migration.upstream_bed import Bed, running_bed  # noqa: E402


@pytest.fixture(scope="module")
def bed() -> Iterator[Bed]:
    with running_bed() as made:
        yield made
