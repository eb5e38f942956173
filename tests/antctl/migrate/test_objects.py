"""What a migration computes from Kubernetes objects."""

from __future__ import annotations

import copy

import pytest

from antctl.kube import manifests
from antctl.migrate import daemonsets, drain, objects
from apis.antrea.migration import LABEL, WITH_AGENT

REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution"
ZONE = {"matchExpressions": [{"key": "zone", "operator": "In", "values": ["a"]}]}
NAMED = {"matchFields": [{"key": "metadata.name", "operator": "In", "values": ["n"]}]}


@pytest.mark.parametrize(
    "pod",
    [
        {},
        {"affinity": {"podAntiAffinity": {REQUIRED: [{"topologyKey": "zone"}]}}},
        {"affinity": {"nodeAffinity": {REQUIRED: {"nodeSelectorTerms": [ZONE, NAMED]}}}},
    ],
)
def test_restriction_applies_to_every_term_and_can_be_undone(pod: dict) -> None:
    daemon_set = {"spec": {"template": {"spec": copy.deepcopy(pod)}}}
    for _ in range(2):
        daemonsets.restrict(daemon_set, "In", WITH_AGENT)
    for term in daemon_set["spec"]["template"]["spec"]["affinity"]["nodeAffinity"][REQUIRED][
        "nodeSelectorTerms"
    ]:
        assert [each["key"] for each in term["matchExpressions"]].count(LABEL) == 1
    daemonsets.unrestrict(daemon_set)
    assert daemon_set["spec"]["template"]["spec"] == pod


def test_budget_counts_all_ready_pods_that_would_restart_together() -> None:
    def pod(namespace, ready="True"):
        status = {"conditions": [{"type": "Ready", "status": ready}]}
        return {"metadata": {"namespace": namespace, "labels": {"app": "db"}}, "status": status}

    def budget(name, allowed, **spec):
        return {
            "metadata": {"namespace": "a", "name": name},
            "spec": spec,
            "status": {"disruptionsAllowed": allowed},
        }

    budgets = [
        budget("one", 1, selector={"matchLabels": {"app": "db"}}),
        budget("two", 2, selector={"matchLabels": {"app": "db"}}),
        budget("everything", 0, selector={}),
        budget("nothing", 0),
        budget("others", 0, selector={"matchLabels": {"app": "web"}}),
    ]
    pods = [pod("a"), pod("a"), pod("a", ready="False"), pod("b")]
    assert drain.exceeded_budgets(budgets, pods) == ["a/one", "a/everything"]


def test_fields_that_an_older_crd_lacks_are_named() -> None:
    path = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/clusternetworkpolicies.crd.antrea.io"
    crd = manifests.own_objects([manifests.CRDS])[path]
    rule = {"action": "Allow", "from": [{"podSelector": {"matchLabels": {"any": "label"}}}]}
    assert objects.unknown_fields({"spec": {"priority": 1, "ingress": [rule]}}, crd) == []
    newer = {"spec": {"ingress": [rule, rule | {"hours": 9}], "owner": "a"}}
    assert objects.unknown_fields(newer, crd) == ["spec.ingress.hours", "spec.owner"]
