"""The checks of segmentation offload. tests/e2e/test_acceleration.py has the packets."""

from __future__ import annotations

import os
from pathlib import Path
from types import SimpleNamespace

import pytest

from agent.core.nodes.acceleration import AccelerationSwitch, Outcome, version_problem
from agent.datapath.pipeline import unixctl
from agent.features.ovsacceleration.feature import check_buffers
from agent.host.vswitchd import TSO_KEY, OffloadFiles
from agent.net.model import Acceleration


@pytest.mark.parametrize(
    ("version", "ipv6", "expected"),
    [
        ("3.4.9", False, "needs Open vSwitch 3.5.0 or newer, and the Node runs 3.4.9"),
        ("3.5.0", False, ""),
        ("3.5.0", True, "with IPv6 Pods needs Open vSwitch 3.5.1"),
        ("3.10.0", True, ""),
        ("4.0.0", True, ""),
        ("", False, "an unknown version"),
    ],
)
def test_only_versions_that_can_work_are_accepted(version: str, ipv6: bool, expected: str) -> None:
    problem = version_problem(f"ovs-vswitchd (Open vSwitch) {version}\n", ipv6=ipv6)
    assert expected in problem
    assert bool(problem) == bool(expected)


@pytest.mark.parametrize(
    ("present", "initial", "expected"),
    [
        ("4194304\n", "8388608\n", ""),
        ("212992\n", "212992\n", "net.core.rmem_default is 212992"),
        ("212992\n", "4194304\n", "net.core.rmem_default is 212992"),
        ("4194304\n", "212992\n", "was 212992 when ovs-vswitchd started"),
        ("4194304\n", "", "not checked"),
        (None, "4194304\n", "not checked"),
    ],
)
def test_buffers_pass_only_if_the_open_sockets_are_large(
    tmp_path: Path, present: str | None, initial: str, expected: str
) -> None:
    if present is not None:
        (tmp_path / "sysctl").write_text(present)
    (tmp_path / "initial").write_text(initial)
    finding = check_buffers(tmp_path / "sysctl", tmp_path / "initial")
    cause = finding.cause if finding else ""
    assert expected in cause
    assert bool(cause) == bool(expected)


@pytest.mark.parametrize("exhausted", ["f_bfree", "f_ffree"])
@pytest.mark.parametrize("mode", Acceleration)
async def test_vswitchd_is_not_stopped_while_a_full_disk_would_keep_it_from_starting(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    caplog: pytest.LogCaptureFixture,
    mode: Acceleration,
    exhausted: str,
) -> None:
    files, config, exits = OffloadFiles(tmp_path), {}, []
    files.supervised.touch()
    if mode is not Acceleration.SEGMENTATION_OFFLOAD:
        files.requested.touch()
        files.enabled.touch()
        config[TSO_KEY] = "true"

    async def call(socket: Path, command: str) -> str:
        if command == "exit":
            exits.append(command)
            config[TSO_KEY] = str(files.requested.exists())
        return "3.5.0"

    usage = SimpleNamespace(f_frsize=4096, f_blocks=1000, f_bfree=1000, f_files=1000, f_ffree=1000)
    setattr(usage, exhausted, 1)
    monkeypatch.setattr(os, "statvfs", lambda _: usage)
    monkeypatch.setattr(unixctl, "call", call)
    database = SimpleNamespace(run_dir=tmp_path, rows=lambda _: [{"other_config": config}])
    switch = AccelerationSwitch(mode, SimpleNamespace(database=database, ports=list), None, ipv6=False)

    refused = await switch.apply()
    assert (refused.mode, exits) == (Acceleration.NONE, [])
    assert f"{tmp_path} is full. Free some space" in caplog.text
    assert await switch.check() == refused

    setattr(usage, exhausted, 1000)
    assert mode is Acceleration.NONE or await switch.check() != refused  # which restarts the agent
    assert (await switch.apply(), exits) == (Outcome(mode), ["exit"])
