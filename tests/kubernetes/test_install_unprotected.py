"""antctl install names and restarts the Pods that chained agents cannot attach.

The cluster has no kubelets or agents, so the tests write their reports and replace evicted Pods.
"""

from __future__ import annotations

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

import pytest

from antctl.api.lookup import AGENT_INFOS
from antctl.errors import CommandError
from antctl.health.components import Component, Problem
from antctl.install import unprotected
from antctl.kube.client import CORE, Kube, name_of
from antctl.migrate.drain import BUDGETS
from apis.antrea.agentinfos import NOT_ATTACHABLE, unprotected_message
from runtime.clock import now_text
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.kubernetes, pytest.mark.timeout(300)]

PODS = f"{CORE}/pods"
OWNERS = {"web-1": "DaemonSet", "web-2": "DaemonSet", "job": "Job", "static": "Node", "bare": ""}
MESSAGE = unprotected_message("It failed.", [f"kube-system/{name}" for name in (*OWNERS, "remote", "gone")])


def create_pod(kube: Kube, name: str, owner: str, node: str = "a") -> None:
    owners = [{"apiVersion": "example.com/v1", "kind": owner, "name": "o", "uid": owner, "controller": True}]
    metadata = {"name": name, "labels": {"owner": owner}, "ownerReferences": owners if owner else []}
    spec = {"nodeName": node, "containers": [{"name": "c", "image": "c"}], "terminationGracePeriodSeconds": 0}
    kube.create(PODS, {"metadata": metadata, "spec": spec})
    ready = {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}
    kube.patch(f"{PODS}/{name}/status", {"status": ready})


@pytest.fixture
def left(kube: Kube) -> Callable[[], set[str]]:
    """Create the Pods and the report of Node a. Return a function that lists the remaining Pods."""
    wait_until(lambda: kube.get(f"{CORE}/serviceaccounts/default"))
    for name, owner in OWNERS.items():
        create_pod(kube, name, owner)
    create_pod(kube, "remote", "ReplicaSet", node="b")
    condition = {"type": "PodsProtected", "status": "False", "reason": NOT_ATTACHABLE, "message": MESSAGE}
    info = {"metadata": {"name": "a"}, "agentConditions": [condition | {"lastHeartbeatTime": now_text()}]}
    kube.create(AGENT_INFOS, {"apiVersion": "crd.antrea.io/v1beta1", "kind": "AntreaAgentInfo", **info})
    return lambda: set(map(name_of, kube.items(PODS)))


def test_without_the_flag_the_pods_are_only_named(kube: Kube, left: Callable[[], set[str]]) -> None:
    def is_done(*reasons: str) -> bool:
        problems = [Problem("antrea-agent", reason, "") for reason in reasons]
        return unprotected.is_otherwise_healthy(kube, {"Agents": Component("", problems)})

    assert (is_done(), is_done(MESSAGE), is_done(MESSAGE, "the Node is unreachable")) == (True, True, False)
    with pytest.raises(CommandError, match="applies to 5 running Pod") as raised:
        unprotected.resolve(kube, False, 1, print)
    assert "To restart kube-system/web-1, kube-system/web-2 one at a time" in str(raised.value)
    assert "Recreate kube-system/bare, kube-system/job, kube-system/static yourself" in str(raised.value)
    assert left() == {*OWNERS, "remote"}


def test_a_restart_respects_budgets_and_waits_for_each_replacement(
    kube: Kube, left: Callable[[], set[str]]
) -> None:
    budgets = BUDGETS.replace("/v1/", "/v1/namespaces/kube-system/")
    spec = {"minAvailable": 2, "selector": {"matchLabels": {"owner": "DaemonSet"}}}
    kube.create(budgets, {"metadata": {"name": "web"}, "spec": spec})
    with pytest.raises(CommandError, match=r"web-1 cannot be evicted after 1 s: .*disruption budget"):
        unprotected.resolve(kube, True, 1, print)
    assert left() == {*OWNERS, "remote"}

    kube.delete(f"{budgets}/web")
    with pytest.raises(CommandError, match="web-1 has no ready replacement"):
        unprotected.resolve(kube, True, 1, print)
    assert left() == {*OWNERS, "remote"} - {"web-1"}

    def replace_web_2() -> None:
        wait_until(lambda: "web-2" not in left())
        create_pod(kube, "web-3", "DaemonSet")

    with ThreadPoolExecutor() as pool:
        replaced = pool.submit(replace_web_2)
        with pytest.raises(CommandError, match=r"applies to 3 running Pod\(s\).\nRecreate kube-system/bare"):
            unprotected.resolve(kube, True, 60, print)
        replaced.result()
    assert left() == {"web-3", "job", "static", "bare", "remote"}
