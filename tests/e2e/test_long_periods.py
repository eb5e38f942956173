"""Agents with long failure detection periods tolerate real pauses that the defaults do not."""

from __future__ import annotations

import json
import time

import pytest

from tests.support.lab import command, running_lab
from tests.support.replicas import listens_to
from tests.support.waiting import wait_until

pytestmark = pytest.mark.lab

PAUSE = 4  # seconds; by default, a lost Node is detected within three even without an ExternalIPPool


def test_agent_keeps_a_paused_controller_and_a_paused_node() -> None:
    with running_lab("pause", controllers=2) as lab:

        def members() -> list[str]:
            result = lab.run_on_node("node-1", [command("antctl"), "get", "memberlist", "-o", "json"])
            return [member["status"] for member in json.loads(result.stdout)]

        wait_until(members, equals=["Alive", "Alive"])
        wait_until(lambda: len(listens_to(lab, "node-1")), equals=1)
        controller = listens_to(lab, "node-1")
        paused = [*controller, "node-2/ovs-vswitchd"]  # the userspace switch carries all of a Node's traffic
        try:
            for process in paused:
                lab.kill(process, "SIGSTOP")
            time.sleep(PAUSE)
            assert (listens_to(lab, "node-1"), members()) == (controller, ["Alive", "Alive"])
        finally:
            for process in paused:
                lab.kill(process, "SIGCONT")
