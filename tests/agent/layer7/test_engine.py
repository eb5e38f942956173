"""The engine with a real Suricata that crashes, is overloaded, or has no counters."""

from __future__ import annotations

import asyncio
import os
import re
import signal
import socket
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path

import pytest

from agent.core.suricata import INLET, OUTLET
from agent.core.suricata.settings import EventLog
from agent.core.suricata.signatures import signatures
from agent.features.layer7 import engine as module
from agent.net.model import L7Protocol
from apis.antrea.drops import DropReason
from runtime.health import Outage, Severity
from tests.support.ovs import Namespace, unique
from tests.support.podnet import inside
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(600), pytest.mark.usefixtures("image_suricata", "links")]

VLAN, RULE = 1, signatures("policy", "rule", [L7Protocol("http")])
PEERS = {INLET: "to-inlet", OUTLET: "to-outlet"}


@pytest.fixture
def links(caplog: pytest.LogCaptureFixture) -> Iterator[None]:
    """Enter a network namespace that has Suricata's devices."""
    caplog.set_level(1)
    with Namespace(unique("al7")) as namespace, inside(namespace.path):
        for name, peer in PEERS.items():
            namespace.run("ip", "link", "add", name, "up", "type", "veth", "peer", peer)
            namespace.run("ip", "link", "set", peer, "up")
        yield


@asynccontextmanager
async def running(directory: Path) -> AsyncIterator[module.Engine]:
    ready = partial(asyncio.sleep, 0, True)
    engine = module.Engine(directory / "suricata", EventLog(directory / "logs"), ready, ready, lambda: None)
    engine.want(VLAN, RULE)
    async with asyncio.TaskGroup() as group:
        task = group.create_task(engine.run())
        await eventually(lambda: engine.trouble(VLAN), equals="")
        yield engine
        task.cancel()


def processes(caplog: pytest.LogCaptureFixture) -> list[int]:
    return [int(pid) for pid in re.findall(r"Suricata runs as process (\d+)", caplog.text)]


async def test_crash_loop_is_reported_until_suricata_runs_steadily(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(module, "Outage", partial(Outage, 3))
    monkeypatch.setattr(module, "STEADY", 600)

    def failures() -> list[str]:
        return [each.cause for each in engine.findings() if each.severity is Severity.FAILURE]

    async def crash() -> list[str]:
        """Kill Suricata, and return the failures that are reported once the next one enforces the rule."""
        killed = processes(caplog)
        os.kill(killed[-1], signal.SIGKILL)
        await eventually(lambda: processes(caplog) != killed and engine.trouble(VLAN) == "", "it restarts")
        return failures()

    async with running(tmp_path) as engine:
        assert failures() == []
        [cause] = await eventually(crash)
        assert cause.startswith("Layer 7 rules let nothing through: Suricata has ended")
        assert await crash() == [cause]

        engine.drop(VLAN)
        assert failures() == [], "no rule needs Suricata"
        engine.want(VLAN, RULE)
        assert failures() == [cause]

        monkeypatch.setattr(module, "STEADY", 0.1)
        await crash()
        await eventually(failures, equals=[])


async def test_packets_that_overflow_its_buffer_are_counted_across_a_crash(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    sent, buffered = 30_000, 10_000

    async def overflow(engine: module.Engine) -> None:
        before, pid = engine.drops.totals[DropReason.LAYER7_DROP], processes(caplog)[-1]
        os.kill(pid, signal.SIGSTOP)
        with socket.socket(socket.AF_PACKET, socket.SOCK_RAW) as sock:
            for _ in range(sent):
                sock.sendto(bytes(12) + b"\x88\xb5" + bytes(1400), (PEERS[INLET], 0))
        os.kill(pid, signal.SIGCONT)
        await eventually(lambda: engine.drops.totals[DropReason.LAYER7_DROP] - before >= sent - buffered)

    async with running(tmp_path) as engine:
        await overflow(engine)
        os.kill(processes(caplog)[-1], signal.SIGKILL)
        await eventually(lambda: len(processes(caplog)) == 2 and engine.trouble(VLAN) == "", "it restarts")
        await overflow(engine)
    assert engine.drops.totals.total() < 2 * sent


async def test_suricata_without_counters_keeps_running(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """The runner of an earlier release starts it with these options."""
    monkeypatch.setattr("agent.core.suricata.process.INLINE_OPTIONS", ("--reject-dev", OUTLET))
    async with running(tmp_path) as engine:
        await eventually(lambda: caplog.text.count("Failed to read the drop counters of Suricata") > 1)
        assert (engine.trouble(VLAN), len(processes(caplog))) == ("", 1)
