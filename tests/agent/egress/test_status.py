"""What agents write into the status of an Egress, and what they leave as it is."""

from __future__ import annotations

from typing import Any

import msgspec
import pytest

from agent.features.egress.inputs import Egress, read_egress
from agent.features.egress.status import Report
from tests.agent.egress.world import raw

ASSIGNED = Report("n1", "1.1.1.1", managed=True)
STATIC = Report("n1", "1.1.1.1")
NOWHERE = Report(problem="no Node available")
NOTHING = Report()


def egress(node: str = "", ip: str = "", *conditions: dict[str, str]) -> Egress:
    status = {"egressNode": node, "egressIP": ip, "conditions": conditions}
    return read_egress(raw({"metadata": {"name": "e", "resourceVersion": "7"}, "status": status}))


def condition(kind: str, status: str, reason: str, message: str, time: str = "then") -> dict[str, str]:
    return {"type": kind, "status": status, "lastTransitionTime": time, "reason": reason, "message": message}


YES = condition("IPAssigned", "True", "Assigned", "EgressIP is successfully assigned to EgressNode")
NO = condition(
    "IPAssigned", "False", "AssignmentError", "Failed to assign the IP to EgressNode: no Node available"
)
OTHER = condition("IPAllocated", "True", "Allocated", "EgressIP is successfully allocated")


@pytest.mark.parametrize(
    ("report", "there", "same"),
    [
        (NOTHING, egress(), True),
        (NOTHING, egress("", "", OTHER), True),
        (NOTHING, egress("n1"), False),
        (NOTHING, egress("", "", NO), False),
        (ASSIGNED, egress("n1", "1.1.1.1", OTHER, YES), True),
        (ASSIGNED, egress("n1", "1.1.1.1"), False),
        (ASSIGNED, egress("n2", "1.1.1.1", YES), False),
        (ASSIGNED, egress("n1", "1.1.1.1", NO), False),
        (STATIC, egress("n1", "1.1.1.1"), True),
        (STATIC, egress("n1", "1.1.1.1", YES), False),
        (NOWHERE, egress("", "", NO), True),
    ],
)
def test_what_is_there_need_not_be_written(report: Report, there: Egress, same: bool) -> None:
    assert report.is_in(there.status) is same
    if not same:
        written = msgspec.to_builtins(report.patch(there)["status"])
        assert report.is_in(read_egress(raw({"metadata": {"name": "e"}, "status": written})).status)


def test_a_write_keeps_others_conditions_and_is_for_one_version() -> None:
    patch: Any = msgspec.to_builtins(NOWHERE.patch(egress("n1", "1.1.1.1", OTHER, YES)))
    assert patch["metadata"] == {"resourceVersion": "7"}
    first, second = patch["status"]["conditions"]
    assert first.pop("lastTransitionTime").endswith("Z")
    assert first == {key: value for key, value in NO.items() if key != "lastTransitionTime"}
    assert second == OTHER


def test_the_time_of_a_condition_is_that_of_its_last_change() -> None:
    patch: Any = msgspec.to_builtins(ASSIGNED.patch(egress("n2", "1.1.1.1", YES)))
    assert patch["status"]["conditions"] == [YES]


def test_each_node_maintains_the_conflict_of_its_own_address() -> None:
    spec = {"egressIPs": ["1.1.1.1", "1.1.1.2"], "externalIPPools": ["p", "p"]}
    status: dict[str, Any] = {}

    def write(node: str, ip: str, rival: str) -> list[str]:
        before = read_egress(raw({"metadata": {"name": "e"}, "spec": spec, "status": status}))
        report = Report(node, ip, managed=True, wanted=ip, listed=before.listed, rival=rival)
        assert not report.is_in(before.status)
        status.update(msgspec.to_builtins(report.patch(before)["status"]))
        assert report.is_in(
            read_egress(raw({"metadata": {"name": "e"}, "spec": spec, "status": status})).status
        )
        return [each["message"] for each in status["conditions"] if each["type"] == "IPConflict"]

    first, second = (
        f"1.1.1.{n} is also claimed by the host with MAC address 02:00:00:00:00:0{n}" for n in "12"
    )
    assert write("n2", "1.1.1.2", "02:00:00:00:00:02") == [second]
    assert write("n1", "1.1.1.1", "02:00:00:00:00:01") == [f"{first}; {second}"]
    assert write("n2", "1.1.1.2", "") == [first]
    assert write("n3", "1.1.1.1", "") == []
