"""Keep tests that start daemons out of the unit tier."""

from __future__ import annotations

running_unit_test: str | None = None  # set by the tiers plugin


def forbid_in_unit_tier(daemon: str) -> None:
    """Fail the running test if it is a unit test. Shared helpers call this before they start a daemon."""
    if running_unit_test:
        import pytest  # benchmarks use those helpers too, and pytest would count towards their memory

        pytest.fail(f"a unit test must not start {daemon}: add pytest.mark.daemons to {running_unit_test}")
