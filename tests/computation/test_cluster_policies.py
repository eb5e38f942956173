"""Policies of policy.networking.k8s.io: the numbers are those of the project's list of cases."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Any

import pytest
import yaml

from computation.errors import MalformedObject
from computation.graph import Graph
from tests.computation.harness import upsert
from tests.computation.manifests import Manifest, deny, namespace, pod
from tests.computation.manifests import cluster_policy as policy
from tests.computation.manifests import policy as policy_of_a_team
from tests.computation.world import World

ANY = [{"cidr": {"ip": "AAAAAAAAAAAAAP//AAAAAA=="}}, {"cidr": {"ip": "AAAAAAAAAAAAAAAAAAAAAA=="}}]


def rules(world: World) -> list[Manifest]:
    found: list[Manifest] = world.policy()["rules"]
    return found


@pytest.mark.parametrize(
    "written, place, type",
    [
        (policy("AdminNetworkPolicy"), (251, 10), "AdminNetworkPolicy"),
        (policy("BaselineAdminNetworkPolicy"), (254, 1), "BaselineAdminNetworkPolicy"),
        (policy(tier="Admin", priority=0), (220, 0), "K8sClusterNetworkPolicy"),
        (policy(tier="Baseline"), (254, 10), "K8sClusterNetworkPolicy"),
    ],
    ids=["41", "44", "45 Admin", "45 Baseline"],
)
def test_41_44_45_where_each_kind_stands(written: Manifest, place: tuple[int, int], type: str) -> None:
    found = World(written).policy()
    assert (found["tierPriority"], found["priority"]) == place
    assert found["sourceRef"] == {"type": type, "name": "p", "uid": "uid-p"}


def test_41_42_48_ports_in_both_versions() -> None:
    old = [{"portNumber": {"protocol": "UDP", "port": 53}}, {"namedPort": "http"},
           {"portRange": {"protocol": "TCP", "start": 1000, "end": 1999}}]  # fmt: skip
    new = [{"udp": {"destinationPort": {"number": 53}}}, {"destinationNamedPort": "http"},
           {"tcp": {"destinationPort": {"range": {"start": 1000, "end": 1999}}}}]  # fmt: skip
    services = [{"protocol": "UDP", "port": 53}, {"port": "http"},
                {"protocol": "TCP", "port": 1000, "endPort": 1999}]  # fmt: skip
    assert rules(World(policy("AdminNetworkPolicy", ingress=[deny(ports=old)])))[0]["services"] == services
    world = World(policy(ingress=[deny(protocols=new), deny(protocols=[{"udp": {}}])]))
    assert [rule["services"] for rule in rules(world)] == [services, [{"protocol": "UDP"}]]


def test_43_who_can_be_reached() -> None:
    to = [{"nodes": {}}, {"domainNames": ["*.kubernetes.io", "example.com."]}, {"networks": ["10.0.0.0/8"]}]
    world = World(policy(egress=[{"action": "Accept", "to": to}]))
    assert rules(world)[0]["to"] == {
        "addressGroups": [world.oracle.native()[0].peers[0].name],
        "ipBlocks": [{"cidr": {"ip": "AAAAAAAAAAAAAP//CgAAAA==", "prefixLength": 8}}],
        "fqdns": ["*.kubernetes.io", "example.com"],
    }


def test_actions_and_places_in_the_policy() -> None:
    written = [{**deny(), "action": action} for action in ("Accept", "Deny", "Pass")]
    assert [(rule["action"], rule.get("priority", 0)) for rule in rules(World(policy(ingress=written)))] == [
        ("Allow", 0), ("Drop", 1), ("Pass", 2),
    ]  # fmt: skip


@pytest.mark.parametrize(
    "action, expected, peer",
    [("Deny", "Drop", {"ipBlocks": ANY}), ("Pass", "Drop", {"ipBlocks": ANY}), ("Accept", "Allow", {})],
)
def test_46_47_a_peer_of_a_newer_version_lets_nobody_through(
    action: str, expected: str, peer: Manifest
) -> None:
    world = World()
    strange = {"action": action, "from": [{"hosts": ["a"]}]}
    for manifest in (pod("a"), policy(ingress=[strange])):
        upsert(world.graph, manifest)
    (change,) = [each for each in world.graph.flush() if each.resource == "networkpolicies"]
    world.all.follow(change)
    assert (rules(world)[0]["action"], rules(world)[0]["from"]) == (expected, peer)
    (warning,) = world.warnings
    assert warning.startswith("Kubernetes ClusterNetworkPolicy p: spec.ingress[0] has a peer")


@pytest.mark.parametrize("protocol", [{"icmp": {}}, {"tcp": {"destinationPort": {"set": "web"}}}], ids=str)
@pytest.mark.parametrize("action, expected", [("Deny", ("Drop", ANY)), ("Accept", ("Allow", None))])
def test_a_protocol_of_a_newer_version_lets_nothing_through(
    action: str, expected: tuple[str, Any], protocol: Manifest
) -> None:
    world = World()
    upsert(world.graph, policy(ingress=[{**deny(protocols=[protocol]), "action": action}]))
    for change in world.graph.flush():
        world.all.follow(change)
    (rule,) = rules(world)
    assert (rule["action"], rule["from"].get("ipBlocks")) == expected
    assert "services" not in rule
    assert "addressGroups" not in rule["from"]


def test_policies_of_one_name_and_different_kinds_do_not_meet() -> None:
    kinds = ("ClusterNetworkPolicy", "AdminNetworkPolicy", "BaselineAdminNetworkPolicy")
    written = [policy(kind) for kind in kinds]
    for manifest in written:
        manifest["metadata"]["uid"] = f"uid-{manifest['kind']}"
    world = World(*written)
    assert set(world.all.policies) == {f"uid-{kind}" for kind in kinds}
    world.remove(written[0])
    assert set(world.all.policies) == {f"uid-{kind}" for kind in kinds[1:]}


def test_it_is_on_the_nodes_of_its_pods() -> None:
    subject = {"pods": {"namespaceSelector": {"matchLabels": {"team": "red"}}, "podSelector": {}}}
    world = World(
        namespace("x", {"team": "red"}),
        pod("a", namespace="x", node="n1"),
        pod("b", namespace="y", node="n2"),
        policy(subject=subject, ingress=[deny()]),
        nodes=("n1", "n2"),
    )
    assert world.span("networkpolicies", "uid-p") == {"n1"}
    world.change(namespace("y", {"team": "red"}))
    assert world.span("networkpolicies", "uid-p") == {"n1", "n2"}


@pytest.mark.parametrize(
    "spec, field",
    [
        ({"subject": {}}, "spec.subject"),
        ({"ingress": [deny(protocols=[{"tcp": {"destinationPort": {"number": 70000}}}])]},
         "spec.ingress[0].protocols[0].port"),
        ({"subject": {"namespaces": {"matchExpressions": [{"key": "a", "operator": "Near"}]}}},
         "spec.subject.namespaces.matchExpressions[0].operator"),
    ],
    ids=str,
)  # fmt: skip
def test_what_cannot_be_computed_is_left_out_by_name(spec: dict[str, Any], field: str) -> None:
    graph = Graph()
    with pytest.raises(MalformedObject) as caught:
        upsert(graph, policy(**spec))
    assert (caught.value.kind, caught.value.field) == ("Kubernetes ClusterNetworkPolicy", field)
    assert not list(graph.flush())


def test_the_documented_example() -> None:
    """The manual's example: monitoring reaches all Pods, and others reach the shop if its team allows it."""
    text = (Path(__file__).parents[2] / "docs" / "tasks/policies.md").read_text()
    blocks = re.findall(r"```yaml\n(.*?)```", text, re.DOTALL)
    examples = list(yaml.safe_load_all(next(block for block in blocks if "k8s.io/v1alpha2" in block)))
    for number, example in enumerate(examples):
        example["metadata"]["uid"] = f"uid-{number}"
    names = ("shop", "monitoring", "other")
    world = World(
        *[namespace(name, {"kubernetes.io/metadata.name": name}) for name in names],
        *[pod("web", namespace=name, ips=(f"10.0.0.{number}",)) for number, name in enumerate(names)],
        *examples,
    )

    def into(name: str) -> set[str]:
        return {each for each in names if world.oracle.allowed(f"{each}/web", f"{name}/web", "TCP", 80)}

    assert (into("shop"), into("other")) == ({"shop", "monitoring"}, set(names))
    world.change(
        policy_of_a_team(namespace="shop", uid="uid-s", ingress=[{"from": [{"namespaceSelector": {}}]}])
    )
    assert into("shop") == set(names)
    world.change(policy_of_a_team(namespace="other", uid="uid-o", types=["Ingress"]))
    assert into("other") == {"other", "monitoring"}
