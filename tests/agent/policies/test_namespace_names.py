"""The DNS responses of one Namespace change nothing for the Pods of another."""

from __future__ import annotations

from ipaddress import ip_address

import pytest

from agent.core.policies import wire
from agent.core.policies.cache import RuleCache
from agent.core.policies.objects import Kind
from agent.core.policies.reconcile import Reconciler
from apis.controlplane import v1beta2_pb2 as pb
from tests.agent.policies.support import Datapath, group_message, pod_interface, policy_message, store_of

PODS = {"a": "10.0.0.1", "b": "10.0.0.2", "c": "10.0.0.3", "d": "10.0.0.4"}
ONE, TWO = ip_address("192.0.2.1"), ip_address("192.0.2.2")


class Node:
    def __init__(self):
        self.cache, self.datapath = RuleCache(), Datapath()
        self.names = self.cache.namespace_names
        pods = store_of(
            *(pod_interface(home, home, port, ip) for port, (home, ip) in enumerate(PODS.items(), 1))
        )
        self.reconciler = Reconciler(
            self.cache, self.datapath, self.datapath.commit, pods.for_pod, frozenset({4})
        )

    async def put(self, namespace, *patterns):
        """Add or replace the policy of a Namespace, or with "" a cluster-scoped one for all Pods."""
        name = f"policy-{namespace}"
        group = group_message(
            Kind.APPLIED_TO_GROUP, name, [{"pod": (home, home)} for home in namespace or PODS]
        )
        policy = pb.NetworkPolicy.FromString(
            policy_message(name, [{"direction": "Out", "fqdns": patterns}], [name], place=(250, 5))
        )
        policy.sourceRef.namespace = namespace
        self.cache.put(Kind.APPLIED_TO_GROUP, wire.group(Kind.APPLIED_TO_GROUP, group))
        self.cache.put(Kind.NETWORK_POLICY, wire.policy(policy.SerializeToString()))
        await self.reconcile()

    async def reconcile(self, changed=()):
        self.cache.mark(changed, ())
        await self.reconciler.run_once()
        self.reconciler.forget_unused_groups()

    def matched(self, namespace):
        rules = self.datapath.wanted.values()
        return {
            ip for rule in rules if ip_address(PODS[namespace]) in rule.sources for ip in rule.destinations
        }


@pytest.mark.parametrize("policies", [["a", "b"], [""]], ids=["namespaced", "cluster-scoped"])
async def test_a_response_counts_only_in_its_namespace_and_the_agents_own_in_all(policies):
    node = Node()
    for namespace in policies:
        await node.put(namespace, "pay.test")
    await node.reconcile(node.names.learn("a", "pay.test", {ONE: 60}, 4))
    assert (node.matched("a"), node.matched("b")) == ({ONE}, set())
    assert list(node.names.ends()) == [("pay.test", True, 0.0)], "the agent still queries the name itself"
    await node.reconcile(node.names.refresh("pay.test", {TWO: 60}, 4))
    assert (node.matched("a"), node.matched("b")) == ({ONE, TWO}, {TWO})


async def test_addresses_survive_an_edit_of_the_policy_and_end_with_it():
    node = Node()
    await node.put("a", "*.test")
    await node.reconcile(node.names.learn("a", "pay.test", {ONE: 60}, 4))
    await node.put("a", "*.test", "more.example")
    assert node.matched("a") == {ONE}
    node.cache.remove(Kind.NETWORK_POLICY, "policy-a")
    await node.reconcile()
    assert not node.names.caches


async def test_a_flood_evicts_no_names_of_another_namespace_or_of_a_cluster_policy():
    node = Node()
    node.names.max_names = 10
    await node.put("", "*.admin")
    for namespace in PODS:
        await node.put(namespace, "*.test")
    changed = node.names.learn("a", "pay.test", {ONE: 60}) | node.names.learn("b", "x.admin", {TWO: 60})
    for number in range(100):
        for namespace in "bcd":
            changed |= node.names.learn(namespace, f"{number}.test", {ip_address(number + 1): 60})
    await node.reconcile(changed)
    assert node.matched("a") == {ONE}
    assert {TWO, ip_address(100)} <= node.matched("b")
    assert node.names.name_usage().used == 20
