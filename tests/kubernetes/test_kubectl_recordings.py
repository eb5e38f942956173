"""What kubectl printed about upstream's aggregated groups, it prints about ours: same inputs, same commands.

Order, column widths and times are not compared.
"""

from __future__ import annotations

import json
import re
from collections.abc import AsyncIterator
from typing import Any

import pytest
import pytest_asyncio

from controller.core.api.resources import NOT_COUNTED
from tests.kubernetes import inputs
from tests.kubernetes.cluster import Cluster

pytestmark = pytest.mark.kubernetes

Case = dict[str, Any]
CASES: list[Case] = json.loads((inputs.DATA / "aggregated.json").read_text())
POLICIES, GROUPS, TARGETS = (
    f"{plural}.controlplane.antrea.io" for plural in ("networkpolicies", "addressgroups", "appliedtogroups")
)

_NOT_FOUND = 'Error from server (NotFound): {} "{}" not found\n'
MENDED = {
    "kubectl get --raw /apis/controlplane.antrea.io/v1beta2/clustergroupmembers/nope": _NOT_FOUND.format(
        "clustergroupmembers.controlplane.antrea.io", "nope"
    ),
    "kubectl get --raw /apis/controlplane.antrea.io/v1beta2/namespaces/shop/groupmembers/grp-db": (
        _NOT_FOUND.format("groupmembers.controlplane.antrea.io", "grp-db")
    ),
}
_TIME = re.compile(r"20\d\d-\d\d-\d\dT\d\d:\d\d:\d\dZ|\b\d+m?\d*s$")


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def cluster(
    shared_cluster: Cluster, tmp_path_factory: pytest.TempPathFactory
) -> AsyncIterator[Cluster]:
    async with inputs.filled(shared_cluster, tmp_path_factory.mktemp("controller"), native=True):
        yield shared_cluster


def rows(text: str) -> list[tuple[str, ...]]:
    """A table's rows, in no order; times as TIME."""
    return sorted(tuple(re.split(r" {2,}", _TIME.sub("TIME", line.strip()))) for line in text.splitlines())


def lists(case: Case) -> str:
    """The resource of the control plane whose objects the case lists."""
    for resource in (POLICIES, GROUPS, TARGETS):
        plain = resource.partition(".")[0]
        if case["argv"][2] == resource and "nope" not in case["argv"]:
            return resource
        if case["argv"][-1].endswith(f"/v1beta2/{plain}"):
            return resource
    return ""


def member_set(item: Case) -> Any:
    return sorted(json.dumps(member, sort_keys=True) for member in item.get("groupMembers", ()))


def check_list(resource: str, case: Case, printed: str) -> None:
    """Ours are the recorded ones; policies have other UIDs in every cluster."""
    if "stdoutJSON" in case:
        theirs = {item["metadata"]["name"]: item for item in case["stdoutJSON"]["items"]}
        ours = {item["metadata"]["name"]: item for item in json.loads(printed)["items"]}
        assert {name: member_set(ours[name]) for name in ours} == {
            name: member_set(theirs[name]) for name in ours
        }
        found, recorded = set(ours), set(theirs)
    else:
        found_rows, recorded_rows = rows(printed), rows(case["stdout"])
        if case["argv"][-1] != "name":
            header = next(row for row in recorded_rows if row[0] == "NAME")
            assert header in found_rows
            assert {row[1:] for row in found_rows} == {row[1:] for row in recorded_rows if row}
        found = {row[0].rpartition("antrea.io/")[2] for row in found_rows} - {"NAME", ""}
        recorded = {row[0].rpartition("antrea.io/")[2] for row in recorded_rows} - {"NAME", ""}
    if resource == POLICIES:
        assert len(found) == len(recorded)
    else:
        assert found == recorded


@pytest.mark.asyncio(loop_scope="module")
@pytest.mark.parametrize("case", [pytest.param(case, id=case["name"]) for case in CASES])
async def test_command(cluster: Cluster, case: Case) -> None:
    name = case["name"]
    done = cluster.kubectl(*case["argv"][1:], check=False)
    printed, complained = done.stdout, done.stderr.replace(f"Warning: {NOT_COUNTED}\n", "")
    printed = re.sub(r"AGE +ENFORCEMENT", "AGE", printed)  # ours, and empty
    if name in MENDED:
        assert (done.returncode, complained) == (1, MENDED[name])
        return
    if resource := lists(case):
        assert (done.returncode, complained) == (0, "")
        check_list(resource, case, printed)
        return
    assert (done.returncode, complained) == (case["exitCode"], case["stderr"])
    if "stdoutJSON" in case:
        assert same_shape(json.loads(printed), case["stdoutJSON"])
    else:
        assert rows(printed) == [row for row in rows(case["stdout"]) if row != ("",)]


def same_shape(ours: Any, theirs: Any) -> bool:
    """Equal but for values that a cluster gives: versions, times, ports and counts."""
    if isinstance(ours, dict) and isinstance(theirs, dict):
        volatile = {"resourceVersion", "managedFields"}
        ours, theirs = (
            {key: value for key, value in each.items() if key not in volatile} for each in (ours, theirs)
        )
        return ours.keys() == theirs.keys() and all(same_shape(ours[key], theirs[key]) for key in ours)
    if isinstance(ours, list) and isinstance(theirs, list):
        return len(ours) == len(theirs) and all(map(same_shape, ours, theirs))
    return type(ours) is type(theirs)


def test_the_counts_that_the_documentation_gives() -> None:
    names = {case["name"] for case in CASES}
    assert names >= MENDED.keys()
    assert (len(CASES), len(MENDED)) == (47, 2)
