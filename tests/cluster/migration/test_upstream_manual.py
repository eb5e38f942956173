"""The commands of the manual migrate a cluster from upstream Antrea and back."""

from __future__ import annotations

import pytest

from tests.cluster.migration.upstream_bed import EGRESS_IPS, Bed
from tests.docs.reader import Reader

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(3600)]


def test_commands_of_the_manual(bed: Bed) -> None:
    cluster = bed.cluster
    reader = Reader(cluster.directory / "reader", cluster.plane.admin, [], cluster.plane.machine.run)
    for heading in ("Migrate", "Go back"):
        with bed.guarantees(*EGRESS_IPS, handovers=heading == "Migrate"):
            reader.follow("get-started/migrate.md", only=[heading])
    bed.wait_until_restored()
