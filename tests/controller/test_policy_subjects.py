"""Without a controller, an agent starts exactly the new Pods that no known policy selects."""

from __future__ import annotations

import random
from dataclasses import replace
from functools import partial

import pytest
from msgspec import structs

from agent.core.cni.errors import CNIError
from agent.core.cni.offline import OfflineGate
from agent.core.policies.readiness import PolicyReadiness
from apis import policy_subjects
from apis.policy_subjects import Subject
from client.resources import CONFIG_MAPS, EGRESSES, NETWORK_POLICIES
from computation.peers import peer_groups, peer_rules
from tests.agent.policies.test_disk import policy as stored_policy
from tests.computation.meanings import SERVICE_ACCOUNT
from tests.computation.test_generated_sets import ADDRESSES, KEYS, Cluster
from tests.controller.control_plane import ControlPlane
from tests.controller.test_egress_groups import egress
from tests.controller.test_native_policies import node, pod
from tests.e2e import policysets
from tests.e2e.nativesets import NativeGenerator
from tests.support.waiting import API_ERRORS, eventually


@pytest.mark.parametrize("seed", range(10))
def test_the_subjects_select_the_pods_that_the_oracle_applies_policies_to(seed):
    cluster = Cluster()
    graph, oracle = cluster.world.graph, cluster.world.oracle
    changed, known = set(), {}
    graph.on_subjects = changed.add
    for step in NativeGenerator(seed, policysets.World(ADDRESSES), dual=False).generate().steps:
        for operation in step:
            cluster.operate(operation)
            known |= {namespace: set(graph.subjects(namespace)) for namespace in changed}
            changed.clear()
            assert {name for name in known if name and known[name]} <= set(graph.namespaces_with_policies())
            subjects = policy_subjects.decode(policy_subjects.encode(set().union(*known.values())))
            groups = cluster.world.all.members("appliedtogroups").values()
            applied = {(member.namespace, member.pod) for group in groups for member in group}
            for key in KEYS:
                manifest, home = oracle.pods[key], oracle.namespaces[key[0]]["metadata"]["labels"]
                account = manifest["spec"].get("serviceAccountName", "")
                labels = {**manifest["metadata"]["labels"], SERVICE_ACCOUNT: account}
                assert any(each.selects(key[0], home, labels) for each in subjects) == (key in applied)


@pytest.mark.parametrize("seed", range(10))
def test_the_peer_subjects_select_every_pod_that_could_need_a_hold(seed):
    cluster = Cluster()
    graph, oracle = cluster.world.graph, cluster.world.oracle
    for step in NativeGenerator(seed, policysets.World(ADDRESSES), dual=False).generate().steps:
        for operation in step:
            cluster.operate(operation)
        subjects = {each for name in (None, *oracle.namespaces) for each in graph.peer_subjects(name)}
        peers = policy_subjects.denied_peers(policy_subjects.decode(policy_subjects.encode(subjects)))
        rules = [rule for policy in graph.policies() for rule in peer_rules(policy.body)]
        for key in KEYS:
            endpoint, home = graph.pod(*key), oracle.namespaces[key[0]]["metadata"]["labels"]
            matching = [rule for rule in rules if rule.groups & peer_groups(endpoint).keys()]
            if any(rule.may_deny for rule in matching):
                assert any(each.selects(key[0], home, endpoint.label_set.labels) for each in peers)
            if any(rule.may_allow for rule in matching):
                assert policy_subjects.ALLOWED_PEERS in subjects
            assert not any(each.selects(key[0], home, {}) for each in subjects), "older agents skip them"


def test_a_namespace_with_too_many_selectors_widens_only_its_own():
    generator = random.Random(1)
    many = {Subject("big", "", f"id={generator.randbytes(30).hex()}") for _ in range(35_000)}
    small = Subject("small", "", "app=web")
    assert policy_subjects.decode(policy_subjects.encode({*many, small})) == [Subject("big"), small]


@pytest.mark.daemons
async def test_the_gate_follows_what_the_controller_published(tmp_path):
    plane = ControlPlane(tmp_path)
    try:
        await plane.start_api()
        await plane.bootstrap()
        readiness = PolicyReadiness(lambda: False, lambda: True)
        on_node, has_state = [], False
        gate = OfflineGate(plane.kube, "kube-system", readiness, lambda: on_node, lambda: has_state)

        async def waits(name, fresh=True):
            try:
                await gate.check("default", name, f"uid-{name}", fresh)
            except CNIError as error:
                return str(error)
            return ""

        async def starts(name):
            return not await waits(name)

        await plane.create(node("n1"))  # the Pods of an unknown Node are deleted after 40 s
        for name in ("web", "other", "billing", "job"):
            manifest = pod(name, "n1")
            manifest["metadata"] |= {"namespace": "default", "labels": {"app": name}}
            await plane.create(manifest)
        assert "has sent this Node its policies yet" in await waits("web")
        has_state = True
        assert await starts("web"), "the controller is older, and has sent no policy"

        await plane.start_controller()
        policy = {
            "apiVersion": "networking.k8s.io/v1",
            "kind": "NetworkPolicy",
            "metadata": {"name": "web", "namespace": "default"},
            "spec": {"podSelector": {"matchLabels": {"app": "web"}}},
        }
        await plane.create(policy)
        await eventually(lambda: waits("web"), "the policy is published", ignoring=API_ERRORS)
        await plane.kube.delete(NETWORK_POLICIES.path("web", "default"))
        await eventually(lambda: starts("web"), "its deletion is published", ignoring=API_ERRORS)
        await plane.create(policy)
        await eventually(lambda: waits("web"), "the policy is published again", ignoring=API_ERRORS)

        await plane.create(
            *(egress(name, podSelector={"matchLabels": {"app": name}}) for name in ("other", "billing"))
        )
        for strict, check in ((True, waits), (False, starts), (True, waits)):
            await plane.kube.patch(EGRESSES.path("billing"), {"spec": {"strictEnforcement": strict}})
            await eventually(partial(check, "billing"), "the Egress is published", ignoring=API_ERRORS)

        assert not await waits("other", fresh=False), "no rule allows Pods by their addresses"
        web, job, other = (
            [{"podSelector": {"matchLabels": {"app": app}}}] for app in ("web", "job", "other")
        )
        rules = [{"action": "Drop", "from": job}, {"action": "Allow", "from": other}]
        spec = {"priority": 1, "appliedTo": web, "ingress": rules}
        await plane.create(policy | {"apiVersion": "crd.antrea.io/v1beta1", "spec": spec})
        await eventually(lambda: waits("job"), "the peers are published", ignoring=API_ERRORS)

        await plane.kill("controller")
        assert "can deny traffic" in await waits("job")
        assert "for an earlier Pod" in await waits("other", fresh=False)
        assert "a strict Egress" in await waits("billing")
        assert "a network policy selects it" in await waits("web")
        assert "has no Pod unknown" in await waits("unknown")
        assert await starts("other")
        readiness.note_marker("uid-web")
        readiness.note_realized(readiness.received)
        assert await starts("web"), "its policies arrived before the controller stopped"

        path = CONFIG_MAPS.path(policy_subjects.NAME, "kube-system")
        await plane.kube.patch(path, {"binaryData": {policy_subjects.KEY: "AAAA"}})
        assert "is damaged" in await waits("other")

        await plane.kube.delete(path)
        known = stored_policy("p").value
        for namespace, expected in (("another", True), ("default", False), ("", False)):
            on_node[:] = [structs.replace(known, reference=replace(known.reference, namespace=namespace))]
            assert await starts("other") == expected, "without the ConfigMap, the node's policies decide"
    finally:
        await plane.end()
