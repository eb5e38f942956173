"""`antctl status` and Events report an Open vSwitch that hangs, and flows that another program changes."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Iterator

import pytest

from agent.datapath.underlay import DEVICE
from client.resources import GROUP_EVENTS
from lab.handle import Lab
from tests.support.lab import command, running_lab
from tests.support.waiting import eventually, wait_until

pytestmark = [pytest.mark.lab, pytest.mark.xdist_group("ovs-health")]

NODE = "node-1"
TIMEOUT = 120  # seconds; each report takes up to a minute


@pytest.fixture(scope="module")
def lab() -> Iterator[Lab]:
    with running_lab("ovsh", nodes=1) as lab:
        yield lab


def status(lab: Lab) -> str:
    """Return the output of `antctl status` if it fails, and otherwise an empty string."""
    words = [command("antctl"), "--kubeconfig", str(lab.kubeconfig), "status"]
    result = subprocess.run(words, capture_output=True, text=True, timeout=TIMEOUT)
    return " ".join((result.stdout + result.stderr).split()) if result.returncode else ""


async def repair_notes(lab: Lab) -> set[str]:
    async with lab.client() as client:
        events = json.loads(await client.get(GROUP_EVENTS.path()))["items"]
    repairs = [event for event in events if event["reason"] == "OpenFlowStateRepaired"]
    for event in repairs:
        assert (event["type"], event["regarding"]["kind"], event["regarding"]["name"]) == (
            "Warning",
            "Node",
            NODE,
        )
    return {event["note"] for event in repairs}


@pytest.mark.parametrize("daemon", ["ovs-vswitchd", "ovsdb-server"])
async def test_status_fails_while_a_daemon_hangs(lab: Lab, daemon: str) -> None:
    wait_until(lambda: status(lab), equals="", timeout=TIMEOUT)
    lab.kill(f"{NODE}/{daemon}", "SIGSTOP")
    try:
        wait_until(lambda: f"no connection to {daemon}" in status(lab), timeout=TIMEOUT, interval=3)
        assert f"read /var/log/antrea/openvswitch/{daemon}.log on the Node" in status(lab)
    finally:
        lab.kill(f"{NODE}/{daemon}", "SIGCONT")
    wait_until(lambda: status(lab), equals="", timeout=TIMEOUT)
    assert await repair_notes(lab) == set()


async def test_changed_flows_cause_an_event_and_repeated_changes_fail_status(lab: Lab) -> None:
    def change(*arguments: str) -> None:
        lab.run_on_node(NODE, ["ovs-ofctl", "-O", "OpenFlow15", *arguments])

    def change_and_check() -> bool:
        change("mod-flows", "br-int", "table=IngressDefaultRule,actions=drop")
        change("add-flow", DEVICE, "priority=1,actions=drop")
        report = status(lab)
        return all(
            f"keeps changing the flows, groups or meters of {each}" in report for each in ("br-int", DEVICE)
        )

    notes = [
        f"Another program changed the bridge {what}. The agent undid the change."
        for what in (f"{DEVICE} (table 0)", "br-int (table IngressDefaultRule)")
    ]
    change("mod-flows", "br-int", "table=IngressDefaultRule,actions=drop")
    await eventually(lambda: repair_notes(lab), equals={notes[1]})
    assert status(lab) == ""

    wait_until(change_and_check, timeout=TIMEOUT, interval=5)
    await eventually(lambda: repair_notes(lab), equals=set(notes), timeout=TIMEOUT)
