"""Admission limits for the policies and Groups of a Namespace."""

from __future__ import annotations

from typing import Any

import msgspec
import pytest

from apis.antrea.groups import Group
from apis.antrea.policies import AntreaPolicy
from apiserver.admission import ALLOWED, AdmissionRequest, GroupVersionKind, GroupVersionResource, Verdict
from apiserver.auth import User
from controller.config.limits import NamespaceLimits
from controller.core.admission.limits import PolicyLimits

BLOCK = {"cidr": "10.0.0.0/8"}


class Cluster:
    def __init__(self, **limits: int) -> None:
        self.limits = PolicyLimits(NamespaceLimits(**limits))
        self._stored: dict[str, msgspec.Raw] = {}

    def write(self, path: str, spec: Any, kind: str = "NetworkPolicy", force: bool = False) -> str:
        """Store an object at NAMESPACE/NAME unless it is rejected. Return the error message."""
        namespace, name = path.split("/")
        new, old = msgspec.Raw(msgspec.json.encode({"spec": spec})), self._stored.get(path)
        kinds = GroupVersionKind("crd.antrea.io", "v1beta1", kind), GroupVersionResource("", "", "")
        operation = "UPDATE" if old else "CREATE"
        request = AdmissionRequest("", *kinds, operation, namespace, name, User("team"), new, old)
        verdict = self.limits.guard(lambda _: ALLOWED)(request)
        assert isinstance(verdict, Verdict)
        if verdict.allowed or force:
            self._stored[path] = new
            if kind == "Group":
                self.limits.group_seen((namespace, name), msgspec.json.decode(new, type=Group))
            else:
                self.limits.policy_seen((namespace, name), msgspec.json.decode(new, type=AntreaPolicy))
        return verdict.message


def numbered(number: int) -> dict[str, Any]:
    """Return a spec that takes two entries, and one of every other resource."""
    rule = {"to": [{"fqdn": f"{number}.example.com"}], "l7Protocols": [{"http": {}}]}
    return {"tier": "Baseline", "priority": number, "egress": [rule]}


@pytest.mark.parametrize(
    "field,key,limit",
    [
        ("rules", "rules", 2),
        ("entries", "entries", 4),
        ("baseline_priorities", "baselinePriorities", 2),
        ("layer7_rules", "layer7Rules", 2),
        ("fqdn_names", "fqdnNames", 2),
    ],
)
def test_a_namespace_cannot_grow_past_a_limit(field: str, key: str, limit: int) -> None:
    cluster = Cluster(**{field: limit})
    assert cluster.write("a/1", numbered(1)) == cluster.write("a/2", numbered(2)) == ""
    message = cluster.write("a/3", numbered(3))
    assert f"the limit is {limit}:" in message
    assert f"namespaceLimits.{key} " in message
    assert cluster.write("b/3", numbered(3)) == ""
    assert cluster.limits.usage(field) == (1.5 * limit, limit, limit)
    cluster.limits.policy_seen(("a", "1"), None)
    assert cluster.write("a/3", numbered(3)) == ""


def test_equal_names_and_priorities_count_once() -> None:
    cluster = Cluster(fqdn_names=1, baseline_priorities=1)
    assert cluster.write("a/1", numbered(1)) == cluster.write("a/2", numbered(1)) == ""


def test_a_stored_policy_past_a_limit_can_be_edited_but_cannot_grow() -> None:
    cluster = Cluster(rules=1, policy_rules=1)
    cluster.write("a/p", {"ingress": [{}] * 5}, force=True)
    assert cluster.write("a/p", {"ingress": [{"action": "Drop"}] * 5}) == ""
    assert cluster.write("a/p", {"ingress": [{}] * 4}) == ""
    assert "policyRules" in cluster.write("a/p", {"ingress": [{}] * 5})


def test_a_groups_cidrs_count_for_each_rule_whichever_is_written_first() -> None:
    cluster, spec = Cluster(entries=50), {"ingress": [{"from": [{"group": "parent"}]}] * 5}
    assert cluster.write("a/p", spec) == cluster.write("a/parent", {"childGroups": ["g"]}, "Group") == ""
    assert "would have 55 entries" in cluster.write("a/g", {"ipBlocks": [BLOCK] * 9}, "Group")
    assert cluster.write("a/g", {"ipBlocks": [BLOCK] * 8}, "Group") == ""
    assert "would have 100 entries" in cluster.write("a/q", spec)


@pytest.mark.parametrize(
    "rule,key",
    [
        ({"from": [{"ipBlock": BLOCK}] * 10_001}, "policyEntries"),
        ({"from": [{"ipBlock": {**BLOCK, "except": ["10.0.0.1/32"] * 1000}}]}, "policyEntries"),
        ({"ports": [{"port": 1, "endPort": 9, "sourcePort": 1, "sourceEndPort": 9}] * 101}, "policyEntries"),
        ({"logLabel": "x" * 1_400_000}, "policyBytes"),
    ],
)
def test_a_very_large_policy_is_rejected(rule: dict[str, Any], key: str) -> None:
    assert key in Cluster().write("a/p", {"ingress": [rule]})
