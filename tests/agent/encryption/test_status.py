"""The condition TrafficEncrypted, and what `antctl check installation` makes of it."""

from __future__ import annotations

from typing import Any

import pytest

from agent.features.encryption.status import NEGOTIATING, Problem, Status
from antctl.checks.encryption import problems
from antctl.checks.results import Unclear

SILENT = Problem("NoAnswer", "it is silent")


def test_a_message_stays_short_and_begins_with_what_is_wrong(caplog: pytest.LogCaptureFixture) -> None:
    status = Status("IPsec")
    assert status.condition()["status"] == "Unknown"
    for _ in range(2):
        status.update({**dict.fromkeys(map(str, range(5000))), "a": NEGOTIATING, "b": SILENT})
    condition = status.condition()
    assert (condition["status"], condition["reason"]) == ("False", "NoAnswer")
    assert condition["message"].startswith("IPsec: not established with b (it is silent); ")
    assert condition["message"].endswith(" and 4990 more")
    assert caplog.text.count("it is silent") == 1


def info(name: str, mode: str = "IPsec", problem: Problem | None = None, day: int = 2) -> dict[str, Any]:
    status = Status(mode)
    status.update({"peer": problem})
    condition = {**status.condition(), "lastHeartbeatTime": f"2026-01-0{day}T00:00:00Z"}
    return {"metadata": {"name": name}, "agentConditions": [condition]}


def test_antctl_names_each_node_that_is_not_encrypted() -> None:
    assert problems([info("a"), info("b")], "IPsec") == []
    assert problems([info("a", problem=SILENT), info("b", "WireGuard"), info("c", day=1)], "IPsec") == [
        "a: not established with peer (it is silent)",
        "b: its agent does not run, or not with IPsec",
        "c: its report is 1 day, 0:00:00 behind: its agent does not run, or a clock is off",
    ]
    with pytest.raises(Unclear, match="no Node uses WireGuard"):
        problems([info("a"), info("b")], "WireGuard")
