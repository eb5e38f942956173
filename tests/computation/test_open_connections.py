"""The annotation that ends open connections, on its way from a policy to the rules in an agent's datapath."""

from __future__ import annotations

import json
import subprocess
import sys
from dataclasses import replace
from pathlib import Path

import pytest

from agent.core.policies import wire
from agent.core.policies.groups import make
from agent.core.policies.objects import Kind
from apis.controlplane.v1beta2_pb2 import NetworkPolicy
from apis.kubernetes.enforcement import ANNOTATION, OPEN_CONNECTIONS
from apis.record import Media
from computation.graph import Graph
from tests.agent.policies.test_fairness import Node
from tests.computation.harness import upsert
from tests.computation.manifests import Manifest, cluster_policy, deny, namespace, policy
from tests.computation.test_staged import sent
from tests.e2e.policysets import annotated
from tests.support import release

OFFICE = {"from": [{"ipBlock": {"cidr": "192.0.2.0/24"}}]}
SPEC = {"priority": 1, "appliedTo": [{"podSelector": {}}], "ingress": [{"action": "Drop"}]}
META = {"name": "p", "uid": "uid-p", "generation": 1}
POLICIES = (
    policy(types=["Ingress", "Egress"], ingress=[OFFICE]),
    {"kind": "AntreaNetworkPolicy", "metadata": {**META, "namespace": "nsA"}, "spec": SPEC},
    {"kind": "ClusterNetworkPolicy", "metadata": META, "spec": SPEC},
    cluster_policy(ingress=[deny()]),
    cluster_policy("AdminNetworkPolicy", ingress=[deny()]),
    cluster_policy("BaselineAdminNetworkPolicy", "default", ingress=[deny()]),
)
every_kind = pytest.mark.parametrize("manifest", POLICIES, ids=lambda each: each["kind"])


def ending(manifest: Manifest, value: str = "end") -> Manifest:
    return annotated(manifest, value, OPEN_CONNECTIONS)


@every_kind
def test_only_a_policy_that_ends_connections_has_the_field(manifest: Manifest) -> None:
    graph = Graph()
    plain, ends, keeps = (
        sent(graph, each) for each in (manifest, ending(manifest), ending(manifest, "keep"))
    )
    assert keeps == plain
    message = NetworkPolicy.FromString(ends)
    assert message.endsConnections
    message.ClearField("endsConnections")
    assert message == NetworkPolicy.FromString(plain)


@every_kind
def test_json_has_the_field_except_in_a_deletion(manifest: Manifest) -> None:
    graph = Graph()
    upsert(graph, ending(manifest))
    (record,) = (change.new for change in graph.flush() if change.resource == "networkpolicies")
    assert json.loads(record.encode(Media.JSON, None, "1"))["endsConnections"] is True
    assert list(json.loads(record.tombstone(Media.JSON, "1"))) == ["metadata", "sourceRef"]


@every_kind
async def test_the_agent_sets_the_same_rules_again_when_only_the_annotation_changes(
    manifest: Manifest, tmp_path: Path
) -> None:
    graph, node = Graph(), Node(tmp_path)

    async def install(manifest: Manifest) -> dict:
        received = wire.policy(sent(graph, manifest), node.cache.policies)
        for rule in received.rules:
            for group in rule.applied_to:
                node.select(group, {"pod": ("a", "p")})
            for group in rule.peer.address_groups:
                node.cache.put(Kind.ADDRESS_GROUP, make(group, "", ()))
        node.cache.put(Kind.NETWORK_POLICY, received)
        await node.round()
        return node.datapath.committed

    plain = await install(manifest)
    assert {rule.ends_connections for rule in plain.values()} == {False}
    assert await install(ending(manifest)) == {
        name: replace(rule, ends_connections=True) for name, rule in plain.items()
    }
    assert await install(manifest) == plain


@every_kind
def test_an_invalid_value_ends_connections_and_is_logged(manifest: Manifest) -> None:
    warnings: list[str] = []
    assert sent(Graph(warnings.append), ending(manifest, "End")) == sent(Graph(), ending(manifest))
    assert [f"{OPEN_CONNECTIONS} is 'End': set it to 'end'" in each for each in warnings] == [True]


@every_kind
def test_a_staged_policy_ends_no_connections(manifest: Manifest) -> None:
    both = ending(manifest)
    both["metadata"]["annotations"][ANNOTATION] = "audit"
    staged = sent(Graph(), both)
    assert staged == sent(Graph(), annotated(manifest, "audit"))
    with_field = staged + NetworkPolicy(endsConnections=True).SerializeToString()
    assert {rule.ends_connections for rule in wire.policy(with_field).rules} == {False}


def test_the_field_stays_when_a_namespace_enables_logging() -> None:
    graph = Graph()
    sent(graph, ending(POLICIES[0]))
    rules = wire.policy(sent(graph, namespace("nsA", logging="true"))).rules
    assert [(rule.ends_connections, rule.enable_logging) for rule in rules] == [(True, True)] * 2


def test_the_released_agent_ignores_the_field() -> None:
    if reason := release.why_not():
        pytest.skip(reason)
    messages = [sent(Graph(), each) for each in (POLICIES[0], ending(POLICIES[0]))]
    code = f"from agent.policies import wire; a, b = map(wire.policy, {messages}); print(a.rules == b.rules)"
    assert subprocess.check_output([sys.executable, "-c", code], cwd=release.source(), text=True) == "True\n"
