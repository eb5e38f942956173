"""Antrea's own policies, case by case: the numbers are those of the project's list of cases."""

from __future__ import annotations

from typing import Any

import pytest

from apis.antrea.codec import CLUSTER_POLICIES
from computation.errors import MalformedObject
from computation.graph import Graph
from tests.computation.harness import upsert
from tests.computation.manifests import Manifest, namespace, namespaces, pod, pods
from tests.computation.world import World, name

ANY = [{"cidr": {"ip": "AAAAAAAAAAAAAP//AAAAAA=="}}, {"cidr": {"ip": "AAAAAAAAAAAAAAAAAAAAAA=="}}]


def cluster_policy(*, home: str = "", **spec: Any) -> Manifest:
    """``home``: a namespace makes it a NetworkPolicy of Antrea."""
    metadata = {"name": "p", "uid": "uid-p", "generation": 1, **({"namespace": home} if home else {})}
    return {
        "apiVersion": "crd.antrea.io/v1beta1",
        "kind": "NetworkPolicy" if home else "ClusterNetworkPolicy",
        "metadata": metadata,
        "spec": {"priority": 5, "appliedTo": [pods(app="a")], **spec},
    }


def tier(name: str, priority: int) -> Manifest:
    api = "crd.antrea.io/v1beta1"
    return {"apiVersion": api, "kind": "Tier", "metadata": {"name": name}, "spec": {"priority": priority}}


def drop(*peers: Manifest, **more: Any) -> Manifest:
    return {"action": "Drop", **({"from": list(peers)} if peers else {}), **more}


def rules(world: World) -> list[Manifest]:
    found: list[Manifest] = world.policy()["rules"]
    return found


@pytest.mark.parametrize(
    "written, priority", [("", 250), ("Emergency", 50), ("custom", 7), ("unknown", 250)], ids=str
)
def test_17_the_tier_decides(written: str, priority: int) -> None:
    world = World(tier("emergency", 50), tier("custom", 7), tier("application", 250))
    world.change(cluster_policy(tier=written))
    assert world.policy()["tierPriority"] == priority


def test_a_tier_that_comes_later_or_goes_counts_from_then_on() -> None:
    world = World(cluster_policy(tier="custom"))
    assert world.policy()["tierPriority"] == 250
    world.change(tier("custom", 7))
    assert world.policy()["tierPriority"] == 7
    world.remove(tier("custom", 7))
    assert world.policy()["tierPriority"] == 250


def test_19_priorities_count_in_each_direction() -> None:
    world = World(cluster_policy(ingress=[drop()] * 3, egress=[drop()] * 2))
    assert [(rule["direction"], rule.get("priority", 0)) for rule in rules(world)] == [
        ("In", 0), ("In", 1), ("In", 2), ("Out", 0), ("Out", 1),
    ]  # fmt: skip


def test_20_groups_rule_by_rule() -> None:
    written = [drop(appliedTo=[pods(app="a")]), drop(appliedTo=[pods(app="b")])]
    world = World(cluster_policy(appliedTo=[], ingress=written))
    assert "appliedToGroups" not in world.policy()
    assert [rule["appliedToGroups"] for rule in rules(world)] == [
        [name(pods(app="a"), "")], [name(pods(app="b"), "")],
    ]  # fmt: skip


def test_21_each_namespace_gets_a_rule_for_its_own_pods() -> None:
    own = {"namespaces": {"match": "Self"}}
    written = [drop(own, ports=[{"port": 80}]), drop(namespaces(ns="a"), ports=[{"port": 81}])]
    world = World(
        *[namespace(each, {"ns": each}) for each in "abc"],
        cluster_policy(appliedTo=[namespaces()], ingress=written),
    )
    assert [(rule.get("priority", 0), rule["from"]["addressGroups"], rule["appliedToGroups"])
            for rule in rules(world)] == [
        *[(0, [name({}, each)], [name({}, each)]) for each in "abc"],
        (1, [name(namespaces(ns="a"))], [name(namespaces())]),
    ]  # fmt: skip
    world.change(namespace("d"))
    assert len(rules(world)) == 5


def test_23_namespaces_with_equal_labels_share_a_rule() -> None:
    alike = {"namespaces": {"sameLabels": ["foo2"]}}
    world = World(
        namespace("a", {"foo1": "bar1"}),
        *[namespace(each, {"foo2": "bar2"}) for each in "bc"],
        pod("p", namespace="a", node="node-1"),
        cluster_policy(appliedTo=[namespaces()], ingress=[drop(alike)]),
        nodes=("node-1",),
    )
    (rule,) = rules(world)
    assert rule["from"] == {"addressGroups": [name(namespaces(foo2="bar2"))]}
    assert rule["appliedToGroups"] == [name({}, "b"), name({}, "c")]
    assert world.span("networkpolicies", "uid-p") == {"node-1"}, "a namespace that is left out counts too"


def test_25_26_service_accounts() -> None:
    account = {"serviceAccount": {"name": "sa1", "namespace": "ns1"}}
    world = World(cluster_policy(appliedTo=[account], ingress=[drop(account)]))
    group = "6b83e55f-ae93-54b0-b220-29f3fdc7dc22"
    assert world.policy()["appliedToGroups"] == [group]
    assert rules(world)[0]["from"] == {"addressGroups": [group]}


def test_28_services_are_passed_on() -> None:
    written = {"action": "Drop", "toServices": [{"name": "web"}, {"name": "db", "namespace": "other"}]}
    world = World(cluster_policy(home="nsA", egress=[written]))
    assert rules(world)[0]["to"] == {
        "toServices": [{"name": "web", "namespace": "nsA"}, {"name": "db", "namespace": "other"}]
    }


def test_29_services_of_other_clusters_mean_the_derived_service() -> None:
    written = {"toServices": [{"name": "web", "scope": "ClusterSet"}, {"name": "db", "scope": "Cluster"}]}
    world = World(cluster_policy(home="nsA", egress=[{"action": "Drop", **written}]))
    assert rules(world)[0]["to"] == {
        "toServices": [{"name": "antrea-mc-web", "namespace": "nsA"}, {"name": "db", "namespace": "nsA"}]
    }
    assert not world.warnings


def test_31_to_35_what_a_rule_says_of_the_traffic() -> None:
    written = drop(
        ports=[{"port": 80, "sourcePort": 32220, "sourceEndPort": 32230}],
        protocols=[{"icmp": {"icmpType": 8, "icmpCode": 0}}, {"icmp": {}}, {"igmp": {"igmpType": 17}}],
        l7Protocols=[{"http": {"host": "h", "method": "GET", "path": "/"}}, {"tls": {"sni": "s"}}],
        name="named",
        enableLogging=True,
        logLabel="label",
    )
    world = World(cluster_policy(ingress=[written]))
    (rule,) = rules(world)
    assert rule["services"] == [
        {"protocol": "TCP", "port": 80, "srcPort": 32220, "srcEndPort": 32230},
        {"protocol": "ICMP", "icmpType": 8, "icmpCode": 0},
        {"protocol": "ICMP"},
        {"protocol": "IGMP", "igmpType": 17},
    ]
    assert rule["l7Protocols"] == written["l7Protocols"]
    assert (rule["name"], rule["enableLogging"], rule["logLabel"]) == ("named", True, "label")
    assert rule["from"] == {"ipBlocks": ANY}


def node(name: str, **labels: str) -> Manifest:
    address = {"type": "InternalIP", "address": "192.0.2.1"}
    return {
        "kind": "Node",
        "metadata": {"name": name, "labels": labels},
        "spec": {"podCIDRs": ["10.7.0.0/24"]},
        "status": {"addresses": [address]},
    }


def group(name: str, uid: str = "", home: str = "", **spec: Any) -> Manifest:
    return {
        "apiVersion": "crd.antrea.io/v1beta1",
        "kind": "Group" if home else "ClusterGroup",
        "metadata": {"name": name, "uid": uid or f"uid-{name}", **({"namespace": home} if home else {})},
        "spec": spec,
    }


def test_36_a_service_is_on_every_node_for_as_long_as_a_policy_names_it() -> None:
    target = {"service": {"name": "svc1", "namespace": "default"}}
    written = cluster_policy(appliedTo=[target], ingress=[drop()])
    world = World(node("n1"), node("n2"), written, nodes=("n1", "n2", "n3"))
    name = "a5649617-2174-5f27-94f8-f31866f2cc8c"
    assert world.policy()["appliedToGroups"] == [name]
    assert world.span("appliedtogroups", name) == {"n1", "n2"}
    world.change(node("n3"))
    world.remove(node("n1"))
    assert world.span("networkpolicies", "uid-p") == {"n2", "n3"}
    world.remove(written)
    assert not world.all.groups
    world.change(written)
    assert world.span("networkpolicies", "uid-p") == {"n2", "n3"}


def test_37_nodes_are_selected_by_their_labels_as_they_are_now() -> None:
    linux = {"nodeSelector": {"matchLabels": {"os": "linux"}}}
    written = cluster_policy(appliedTo=[linux], ingress=[drop(linux)])
    world = World(node("n1", os="linux"), node("n2"), written, nodes=("n1", "n2"))
    assert world.span("networkpolicies", "uid-p") == {"n1"}
    (name,) = rules(world)[0]["from"]["addressGroups"]
    assert {member.ips for member in world.all.members("addressgroups")[name]} == {("10.7.0.1", "192.0.2.1")}
    world.change(node("n1"), node("n2", os="linux"))
    assert world.span("networkpolicies", "uid-p") == {"n2"}
    world.change(node("n1", os="linux"))
    for name, watch in world.nodes.items():
        ((member,),) = watch.members("appliedtogroups").values()
        assert member.pod == name, "a node hears of itself alone"


def test_38_64_65_a_group_stands_for_whom_it_says_now() -> None:
    world = World(
        pod("a", {"app": "a"}, namespace="x", node="n1"),
        pod("b", {"app": "b"}, namespace="x", node="n2"),
        cluster_policy(appliedTo=[{"group": "who"}], ingress=[drop({"group": "parent"})]),
        nodes=("n1", "n2"),
    )
    assert rules(world)[0]["from"] == {}, "a group that is not there matches nobody"
    world.change(group("who", **pods(app="a")), group("parent", childGroups=["who", "nets", "none"]))
    assert world.policy()["appliedToGroups"] == ["who"]
    assert world.span("networkpolicies", "uid-p") == {"n1"}
    assert world.pods("addressgroups", "parent") == {"a"}
    world.change(group("nets", ipBlocks=[{"cidr": "10.0.0.0/8"}]), group("who", **pods(app="b")))
    assert rules(world)[0]["from"]["ipBlocks"] == [
        {"cidr": {"ip": "AAAAAAAAAAAAAP//CgAAAA==", "prefixLength": 8}}
    ]
    assert world.span("networkpolicies", "uid-p") == {"n2"}
    world.change(group("nets", childGroups=["who"]))
    assert rules(world)[0]["from"] == {}, "nested too deep"
    world.remove(group("who"), group("parent"), group("nets"))
    assert "appliedToGroups" not in world.policy()
    assert not world.all.groups


def test_58_a_group_with_pods_elsewhere_can_not_be_applied_to() -> None:
    world = World(
        pod("own", namespace="x", node="n1"),
        group("g", home="x", **namespaces()),
        cluster_policy(home="x", appliedTo=[{"group": "g"}, pods()], ingress=[drop()]),
        nodes=("n1",),
    )
    assert world.span("networkpolicies", "uid-p") == {"n1"}
    world.change(pod("other", namespace="y", node="n1"))
    assert world.span("networkpolicies", "uid-p") == set()
    world.remove(pod("other", namespace="y"))
    assert world.span("networkpolicies", "uid-p") == {"n1"}


def test_policies_of_one_name_and_different_kinds_do_not_meet() -> None:
    other = {**cluster_policy(home="nsA"), "metadata": {"name": "p", "namespace": "nsA", "uid": "uid-q"}}
    world = World(cluster_policy(), other)
    assert set(world.all.policies) == {"uid-p", "uid-q"}
    world.remove(other)
    assert set(world.all.policies) == {"uid-p"}


@pytest.mark.parametrize(
    "spec, field",
    [
        ({"appliedTo": [{}]}, "spec.appliedTo[0]"),
        ({"ingress": [{"action": "Hide"}]}, "spec.ingress[0].action"),
        ({"ingress": [drop({"namespaces": {}})]}, "spec.ingress[0].from[0].namespaces"),
        (
            {"ingress": [drop(ports=[{"port": 80, "sourcePort": 70000}])]},
            "spec.ingress[0].ports[0].sourcePort",
        ),
        ({"egress": [{"action": "Allow", "l7Protocols": [{}]}]}, "spec.egress[0].l7Protocols[0]"),
    ],
    ids=str,
)
def test_what_cannot_be_computed_is_left_out_by_name(spec: dict[str, Any], field: str) -> None:
    graph = Graph()
    upsert(graph, cluster_policy())
    with pytest.raises(MalformedObject) as caught:
        upsert(graph, cluster_policy(**spec))
    assert (caught.value.kind, caught.value.name, caught.value.field) == (CLUSTER_POLICIES.kind, "p", field)
    (change,) = [change for change in graph.flush() if change.resource == "networkpolicies"]
    assert change.new is not None
