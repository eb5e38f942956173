"""What-if reports exactly the difference that a brute-force oracle finds."""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path

import pytest

from tests.computation.differences import reports
from tests.computation.differences.changes import ChangeGenerator
from tests.computation.differences.checking import Check

FIRST_SEED = int(os.environ.get("ANTREA_SEED", "0"))


def checked_report(directory: Path, seed: int) -> list[reports.Manifest]:
    before, after = ChangeGenerator(seed).states()
    changes = reports.compare(directory, before, after)
    problem = next(Check(before, after, changes, seed).discrepancies(), None)
    assert not problem, f"seed {seed}, with the manifests in {directory}: {problem}"
    return changes


@pytest.mark.parametrize(
    "first", [0, *(pytest.param(each, marks=pytest.mark.soak) for each in range(100, 2000, 100))]
)
def test_report_of_random_change_equals_brute_force_difference(tmp_path: Path, first: int) -> None:
    found = []
    for seed in range(first, first + 100):
        with suppress(reports.Inconclusive):
            found.append(checked_report(tmp_path, FIRST_SEED + seed))
    assert len(found) >= 90
    assert [] in found
    assert {each["change"] for changes in found for each in changes} == {
        "Opens",
        "Closes",
        "MayOpen",
        "MayClose",
    }
