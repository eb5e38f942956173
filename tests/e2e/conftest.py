"""Provide the shared labs of tests/support/sharedlabs.py. A file with its own lab overrides ``lab``."""

from __future__ import annotations

from collections.abc import Generator

import pytest

from lab.handle import Lab
from tests.support.sharedlabs import CONFIGURATIONS, SharedLab

_shared = SharedLab()


def _configuration(node: pytest.Item | pytest.Module | None) -> str | None:
    groups = [mark.args[0] for mark in node.iter_markers("xdist_group") if mark.args] if node else []
    return next((name for name in groups if name in CONFIGURATIONS), None)


@pytest.fixture(scope="module")
def lab(request: pytest.FixtureRequest) -> Lab:
    name = getattr(request, "param", None) or _configuration(request.node)
    assert name, f"{request.node.name} names no lab: add an xdist_group marker from {list(CONFIGURATIONS)}"
    return _shared.acquire(name)


def pytest_runtest_logreport(report: pytest.TestReport) -> None:
    if report.failed:
        _shared.reusable = False


@pytest.hookimpl(wrapper=True)
def pytest_runtest_teardown(nextitem: pytest.Item | None) -> Generator[None, None, None]:
    """Stop the lab unless the next test shares it, because an idle lab uses CPU time."""
    try:
        return (yield)
    finally:
        if _configuration(nextitem) != _shared.configuration:
            _shared.stop()


def pytest_unconfigure() -> None:
    _shared.stop()  # after an interrupted run
