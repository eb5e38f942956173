"""The checks of segmentation offload. tests/e2e/test_acceleration.py has the packets."""

from __future__ import annotations

from pathlib import Path

import pytest

from agent.core.nodes.acceleration import version_problem
from agent.features.ovsacceleration.feature import check_buffers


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
