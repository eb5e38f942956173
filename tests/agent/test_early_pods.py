"""Which Pods need a port, and when one without it is reported."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Mapping
from dataclasses import replace
from ipaddress import ip_address
from typing import Any

import pytest

from agent.features.earlypods.pods import NetworkedPod, read_pod
from agent.features.earlypods.report import GRACE, Obstacle, Report, not_attachable
from agent.net.model import PodInterface
from apis.antrea.agentinfos import unprotected_pods

RUNNING = [{"state": {"running": {"startedAt": "2026-01-01T00:00:00Z"}}}]
ENDED = [{"state": {"terminated": {"exitCode": 0}}}]
POD = NetworkedPod("team", "db.0", "uid", "uid", (ip_address("10.0.0.2"),), is_running=True)
NO_VETH = not_attachable("It has no veth")


def decoded(
    metadata: Mapping[str, Any] = {}, spec: Mapping[str, Any] = {}, **status: Any
) -> NetworkedPod | None:
    metadata = {"namespace": "team", "name": "db.0", "uid": "uid", **metadata}
    status = {"phase": "Running", "podIPs": [{"ip": "10.0.0.2"}], "containerStatuses": RUNNING, **status}
    return read_pod(json.dumps({"metadata": metadata, "spec": dict(spec), "status": status}).encode())


def test_only_live_pods_with_an_address_of_their_own_need_a_port() -> None:
    assert decoded() == POD
    assert decoded(phase="Pending", containerStatuses=None, initContainerStatuses=RUNNING) == POD
    assert decoded(spec={"hostNetwork": True}) is None
    assert decoded(phase="Pending", podIPs=None) is None
    assert decoded(phase="Succeeded") is None


def test_an_ending_pod_is_still_attached_but_does_not_count_as_running() -> None:
    ending = replace(POD, is_running=False)
    assert decoded({"deletionTimestamp": "2026-01-01T00:00:00Z"}) == ending
    assert decoded(containerStatuses=ENDED) == ending


def test_an_ordinary_pod_cannot_pose_as_a_static_one() -> None:
    assert decoded({"annotations": {"kubernetes.io/config.hash": "f" * 32}}) == POD
    mirror = decoded({"annotations": {"kubernetes.io/config.mirror": "f" * 32}})
    assert mirror == replace(POD, runtime_uid="f" * 32)


@pytest.mark.parametrize(
    ("container", "uid", "ip", "is_own"),
    [
        ("abc", "uid", "10.0.0.9", True),  # kubelet has not reported the new sandbox yet
        ("abc", "", "10.0.0.2", True),  # upstream's agent records no UID
        ("abc", "earlier", "10.0.0.2", False),
        ("adopted-uid", "uid", "10.0.0.2", True),
        ("adopted-uid", "uid", "10.0.0.9", False),
    ],
)
def test_a_port_counts_only_for_its_own_pod(container: str, uid: str, ip: str, is_own: bool) -> None:
    interface = PodInterface(
        "veth1", "team", "db.0", container, "02:00:00:00:00:01", (ip_address(ip),), 3, uid
    )
    assert POD.owns(interface) == is_own


@pytest.mark.usefixtures("virtual_time")
async def test_the_condition_is_unknown_until_the_first_pods_are_decided() -> None:
    report = Report()
    assert report.condition()["status"] == "Unknown"
    report.update({POD: NO_VETH})
    assert (report.condition()["status"], report.problems()) == ("Unknown", set())
    assert report.failed_condition() == {}
    await asyncio.sleep(GRACE + 1)
    report.update({POD: NO_VETH})
    condition = report.condition()
    assert (condition["status"], condition["reason"]) == ("False", "NotAttachable")
    assert unprotected_pods(condition["message"]) == ["team/db.0"]
    assert [(each.name, each.uid) for each in report.problems()] == [("team/db.0", "uid")]
    report.update({})
    assert (report.condition()["status"], report.problems()) == ("True", set())


@pytest.mark.usefixtures("virtual_time")
async def test_pods_that_end_or_briefly_lack_a_port_raise_no_alarm() -> None:
    report, ending = Report(), replace(POD, name="ending", is_running=False)
    report.update({})
    for number in range(4):
        report.update({ending: NO_VETH, replace(POD, uid=str(number)): NO_VETH})
        assert (report.condition()["status"], report.problems()) == ("True", set())
        assert report.failed_condition() == {}
        await asyncio.sleep(GRACE - 1)


@pytest.mark.usefixtures("virtual_time")
async def test_no_restart_is_advised_while_the_node_has_another_obstacle() -> None:
    report = Report()
    obstacles = {POD: NO_VETH, replace(POD, name="web"): Obstacle("PoliciesNotReceived", "Wait.")}
    report.update(obstacles)
    await asyncio.sleep(GRACE + 1)
    report.update(obstacles)
    assert report.condition()["reason"] == "PoliciesNotReceived"
