"""A pytest plugin that puts each test into exactly one tier, and selects tiers with ``--tier``.

If the environment variable CI is set, a skipped test fails, unless tests/allowed-skips.txt lists the reason
or OPTIONAL_TIERS lists the tier.
"""

from __future__ import annotations

import functools
import os
from collections.abc import Generator
from pathlib import Path

import pytest

from tests.support import daemons

# A test belongs to the first tier of which it has a marker.
MARKERS = {
    "vm": ("vm",),
    "kernel": ("kernel",),
    "cluster": ("cluster",),
    "failover": ("failover",),
    "runners": ("runners", "index"),
    "kubernetes": ("kubernetes", "image"),
    "packets": ("packets",),
    "scenarios": ("lab", "soak"),
    "daemons": ("daemons",),
}
UNIT = "unit"  # tests without any of these markers
TIERS = (*MARKERS, UNIT)
ALLOWED_SKIPS = "tests/allowed-skips.txt"


def tier_of(item: pytest.Item) -> str:
    names = {marker.name for marker in item.iter_markers()}
    return next((tier for tier, markers in MARKERS.items() if names.intersection(markers)), UNIT)


@functools.cache
def _is_collected_for(tier: str, path: Path) -> bool:
    """Importing every test is slow, so a tier collects only the files that mention one of its markers."""
    return tier == UNIT or any(f"mark.{marker}" in path.read_text() for marker in MARKERS[tier])


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--tier", action="append", choices=TIERS, help="run only this tier; can be repeated")


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    if (tiers := config.getoption("tier")) and collection_path.match("test_*.py"):
        return None if any(_is_collected_for(tier, collection_path) for tier in tiers) else True
    return None


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Select the tiers' tests, and keep those together that share a file or an ``xdist_group``."""
    tiers = config.getoption("tier") or TIERS
    groups: dict[str, list[pytest.Item]] = {}
    deselected = []
    for item in items:
        tier = tier_of(item)
        # The unit tier collects all files, so it reports the tests that their own tier would miss.
        if (tier if _is_collected_for(tier, item.path) else UNIT) not in tiers:
            deselected.append(item)
            continue
        if not item.get_closest_marker("xdist_group"):
            item.add_marker(pytest.mark.xdist_group(item.nodeid.partition("::")[0]))
        groups.setdefault(item.get_closest_marker("xdist_group").args[0], []).append(item)
    config.hook.pytest_deselected(items=deselected)
    items[:] = [item for group in groups.values() for item in group]


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    tier = tier_of(item)
    daemons.running_unit_test = item.nodeid if tier == UNIT else None
    if not _is_collected_for(tier, item.path):
        remedy = f"write pytest.mark.{MARKERS[tier][0]} in {item.path.name} itself"
        pytest.fail(f"the {tier} tier does not collect this test: {remedy}", pytrace=False)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    if report.skipped and tier_of(item) not in os.environ.get("OPTIONAL_TIERS", "").split():
        _fail_unlisted_skip(report, item.config)
    return report


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(
    collector: pytest.Collector,
) -> Generator[None, pytest.CollectReport, pytest.CollectReport]:
    report = yield
    if report.skipped:
        _fail_unlisted_skip(report, collector.config)
    return report


def _fail_unlisted_skip(report: pytest.TestReport | pytest.CollectReport, config: pytest.Config) -> None:
    if not os.environ.get("CI") or not isinstance(report.longrepr, tuple):
        return
    reason = report.longrepr[2].removeprefix("Skipped: ")
    if not reason or reason not in (config.rootpath / ALLOWED_SKIPS).read_text().splitlines():
        report.outcome = "failed"
        report.longrepr = f"skipped in CI: {reason}\nLet the test run, or add that reason to {ALLOWED_SKIPS}."
