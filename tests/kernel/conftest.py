"""The kernel tier: every test of this folder runs in a guest kernel (see guest.py), and reports here.

Outside, each test is an item that waits for its report; the first one boots the guest, which runs all those
that were selected. Inside, the tests are what they are written as.
"""

from __future__ import annotations

import compileall
import contextlib
from collections.abc import AsyncIterator, Iterator
from pathlib import Path
from typing import Any

import pytest

from lab.handle import Lab
from lab.probing import Prober
from tests.deploy import image
from tests.e2e import flowlab
from tests.e2e.runner import Arena
from tests.kernel import guest, kernel
from tests.kubernetes import binaries
from tests.support import release
from tests.support.lab import running_lab

PATIENCE = 3.0  # the guest has one processor, and each of its system calls costs some microseconds more
GUEST = pytest.StashKey[guest.Guest]()


class FailedInside(Exception):
    """A test failed in the guest; the text is its report."""


class GuestItem(pytest.Item):
    """A test as seen from outside."""

    def runtest(self) -> None:
        running = self._shared()
        try:
            self._tell(running, running.wait_for(self.nodeid))
        except guest.DidNotBoot as problem:
            pytest.skip(f"user-mode Linux does not run on this machine: {problem}")

    def _shared(self) -> guest.Guest:
        """The guest that runs all the tests that were selected."""
        stash = self.session.stash
        if GUEST not in stash:
            stash[GUEST] = self._boot(
                [item.nodeid for item in self.session.items if isinstance(item, GuestItem)]
            )
        return stash[GUEST]

    def _boot(self, tests: list[str]) -> guest.Guest:
        factory: pytest.TempPathFactory = self.config._tmp_path_factory  # type: ignore[attr-defined]
        return guest.Guest(factory.mktemp("guest"), tests)

    def _tell(self, running: guest.Guest, report: guest.Report) -> None:
        self.add_report_section("call", "guest", f"{report['seconds']} s in the guest")
        if report["outcome"] == "skipped":
            pytest.skip(report["text"])
        if report["outcome"] == "failed":
            busy = f"This machine was busy: the guest's work took {running.slowdown():.1f} times as long."
            raise FailedInside(f"{report['text']}\n{busy}")

    def reportinfo(self) -> tuple[Path, int, str]:
        return self.path, 0, self.name

    def repr_failure(self, excinfo: Any, style: Any = None) -> Any:
        if isinstance(excinfo.value, FailedInside | guest.GuestError):
            return str(excinfo.value)
        return super().repr_failure(excinfo, style)


def _shares_the_lab(item: pytest.Function) -> bool:
    return "lab" in item.fixturenames and not hasattr(item.module, "lab")


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    if guest.is_inside():
        return
    # Files that share the lab come last: an idle lab takes much of the guest's only processor.
    sharing = {item.path for item in items if item.get_closest_marker("kernel") and _shares_the_lab(item)}
    items.sort(key=lambda item: item.path in sharing)
    for number, item in enumerate(items):
        if item.get_closest_marker("kernel"):
            assert item.parent is not None
            substitute = GuestItem.from_parent(item.parent, name=item.name)
            # A test that is shared with the lab tier belongs to this one here.
            substitute.own_markers[:] = [mark for mark in item.own_markers if mark.name != "lab"]
            substitute.keywords.update({name: one for name, one in item.keywords.items() if name != "lab"})
            # Its own limit holds in the guest; whoever is first here waits for that to boot.
            substitute.add_marker(pytest.mark.timeout(guest.TIME_LIMIT + 60), append=False)
            items[number] = substitute


@pytest.hookimpl(tryfirst=True)
def pytest_runtestloop(session: pytest.Session) -> None:
    """The kernel is built before the first test, whose time limit it would exceed. kube-proxy is fetched
    then, too: the guest has no network."""
    wanted = (isinstance(item, GuestItem) and not item.get_closest_marker("skip") for item in session.items)
    if any(wanted) and not session.config.option.collectonly:
        kernel.build()
        for package in guest.CHECKOUT.glob("*/__init__.py"):  # the guest would compile at every start
            compileall.compile_dir(package.parent, quiet=1)
        for commit in (release.FIRST, release.V0_2_0, release.AFTER_0_2_0):
            if release.why_not(commit) is None:
                release.source(commit)
        with contextlib.suppress(binaries.Unavailable):
            binaries.require("kube-proxy")
            if any("containers" in item.name for item in session.items) and image.why_not() is None:
                binaries.require("kubectl")
                image.keep_unpacked()


def pytest_sessionfinish(session: pytest.Session) -> None:
    if GUEST in session.stash:
        session.stash[GUEST].end()


@pytest.fixture(scope="session")
def lab() -> Iterator[Lab]:
    """Two nodes on the kernel datapath, in both families; one lab for all tests."""
    gates = {"LoadBalancerModeDSR": True, "NodeNetworkPolicy": True, "L7NetworkPolicy": True}
    gates |= {"PacketCapture": True}
    gates |= {"FlowExporter": True, "L7FlowExporter": True}  # idle until a test names a destination
    gates |= {"ExternalNode": True}
    gates |= {"TrafficControl": True, "NodeLatencyMonitor": True}
    with running_lab(
        "kernel",
        nodes=2,
        family="dual",
        datapath="kernel",
        proxy_all=True,
        feature_gates=gates,
        agent_config=flowlab.CONFIG,
    ) as made:
        yield made


@pytest.fixture
async def arena(lab: Lab) -> AsyncIterator[Arena]:
    """Nine pods without policies."""
    async with lab.client() as client:
        with Prober(lab.directory.probe_ports) as prober:
            made = Arena(lab, client, prober, [4, 6], PATIENCE)
            await made.prepare(lab.directory.nodes())
            yield made
            await made.clear()
