"""A Node that is halfway is kept from autoscalers, and remembers which Pods were Ready. No kubelet runs."""

from __future__ import annotations

import pytest

from antctl.errors import CommandError
from antctl.kube.client import Kube
from antctl.migrate import readiness
from antctl.migrate.nodes import Nodes
from apis.antrea.migration import Stage
from tests.kubernetes.migration import add_node

pytestmark = [pytest.mark.kubernetes, pytest.mark.timeout(600)]

PODS = "/api/v1/namespaces/default/pods"
OWNERS = "/api/v1/namespaces/default/configmaps"
AUTOSCALER, KARPENTER = "cluster-autoscaler.kubernetes.io/scale-down-disabled", "karpenter.sh/do-not-disrupt"


@pytest.fixture(autouse=True)
def two_nodes(kube: Kube) -> None:
    kube.create("/api/v1/namespaces/default/serviceaccounts", {"metadata": {"name": "pods"}})
    for name in "ab":
        add_node(kube, name)


def add_pod(kube: Kube, name: str, node: str, ready: bool, owner: str = "") -> None:
    metadata = {"name": name}
    if owner:  # it must exist, or the garbage collector deletes the Pod
        found = kube.get(f"{OWNERS}/{owner}") or kube.create(OWNERS, {"metadata": {"name": owner}})
        reference = {"apiVersion": "v1", "kind": "ConfigMap", "name": owner, "controller": True}
        metadata["ownerReferences"] = [reference | {"uid": found["metadata"]["uid"]}]
    spec = {"nodeName": node, "serviceAccountName": "pods", "containers": [{"name": "a", "image": "a"}]}
    kube.create(PODS, {"metadata": metadata, "spec": spec})
    set_ready(kube, name, ready)


def set_ready(kube: Kube, name: str, ready: bool) -> None:
    kube.patch(f"{PODS}/{name}/status", {"status": {"conditions": [{"type": "Ready", "status": str(ready)}]}})


def check(kube: Kube) -> str:
    """Check the Node a as a new run of antctl would."""
    said = []
    readiness.require(kube, [kube.get("/api/v1/nodes/a")], 0, said.append)
    return " ".join(said)


def annotations(kube: Kube) -> dict:
    return kube.get("/api/v1/nodes/a")["metadata"].get("annotations", {})


@pytest.mark.parametrize("end", [Stage.MOVED, None])
@pytest.mark.parametrize("value", ["true", "false"])
def test_node_is_protected_while_it_is_halfway_and_keeps_the_users_annotations(
    kube: Kube, end, value
) -> None:
    kube.patch("/api/v1/nodes/a", {"metadata": {"annotations": {KARPENTER: value}}})
    for stage in (Stage.PREVIOUS, Stage.STOPPED):
        Nodes(kube).enter(["a"], stage)
        assert annotations(kube).items() >= {AUTOSCALER: "true", KARPENTER: "true"}.items()
    Nodes(kube).enter(["a"], end)
    assert annotations(kube) == {KARPENTER: value}


def test_rollback_expects_the_pods_that_were_ready_before_the_failed_move(kube: Kube) -> None:
    add_pod(kube, "good", "a", True)
    add_pod(kube, "broken", "a", False)
    add_pod(kube, "deleted", "a", True)
    Nodes(kube).enter(["a"], Stage.STOPPED)
    set_ready(kube, "good", False)
    kube.delete(f"{PODS}/deleted", gracePeriodSeconds="0")
    for stage in (Stage.CHECKING, Stage.STOPPED, Stage.PREVIOUS):
        Nodes(kube).enter(["a"], stage)
    with pytest.raises(CommandError, match=r"not Ready again after 0 s: default/good\. "):
        check(kube)
    set_ready(kube, "good", True)
    assert check(kube).endswith("are new or were not Ready before: default/broken.")


def test_replacement_of_an_evicted_pod_must_become_ready(kube: Kube) -> None:
    add_pod(kube, "web-1", "a", True, "web")
    add_pod(kube, "web-2", "b", False, "web")
    Nodes(kube).enter(["a"], Stage.PREVIOUS)
    kube.delete(f"{PODS}/web-1", gracePeriodSeconds="0")
    add_pod(kube, "web-3", "", False, "web")
    add_pod(kube, "another-team", "b", False, "other")
    with pytest.raises(CommandError, match="default/web-3"):
        check(kube)
    set_ready(kube, "web-3", True)
    assert check(kube) == "The Pods that were Ready are Ready again."


@pytest.mark.parametrize("value", [None, "[", '{"a/b": "c"}', '{"a b/c": 0}', '{"é/c": 0}', '{"": 0}'])
def test_node_without_a_usable_list_is_reported_as_not_checked(kube: Kube, value) -> None:
    kube.patch("/api/v1/nodes/a", {"metadata": {"annotations": {readiness.ANNOTATION: value}}})
    assert check(kube).startswith("Not checked: the readiness of a's Pods")
