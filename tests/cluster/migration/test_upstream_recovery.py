"""A migration from upstream Antrea resumes or rolls back after it loses components or is killed."""

from __future__ import annotations

import itertools

import pytest

from apis.antrea.migration import LABEL, Stage
from tests.cluster.migration.antctl import (
    IMAGE,
    UNCHECKED,
    kill_and_roll_back,
    kill_in_both_directions,
    migrate,
    migrate_with_kills,
    roll_back_with_kills,
    stages,
)
from tests.cluster.migration.upstream_bed import EGRESS_IPS, Bed

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(3600)]


def test_it_recovers_from_deleted_and_stopped_parts(bed: Bed) -> None:
    cluster, moved = bed.cluster, "node-1"
    migrate(cluster, IMAGE, UNCHECKED, f"--nodes={moved}")
    cluster.kubectl("-n", "kube-system", "scale", "deployment/antrea-controller", "--replicas=0")
    assert "Error: antrea-controller" in migrate(cluster, "--wait=5s", fails=True)
    assert stages(cluster) == {moved: "moved"}
    cluster.kubectl("-n", "kube-system", "delete", "daemonset/antrea-agent", "--cascade=foreground")
    cluster.kubectl("-n", "kube-system", "scale", "deployment/antrea-controller", "--replicas=1")
    assert "The DaemonSet antrea-agent is missing" in migrate(cluster, "--rollback", fails=True)
    migrate(cluster, f"--nodes={moved}")
    cluster.antctl("status", "--wait=2m")
    cluster.kubectl("label", "node", moved, f"{LABEL}-")
    assert f"antctl migrate --nodes {moved}" in migrate(cluster, "--rollback", fails=True)
    migrate(cluster, f"--nodes={moved}")
    with bed.guarantees(*EGRESS_IPS):
        migrate(cluster, "--rollback", UNCHECKED)
    bed.wait_until_restored()


def test_killed_migration_resumes_and_rolls_back(bed: Bed) -> None:
    with bed.guarantees(*EGRESS_IPS):
        kill_in_both_directions(bed.cluster, IMAGE, UNCHECKED, first=Stage.PREVIOUS)
    bed.wait_until_restored()


@pytest.mark.soak("test_killed_migration_resumes_and_rolls_back")
def test_killed_at_each_step_it_resumes_in_both_directions(bed: Bed) -> None:
    with bed.guarantees(*EGRESS_IPS):
        migrate_with_kills(bed.cluster, IMAGE, UNCHECKED)
    with bed.guarantees(*EGRESS_IPS, handovers=False):
        roll_back_with_kills(bed.cluster)
    bed.wait_until_restored()


@pytest.mark.soak("test_killed_migration_resumes_and_rolls_back")
@pytest.mark.timeout(14400)
def test_killed_at_each_step_it_rolls_back(bed: Bed) -> None:
    for count in itertools.count(1):
        with bed.guarantees(*EGRESS_IPS):
            is_killed = kill_and_roll_back(bed.cluster, count, IMAGE, UNCHECKED)
        bed.wait_until_restored()
        if not is_killed:
            break
