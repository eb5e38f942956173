"""Random sequences of changes: whatever the order, the graph says what the oracle says.

After every flush the clients of four watches (everybody's, and those of three nodes) hold exactly what the
oracle computes from scratch. In between it is checked that a node never has a policy without its groups,
that old versions still encode to what they were, and that an object is told at most once (twice if it grows
and shrinks). A third run cuts each flush into the smallest steps and reads what was told at every pause.
"""

from __future__ import annotations

import copy
import random
from typing import Any

import pytest
from hypothesis import HealthCheck, settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, rule

import computation.groups
import computation.links
import computation.namespaces
import computation.scopes
import computation.steps
from apis.record import Change, Media, Record
from computation.graph import Graph
from tests.computation import strategies
from tests.computation.cluster_oracle import KINDS
from tests.computation.harness import Document, Stream, delete, encoded, member, upsert
from tests.computation.meanings import kind_of
from tests.computation.oracle import Oracle

Manifest = dict[str, Any]


def needed_groups(policy: Document, elsewhere: set[str]) -> set[tuple[str, str]]:
    """The groups that a node must have with a policy. ``elsewhere`` are the applied-to groups without members
    on the node: a policy may have several, and comes with those that concern the node."""
    rules = policy.get("rules", ())
    names = {name for each in (policy, *rules) for name in each.get("appliedToGroups", ())}
    found = {("appliedtogroups", name) for name in (names - elsewhere if len(names) > 1 else names)}
    for each in rules:
        for side in ("from", "to"):
            found.update(("addressgroups", name) for name in each[side].get("addressGroups", ()))
    return found


def content(document: Document) -> object:
    """A document with its members as a set."""
    rest = {key: value for key, value in document.items() if key != "groupMembers"}
    return rest, frozenset(map(member, document.get("groupMembers", ())))


class Computation(RuleBasedStateMachine):
    def __init__(self) -> None:
        super().__init__()
        self.graph = Graph()
        self.oracle = Oracle()
        self.watches = [Stream(None), *map(Stream, strategies.NODES)]
        self.uids = 0
        self.gone: dict[tuple[str, str, str], str] = {}  # uids of removed policies, by kind and name
        self.missing: dict[str | None, set[str]] = {}  # by watch, as of the last flush
        # Versions with what they were when they were told, for one view each.
        self.versions: list[tuple[Record, str, str | None, object]] = []

    @initialize(
        namespaces=st.lists(strategies.namespaces(), max_size=3),
        pods=st.lists(strategies.pods(), min_size=4, max_size=10),
        policies=st.lists(strategies.network_policies(), min_size=1, max_size=4),
    )
    def populate(self, namespaces: list[Manifest], pods: list[Manifest], policies: list[Manifest]) -> None:
        for manifest in (*namespaces, *pods):
            self.apply(manifest)
        for manifest in policies:
            self.place(manifest, again=False)

    def apply(self, manifest: Manifest) -> None:
        self.oracle.apply(manifest)
        upsert(self.graph, manifest)

    @rule(manifest=strategies.namespaces())
    def put_namespace(self, manifest: Manifest) -> None:
        self.apply(manifest)

    @rule(manifest=strategies.pods())
    def put_pod(self, manifest: Manifest) -> None:
        self.apply(manifest)

    @rule(manifest=strategies.pods(), part=st.sampled_from(["labels", "node", "addresses", "ports"]))
    def edit_a_pod(self, manifest: Manifest, part: str) -> None:
        """Change one thing about a pod that is there, whichever comes next after the drawn name."""
        if not self.oracle.pods:
            return
        keys = sorted(self.oracle.pods)
        wanted = (manifest["metadata"]["namespace"], manifest["metadata"]["name"])
        known = copy.deepcopy(self.oracle.pods[next((key for key in keys if key >= wanted), keys[0])])
        match part:
            case "labels":
                known["metadata"]["labels"] = manifest["metadata"]["labels"]
            case "node":
                known["spec"]["nodeName"] = manifest["spec"]["nodeName"]
            case "addresses":
                known["status"] = manifest["status"]
            case "ports":
                known["spec"] |= {key: manifest["spec"][key] for key in ("containers", "initContainers")}
        self.apply(known)

    @rule(manifest=strategies.pods(), moved=st.none() | strategies.labels)
    def roll_out(self, manifest: Manifest, moved: dict[str, str] | None) -> None:
        """All pods of a namespace become new replicas of one, and perhaps the namespace gets other labels."""
        meta = manifest["metadata"]
        self.uids += 1
        for number, name in enumerate(strategies.PODS):
            spec = {**manifest["spec"], "hostNetwork": False, "nodeName": strategies.NODES[number % 2]}
            status = {"phase": "Running", "podIPs": [{"ip": f"10.2.{self.uids}.{number}"}]}
            self.apply({**manifest, "metadata": {**meta, "name": name}, "spec": spec, "status": status})
        if moved is not None:
            self.apply({"kind": "Namespace", "metadata": {"name": meta["namespace"], "labels": moved}})

    @rule()
    def flush_again(self) -> None:
        """More batches of few changes, as in a quiet cluster."""
        self.run_flush(random.Random(0))

    @rule(manifest=strategies.network_policies(), again=st.booleans())
    def put_policy(self, manifest: Manifest, again: bool) -> None:
        """Update the policy of that name, or replace it by one of another uid."""
        self.place(manifest, again)

    def place(self, manifest: Manifest, again: bool) -> None:
        meta = manifest["metadata"]
        key = (meta.get("namespace", ""), meta["name"])
        gone = self.gone.get((kind_of(manifest), *key))
        known = self.oracle.policies_of(kind_of(manifest)).get(key)
        if known is not None and not again:
            meta["uid"] = known["metadata"]["uid"]
        elif known is None and gone is not None and not again:
            meta["uid"] = gone  # as after an interruption in which nothing happened to it
        else:
            self.uids += 1
            meta["uid"] = f"uid-{self.uids}"
        self.apply(manifest)

    @rule(manifest=strategies.egresses, again=st.booleans())
    def put_egress(self, manifest: Manifest, again: bool) -> None:
        """Update the Egress of that name, or replace it by one of another uid."""
        known = self.oracle.egresses.get(manifest["metadata"]["name"])
        if known is None or again:
            self.uids += 1
        manifest["metadata"]["uid"] = (
            f"uid-{self.uids}" if known is None or again else known["metadata"]["uid"]
        )
        self.apply(manifest)

    @rule(name=st.sampled_from(strategies.EGRESSES))
    def remove_egress(self, name: str) -> None:
        self.take("Egress", "", name)

    @rule(
        kind=st.sampled_from(["Namespace", "Pod", "Pod", "NetworkPolicy"]),
        namespace=st.sampled_from(strategies.NAMESPACES),
        pod=st.sampled_from(strategies.PODS),
        policy=st.sampled_from(strategies.POLICIES),
    )
    def remove(self, kind: str, namespace: str, pod: str, policy: str) -> None:
        self.take(kind, namespace, {"Namespace": namespace, "Pod": pod, "NetworkPolicy": policy}[kind])

    def take(self, kind: str, namespace: str, name: str) -> None:
        known = self.oracle.policies_of(kind).get((namespace, name))
        if known is not None:
            self.gone[(kind, namespace, name)] = known["metadata"]["uid"]
        self.oracle.delete(kind, namespace, name)
        delete(self.graph, kind, namespace, name)

    @rule(pick=st.randoms(use_true_random=False))
    def flush(self, pick: random.Random) -> None:
        self.run_flush(pick)

    def run_flush(self, pick: random.Random) -> None:
        told: dict[tuple[str, str], int] = {}
        # Where a policy has several applied-to groups, a node has those that concern it: from now on, and
        # those that have always done so all the time.
        now = self.absent()
        ever = {node: names | self.missing.get(node, names) for node, names in now.items()}
        self.missing = now
        for change in self.graph.steps():
            self.pause()
            if change is None:
                continue
            self.check_concerned(change)
            key = (change.resource, change.key[1])
            told[key] = told.get(key, 0) + 1
            assert told[key] <= (1 if change.resource == "networkpolicies" else 2)
            for watch in self.watches:
                watch.follow(change)
                for uid, policy in watch.policies.items():
                    told_now = change.resource == "networkpolicies" and change.key[1] == uid
                    needed = needed_groups(policy, (now if told_now else ever)[watch.node])
                    assert needed <= watch.groups.keys(), "a policy without its groups"
            if change.new is not None:
                view = pick.choice([None, *strategies.NODES]) if change.new.has_views else None
                self.versions.append(
                    (change.new, change.resource, view, content(encoded(change.new, change.resource, view)))
                )
        assert not self.graph.dirty
        assert list(self.graph.flush()) == []
        self.check_watches()

    def absent(self) -> dict[str | None, set[str]]:
        """By watch: the applied-to groups without members on its node."""
        groups = self.oracle.applied_to_groups()
        return {
            watch.node: {name for name, group in groups.items() if watch.node not in (None, *group.span)}
            for watch in self.watches
        }

    def check_concerned(self, change: Change) -> None:
        """A delta names the nodes in whose view it is something: the server tells nobody else."""
        if change.delta is None or change.new is None:
            return
        nodes = change.delta.nodes
        for node in strategies.NODES:
            view = node if change.new.has_views else None
            if nodes is not None and node not in nodes:
                assert change.delta.encode(Media.JSON, view, "7") is None

    def pause(self) -> None:
        """The flush is open, and others run."""

    def check_watches(self) -> None:
        policies = self.oracle.policies()
        address_groups = self.oracle.address_groups()
        seen_by_node = {
            "appliedtogroups": self.oracle.applied_to_groups(),
            "egressgroups": self.oracle.egress_groups(),
        }
        for watch in self.watches:
            node = watch.node
            assert watch.policies == {
                uid: policy.document
                for uid, policy in policies.items()
                if node is None or node in policy.span
            }
            assert watch.members("addressgroups") == {
                name: group.members
                for name, group in address_groups.items()
                if node is None or node in group.span
            }
            for resource, groups in seen_by_node.items():
                assert watch.members(resource) == {
                    name: frozenset(
                        member
                        for each, members in group.members.items()
                        if node is None or each == node
                        for member in members
                    )
                    for name, group in groups.items()
                    if node is None or node in group.span
                }

    @invariant()
    def old_versions_are_what_they_were(self) -> None:
        self.check_versions()

    def check_versions(self) -> None:
        for record, resource, view, expected in self.versions[-12:]:
            assert content(encoded(record, resource, view)) == expected

    def teardown(self) -> None:
        """What was there goes; nothing may stay behind in the graph."""
        for namespace, name in list(self.oracle.native_policies):
            self.graph.delete_antrea_policy(namespace, name)
        for kind, policies in self.oracle.cluster_policies.items():
            for _, name in policies:
                delete(self.graph, kind, "", name)
        for name in list(self.oracle.tiers):
            self.graph.delete_tier(name)
        for name in list(self.oracle.egresses):
            self.graph.delete_egress(name)
        for name in list(self.oracle.nodes):
            self.graph.delete_node(name)
        for key in list(self.oracle.groups):
            namespace, _, name = key.rpartition("/")
            self.graph.delete_group(namespace, name)
        for namespace, name in list(self.oracle.services):
            self.graph.delete_service(namespace, name)
        for namespace, name in list(self.oracle.entities):
            self.graph.delete_external_entity(namespace, name)
        for namespace, name in list(self.oracle.network_policies):
            self.graph.delete_network_policy(namespace, name)
        for namespace, name in list(self.oracle.pods):
            self.graph.delete_pod(namespace, name)
        for name in list(self.oracle.namespaces):
            self.graph.delete_namespace(name)
        for change in self.graph.flush():
            for watch in self.watches:
                watch.follow(change)
        for watch in self.watches:
            assert not watch.policies
            assert not watch.groups
        for population in self.graph._populations._all:
            assert not population.namespaces
            assert not population.backlog
            selections = population.selections
            assert not selections._scopes
            assert not selections._scope_index._places
            for index in (selections.links.label_set_index, selections.links.namespace_index):
                assert index is None or not index._keys
        assert not self.graph._populations.unions.living
        assert not self.graph._native._by_group


class IndexedComputation(Computation):
    """The same with every index in use from the first object on, as in a large cluster."""

    def __init__(self) -> None:
        super().__init__()
        self.saved = [
            (computation.namespaces, "INDEX_FROM"),
            (computation.scopes, "SELECTIONS_INDEX_FROM"),
            (computation.links, "NAMESPACES_INDEX_FROM"),
            (computation.links, "CLUSTER_INDEX_FROM"),
            (computation.groups, "LARGE_FROM"),
        ]
        self.values = [getattr(module, name) for module, name in self.saved]
        for module, name in self.saved:
            setattr(module, name, 0)

    def teardown(self) -> None:
        try:
            super().teardown()
        finally:
            for (module, name), value in zip(self.saved, self.values, strict=True):
                setattr(module, name, value)


class SlicedComputation(IndexedComputation):
    """Each piece of work is a step of its own, and at every pause somebody reads what was told so far."""

    def __init__(self) -> None:
        super().__init__()
        self.saved.append((computation.steps, "STEP"))
        self.values.append(computation.steps.STEP)
        computation.steps.STEP = 1
        self.graph = Graph()  # which takes from STEP what it puts off
        self.pauses = 0

    def pause(self) -> None:
        self.pauses += 1
        self.check_versions()


class NativeComputation(SlicedComputation):
    """Policies with tiers beside those of Kubernetes, and what they depend on."""

    @initialize(
        policies=st.lists(
            strategies.antrea_policies() | strategies.cluster_policies(), min_size=1, max_size=4
        )
    )
    def populate_native(self, policies: list[Manifest]) -> None:
        for manifest in policies:
            self.place(manifest, again=False)

    @rule(manifest=strategies.antrea_policies(), again=st.booleans())
    def put_native_policy(self, manifest: Manifest, again: bool) -> None:
        self.place(manifest, again)

    @rule(manifest=strategies.cluster_policies(), again=st.booleans())
    def put_cluster_policy(self, manifest: Manifest, again: bool) -> None:
        self.place(manifest, again)

    @rule(kind=st.sampled_from(KINDS), name=st.sampled_from(strategies.POLICIES))
    def remove_cluster_policy(self, kind: str, name: str) -> None:
        self.take(kind, "", name)

    @rule(manifest=strategies.others)
    def put_other(self, manifest: Manifest) -> None:
        """Something that policies depend on."""
        if manifest["kind"].endswith("Group"):
            self.uids += 1
            manifest["metadata"]["uid"] = f"uid-{self.uids}"
        self.apply(manifest)

    @rule(manifest=strategies.others)
    def remove_other(self, manifest: Manifest) -> None:
        meta = manifest["metadata"]
        self.take(manifest["kind"], meta.get("namespace", ""), meta["name"])

    @rule(changes=st.lists(st.tuples(strategies.entities() | strategies.nodes(), st.booleans()), max_size=6))
    def come_and_go(self, changes: list[tuple[Manifest, bool]]) -> None:
        for manifest, there in changes:
            (self.put_other if there else self.remove_other)(manifest)

    @rule(namespace=st.sampled_from(["", *strategies.NAMESPACES]), name=st.sampled_from(strategies.POLICIES))
    def remove_native_policy(self, namespace: str, name: str) -> None:
        self.take("AntreaNetworkPolicy" if namespace else "ClusterNetworkPolicy", namespace, name)


pytestmark = pytest.mark.timeout(1200)  # the unit tier runs at low priority beside the labs
BUDGET = settings(
    max_examples=60, stateful_step_count=40, deadline=None, suppress_health_check=list(HealthCheck)
)
TestComputation = Computation.TestCase
TestComputation.settings = BUDGET
TestIndexedComputation = IndexedComputation.TestCase
TestIndexedComputation.settings = BUDGET
TestSlicedComputation = SlicedComputation.TestCase
TestSlicedComputation.settings = BUDGET
TestNativeComputation = NativeComputation.TestCase
TestNativeComputation.settings = BUDGET
