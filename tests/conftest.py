"""Shared test setup: skip the tests whose prerequisites are missing, and build the others' prerequisites."""

from __future__ import annotations

import gc
import os
import shutil
from collections.abc import Callable, Generator

import pytest
from hypothesis import HealthCheck, settings

from tests.cluster import prepare
from tests.deploy import helm, image
from tests.kernel import guest
from tests.kubernetes import binaries
from tests.vm import cluster as vm

pytest_plugins = [
    "tests.support.reports",
    "tests.support.imageprograms",
    "tests.support.tiers",
    "tests.support.parts",  # imports the previous one
    "tests.support.virtualtime",
]

LAB_TIMEOUT = 900  # seconds; beside a cluster on two cores, a lab test can exceed the default

# CI uses fixed examples, so that its result depends only on the change. Other runs try new ones.
settings.register_profile(
    "any machine",
    derandomize=bool(os.environ.get("CI")),
    deadline=None,
    suppress_health_check=[HealthCheck.too_slow],
)
settings.register_profile("fuzz", settings.get_profile("any machine"), max_examples=20_000)
settings.load_profile("any machine")

os.environ["PATH"] = os.environ.get("PATH", "") + ":/usr/sbin:/sbin"
os.environ.setdefault("GOGC", "400")  # short-lived Kubernetes processes: trade memory for CPU time


def why_no_lab() -> str | None:
    """Return the reason to skip lab tests, or None if they can run."""
    if os.geteuid() != 0:
        return "a lab creates network namespaces and needs root: run `make test` as root"
    for command, package in (
        ("ovs-vswitchd", "openvswitch-switch"),
        ("ovsdb-server", "openvswitch-switch"),
        ("ip", "iproute2"),
    ):
        if shutil.which(command) is None:
            return f"a lab needs {command}: install Debian's {package} (`tools/setup` does)"
    return None


# Markers, and a function that returns why their tests cannot run here, or None if they can.
PREREQUISITES: tuple[tuple[tuple[str, ...], Callable[[], str | None]], ...] = (
    (("lab", "soak"), why_no_lab),
    (("kubernetes",), binaries.why_not),
    (("image",), image.why_not),
    (("kernel",), guest.why_not),
    (("cluster",), prepare.why_not),
    (("vm",), vm.why_not),
)


@pytest.hookimpl(trylast=True)  # after deselection
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    for markers, why_not in PREREQUISITES:
        concerned = [item for item in items if any(map(item.get_closest_marker, markers))]
        reason = why_not() if concerned else None
        if reason is None:
            continue
        for item in concerned:
            item.add_marker(pytest.mark.skip(reason=reason))
    for item in items:
        if item.get_closest_marker("lab") and not item.get_closest_marker("timeout"):
            item.add_marker(pytest.mark.timeout(LAB_TIMEOUT))


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Generator[None, object, object]:
    """Exclude collected modules and tests from garbage collection, since they live until exit."""
    gc.disable()
    try:
        return (yield)
    finally:
        gc.freeze()
        gc.set_threshold(10_000)
        gc.enable()


@pytest.hookimpl(tryfirst=True)
def pytest_runtestloop(session: pytest.Session) -> None:
    """Build the tiers' prerequisites up front, because that would exceed the first test's timeout."""
    for marker, build in (
        ("kubernetes", binaries.provide),
        ("kubernetes", helm.require),
        ("cluster", prepare.prepare),
    ):
        wanted = [item for item in session.items if item.get_closest_marker(marker)]
        if all(item.get_closest_marker("skip") for item in wanted) or session.config.option.collectonly:
            continue
        try:
            build()
        except binaries.Unavailable as problem:
            raise pytest.UsageError(str(problem)) from problem
