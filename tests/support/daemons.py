"""A pytest plugin that keeps tests that start daemons out of the unit tier."""

from __future__ import annotations

from collections.abc import Generator

import pytest

from tests.support.tiers import UNIT, tier_of

_running: list[pytest.Item] = []


def forbid_in_unit_tier(daemon: str) -> None:
    """Fail the running test if it is a unit test. Shared helpers call this before they start a daemon."""
    if _running and tier_of(_running[-1]) == UNIT:
        pytest.fail(f"a unit test must not start {daemon}: add pytest.mark.daemons to {_running[-1].nodeid}")


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item: pytest.Item) -> Generator[None, object, object]:
    _running.append(item)
    try:
        return (yield)
    finally:
        _running.pop()
