"""The levels of a table or range, and their hysteresis."""

from __future__ import annotations

from runtime.health import Severity
from runtime.occupancy import Occupancy

WARNING, FAILURE = Severity.WARNING, Severity.FAILURE


def test_range_is_full_only_without_a_free_address() -> None:
    level = Occupancy()
    expected = [
        (89, None),
        (90, WARNING),
        (100, FAILURE),
        (99, WARNING),
        (86, WARNING),
        (84, None),
        (89, None),
    ]
    assert [(used, level.update(used, 100)) for used, _ in expected] == expected


def test_table_stays_full_while_a_few_entries_expire() -> None:
    level = Occupancy(tolerance=0.01)
    expected = [(98, WARNING), (99, FAILURE), (95, FAILURE), (93, WARNING), (95, WARNING), (0, None)]
    assert [(used, level.update(used, 100)) for used, _ in expected] == expected


def test_table_without_a_limit_is_never_full() -> None:
    assert Occupancy().update(10**9, 0) is None
