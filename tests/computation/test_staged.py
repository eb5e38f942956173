"""A staged policy on its way from the computation to agents, also to those that know nothing of staging."""

from __future__ import annotations

import ipaddress
import subprocess
import sys

import pytest

from agent.core.policies import wire
from agent.core.policies.cache import RuleCache
from agent.core.policies.objects import Kind
from apis.controlplane.v1beta2_pb2 import NetworkPolicy
from apis.record import Media
from computation.graph import Graph
from tests.computation.harness import upsert
from tests.computation.manifests import Manifest, cluster_policy, deny, namespace, pods, policy
from tests.e2e.policysets import annotated
from tests.support import release

POLICIES = (
    policy(types=["Ingress", "Egress"], ingress=[{"from": [pods()]}]),
    cluster_policy(ingress=[deny()]),
)


def sent(graph: Graph, manifest: Manifest) -> bytes:
    upsert(graph, manifest)
    (record,) = (change.new for change in graph.flush() if change.resource == "networkpolicies")
    assert record is not None
    return record.encode(Media.PROTOBUF, None, "1")


@pytest.mark.parametrize("manifest", POLICIES)
def test_the_same_rules_in_another_field_and_another_generation(manifest: Manifest) -> None:
    warnings: list[str] = []
    graph = Graph(warnings.append)
    enforced, staged, misspelt = (
        NetworkPolicy.FromString(sent(graph, annotated(manifest, word))) for word in ("enforce", "audit", "x")
    )
    assert (list(staged.rules), list(staged.stagedRules)) == ([], list(enforced.rules))
    assert (enforced.metadata.generation, staged.metadata.generation) == (1, -1)
    assert misspelt == enforced
    assert ["is enforced, because the annotation" in warning for warning in warnings] == [True]


def test_a_namespace_asks_for_logging_later() -> None:
    graph = Graph()
    sent(graph, annotated(POLICIES[0], "audit"))
    rules = wire.policy(sent(graph, namespace("nsA", logging="true"))).rules
    assert [(rule.staged, rule.enable_logging) for rule in rules] == [(True, True)] * 2


def test_the_released_agent_finds_no_rule_on_the_wire_or_on_disk() -> None:
    if reason := release.why_not():
        pytest.skip(reason)
    staged = [sent(Graph(), annotated(manifest, "audit")) for manifest in POLICIES]
    messages = [sent(Graph(), POLICIES[0]), *staged, *(wire.policy(each).raw for each in staged)]
    code = f"from agent.policies import wire; print([len(wire.policy(each).rules) for each in {messages}])"
    said = subprocess.check_output([sys.executable, "-c", code], cwd=release.source(), text=True)
    assert said == "[2, 0, 0, 0, 0]\n"


def test_addresses_of_names_stay_known_when_it_is_enforced() -> None:
    manifest = cluster_policy(egress=[{"action": "Accept", "to": [{"domainNames": ["*.example.com"]}]}])
    graph, cache, address = Graph(), RuleCache(), ipaddress.ip_address("192.0.2.7")
    cache.put(Kind.NETWORK_POLICY, wire.policy(sent(graph, annotated(manifest, "audit"))))
    cache.names.learn("pay.example.com", {address: 600})
    cache.put(Kind.NETWORK_POLICY, wire.policy(sent(graph, manifest)))
    assert cache.names.addresses(["*.example.com"]) == {address}
