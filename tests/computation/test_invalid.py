"""A stored policy or group that is invalid fails closed; empty entries and Node addresses follow the APIs."""

from __future__ import annotations

import pytest

from computation.graph import Graph
from tests.computation import manifests
from tests.computation.harness import upsert
from tests.computation.manifests import pod, pods
from tests.computation.test_native_translation import cluster_policy, drop
from tests.computation.world import World

PODS = [
    pod("a", {"app": "a"}, ips=("10.0.0.1",)),
    pod("b", {"app": "b"}, ips=("10.0.0.2",)),
    pod("c", {"app": "a"}, ips=("10.0.0.3",), namespace="other"),
]


def assert_enforced_as(invalid, equivalent):
    world = World()
    world.graph = Graph(world.warnings.append, fail_closed=True)
    for manifest in (*PODS, *invalid):
        upsert(world.graph, manifest)
    for manifest in (*PODS, *equivalent):
        world.oracle.apply(manifest)
    world.flush()
    assert any("is invalid" in warning for warning in world.warnings)


def expression(**fields):
    return {"podSelector": {"matchExpressions": [fields]}}


NOTHING = {
    "podSelector": {
        "matchExpressions": [{"key": "nothing", "operator": each} for each in ("Exists", "DoesNotExist")]
    }
}
SELECTORS = [
    (expression(key="app", operator="In"), NOTHING),
    (expression(key="app", operator="NotIn"), {"podSelector": {}}),
    (expression(key="app", operator="Exists", values=["a"]), expression(key="app", operator="Exists")),
    (expression(key="app", values=["a"]), expression(key="app", operator="In", values=["a"])),
    (expression(key="app=a", operator="Exists"), NOTHING),
]


@pytest.mark.parametrize("invalid, literal", SELECTORS)
def test_an_invalid_subject_keeps_the_rules_that_deny(invalid, literal):
    assert_enforced_as(
        [cluster_policy(appliedTo=[invalid, pods(app="b")], ingress=[drop(), {"action": "Allow"}])],
        [cluster_policy(appliedTo=[literal, pods(app="b")], ingress=[drop()])],
    )


@pytest.mark.parametrize("invalid, literal", SELECTORS)
def test_an_invalid_group_is_read_literally(invalid, literal):
    group = {
        "apiVersion": "crd.antrea.io/v1beta1",
        "kind": "ClusterGroup",
        "metadata": {"name": "g", "uid": "g"},
    }
    policy = cluster_policy(ingress=[drop({"group": "g"})])
    assert_enforced_as([{**group, "spec": invalid}, policy], [{**group, "spec": literal}, policy])


@pytest.mark.parametrize(
    "rule, closed",
    [
        ({"action": "Allow"}, None),
        ({"action": "Allow", "l7Protocols": [{"http": {}}]}, "Drop"),
        ({"action": "Pass"}, "Drop"),
        ({"action": "Drop"}, "Drop"),
        ({"action": "Reject"}, "Reject"),
    ],
)
def test_an_invalid_rule_allows_nothing_and_the_other_rules_stay(rule, closed):
    valid = {"action": "Allow", "ports": [{"port": 80}]}
    assert_enforced_as(
        [cluster_policy(ingress=[valid, {**rule, "ports": [{"port": 70000}]}])],
        [cluster_policy(ingress=[valid, *([{"action": closed, "ports": [{}]}] if closed else [])])],
    )


def test_an_invalid_admin_network_policy_still_denies():
    def policy(selector, *rules):
        return [
            manifests.cluster_policy(
                "AdminNetworkPolicy", subject={"namespaces": selector}, ingress=list(rules)
            )
        ]

    invalid = {"matchExpressions": [{"key": "team", "operator": "NotIn"}]}
    deny = manifests.deny()
    assert_enforced_as(policy(invalid, deny, {**deny, "action": "Allow"}), policy({}, deny))


def test_an_empty_entry_selects_the_pods_of_the_namespace():
    world = World(*PODS, cluster_policy(home="nsA", appliedTo=[{}], ingress=[drop({})]))
    (group,) = world.policy()["appliedToGroups"]
    assert world.pods("appliedtogroups", group) == world.pods("addressgroups", group) == {"a", "b"}


def test_the_nodes_peer_has_every_address_in_the_status_and_node_selector_only_the_first():
    def node(*addresses):
        entries = [{"type": kind, "address": address} for kind, address in addresses]
        return {"kind": "Node", "metadata": {"name": "n"}, "status": {"addresses": entries}}

    def addresses():
        groups = world.all.members("addressgroups").values()
        return sorted(({ip for member in group for ip in member.ips} for group in groups), key=len)

    first, name = ("InternalIP", "192.0.2.1"), ("Hostname", "n")
    antrea = {**cluster_policy(ingress=[drop({"nodeSelector": {}})]), "metadata": {"name": "q", "uid": "q"}}
    world = World(
        node(first, name, ("InternalIP", "192.0.2.2"), ("ExternalIP", "203.0.113.1")),
        manifests.cluster_policy(egress=[{"action": "Deny", "to": [{"nodes": {}}]}]),
        antrea,
    )
    assert addresses() == [{"192.0.2.1"}, {"192.0.2.1", "192.0.2.2", "203.0.113.1"}]
    world.change(node(first, name))
    assert addresses() == [{"192.0.2.1"}, {"192.0.2.1"}]
