"""A pytest plugin that divides the tiers of ``make test-rest`` into parts, and selects one with ``--part``.

The tests that a file has in one tier stay together, because they share fixtures and may depend on their
order. Tests with the marker ``core`` run with every part.

``python -m tests.support.parts PART TIER...`` prints the tiers in the order in which they should start.
"""

from __future__ import annotations

import json
import sys
import zlib
from collections import Counter
from pathlib import Path

import pytest

from tests.support.tiers import UNIT, tier_of

PARTS = (1, 2, 3, 4)
DURATIONS = Path(".ci/durations.json")
UNDIVIDED_TIERS = (UNIT, "packets", "vm")
CORE = "core"

Durations = dict[str, int]  # seconds by batch


def read_durations(root: Path) -> Durations:
    try:
        durations = json.loads((root / DURATIONS).read_bytes())
        return {batch: int(seconds) for batch, seconds in durations.items()}
    except (OSError, ValueError, TypeError, AttributeError) as error:
        raise pytest.UsageError(f"cannot read {DURATIONS}: {error}. Restore it from git.") from error


def batch_of(item: pytest.Item) -> str:
    """Return the name of the tests that stay together with this one: "TIER FILE" or "TIER core"."""
    return f"{tier_of(item)} {CORE if item.get_closest_marker(CORE) else item.nodeid.partition('::')[0]}"


def runs_in_every_part(batch: str) -> bool:
    tier, _, file = batch.partition(" ")
    return tier in UNDIVIDED_TIERS or file == CORE


def seconds_by_tier(durations: Durations) -> Counter[str]:
    tiers = Counter[str]()
    for batch, seconds in durations.items():
        tiers[batch.partition(" ")[0]] += seconds
    return tiers


def estimate(durations: Durations) -> float:
    """Return the seconds that these batches take on two cores, where two tiers run at a time."""
    tiers = seconds_by_tier(durations)
    alone = tiers.pop("failover", 0)
    return alone + max([sum(tiers.values()) / 2, *tiers.values()])


def divide(durations: Durations) -> dict[int, Durations]:
    """Return each part's batches. The longest batch goes first, to the part that then ends soonest."""
    core = {batch: seconds for batch, seconds in durations.items() if runs_in_every_part(batch)}
    parts = {number: dict(core) for number in PARTS}
    for batch in sorted(durations.keys() - core.keys(), key=lambda batch: (-durations[batch], batch)):
        added = {batch: durations[batch]}
        min(parts.values(), key=lambda part: estimate(part | added)).update(added)
    return parts


def _name_batches_in_report(items: list[pytest.Item]) -> None:
    """Add the JUnit properties that durations.py reads."""
    batches = {item: batch_of(item) for item in items if not item.get_closest_marker("soak")}
    sizes = Counter(batches.values())
    for item, batch in batches.items():
        item.user_properties += [("batch", batch), ("batch_size", sizes[batch])]


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--part", type=int, choices=PARTS, help="run only the core and this part of the tests")


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    _name_batches_in_report(items)
    if not (number := config.getoption("part")):
        return
    durations = read_durations(config.rootpath)
    part = divide(durations)[number]

    def is_selected(item: pytest.Item) -> bool:
        batch = batch_of(item)
        if batch in durations:
            return batch in part
        # A new file's name decides its part, so that no other file moves.
        return runs_in_every_part(batch) or PARTS[zlib.crc32(batch.encode()) % len(PARTS)] == number

    config.hook.pytest_deselected(items=[item for item in items if not is_selected(item)])
    items[:] = filter(is_selected, items)


def pytest_sessionfinish(session: pytest.Session) -> None:
    """Let a tier pass if all its tests are in other parts."""
    if session.config.getoption("part") and session.exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED:
        session.exitstatus = pytest.ExitCode.OK


def start_order(part: Durations, tiers: list[str]) -> list[str]:
    """Put the longest tier first, so that no core is idle at the end, and the tier that runs alone last."""
    seconds = seconds_by_tier(part)
    return sorted(tiers, key=lambda tier: (tier == "failover", -seconds[tier]))


if __name__ == "__main__":
    parts = {str(number): part for number, part in divide(read_durations(Path())).items()}
    print(*start_order(parts.get(sys.argv[1], {}), sys.argv[2:]))  # pytest rejects an unknown part
