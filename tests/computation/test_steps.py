"""A flush in steps: it pauses often, and what was told can be read at every pause."""

from __future__ import annotations

import pytest

from computation import steps
from computation.graph import Graph
from tests.computation.harness import delete, upsert
from tests.computation.manifests import namespace, namespaces, pod, policy

PODS = 6


@pytest.fixture
def graph(monkeypatch: pytest.MonkeyPatch) -> Graph:
    """Namespace y with six pods, and a policy in x whose peers are the namespaces with team=a."""
    monkeypatch.setattr(steps, "STEP", 1)
    made = Graph()
    for manifest in (
        namespace("x", {}),
        namespace("y", {}),
        *(pod(f"p{number}", namespace="y", ips=(f"10.0.0.{number + 1}",)) for number in range(PODS)),
        pod("web", namespace="x", node="node-1"),
        policy(namespace="x", types=["Ingress"], ingress=[{"from": [namespaces(team="a")]}]),
    ):
        upsert(made, manifest)
    return made


def test_what_was_told_is_unchanged_at_every_pause(graph: Graph) -> None:
    (group,) = [change.new for change in graph.flush() if change.resource == "addressgroups"]
    for labels, before, after in (({"team": "a"}, 0, PODS), ({}, PODS, 0), ({"team": "a"}, 0, PODS)):
        upsert(graph, namespace("y", labels))
        pauses = 0
        for step in graph.steps():
            if step is None:
                pauses += 1
                assert len(group.members()) == before
            elif step.resource == "addressgroups":
                assert len(group.members()) == before, "a version stays what it was"
                group = step.new
        assert pauses >= PODS
        assert len(group.members()) == after


@pytest.mark.parametrize("labels", [({"team": "a"}, {}), ({}, {"team": "a"})], ids=["leave", "enter"])
def test_pods_that_came_or_changed_in_the_same_batch_do_not_show_while_all_move(graph: Graph, labels) -> None:
    """A watch that joined then would keep their addresses: no patch removes what was never told."""
    upsert(graph, namespace("y", labels[0]))
    (group,) = [change.new for change in graph.flush() if change.resource == "addressgroups"]
    delete(graph, "Pod", "y", "p0")
    list(graph.flush())
    told = sorted(group.members())
    for number, name in enumerate(("p1", "p2", "new", "newer")):
        upsert(graph, pod(name, namespace="y", ips=(f"10.0.1.{number + 1}",)))
    upsert(graph, namespace("y", labels[1]))
    seen = [sorted(group.members()) for _ in graph.steps()]
    assert len(seen) > PODS
    assert seen == [told] * len(seen)


def test_the_end_of_a_large_group_is_told_at_once_and_forgotten_in_steps(graph: Graph) -> None:
    upsert(graph, namespace("y", {"team": "a"}))
    list(graph.flush())
    delete(graph, "NetworkPolicy", "x", "p")
    ended = [step for step in graph.steps() if step is not None]
    assert [(change.resource, change.new) for change in ended] == [
        ("networkpolicies", None),
        ("appliedtogroups", None),
        ("addressgroups", None),
    ]
    assert not graph.dirty


def test_a_step_has_no_more_than_its_share(graph: Graph) -> None:
    upsert(graph, namespace("y", {"team": "a"}))
    assert sum(step is None for step in graph.steps()) > PODS


def test_a_pod_that_many_selectors_select_changes_in_steps(graph: Graph) -> None:
    many = 20
    for number in range(many):
        other = {"matchExpressions": [{"key": "app", "operator": "NotIn", "values": [f"v{number}"]}]}
        manifest = policy(namespace="x", types=["Ingress"])
        manifest["metadata"] |= {"name": f"q{number}", "uid": f"q{number}"}
        manifest["spec"]["podSelector"] = other
        upsert(graph, manifest)
    groups = {each.key: each.new for each in graph.flush() if each.resource == "appliedtogroups"}
    for change, members in (
        (lambda: upsert(graph, pod("a", namespace="x", labels={"app": "new"})), 2 * (many + 1)),
        (lambda: upsert(graph, pod("a", namespace="x", labels={"app": "v0"})), 2 * (many + 1) - 1),
        (lambda: delete(graph, "Pod", "x", "a"), many + 1),
    ):
        before, told = graph.pod("x", "a"), {group: group.members() for group in groups.values()}
        change()
        assert graph.pod("x", "a") is before, "the input has only noted it"
        for step in graph.steps():
            assert {group: group.members() for group in told} == told
            if step is not None and step.resource == "appliedtogroups":
                groups[step.key] = step.new
        assert sum(len(group.members()) for group in groups.values()) == members


def cluster_wide(name, target):
    return {
        "apiVersion": "crd.antrea.io/v1beta1",
        "kind": "ClusterNetworkPolicy",
        "metadata": {"name": name, "uid": name, "generation": 1},
        "spec": {"priority": 1, "appliedTo": [target], "ingress": [{"action": "Drop"}]},
    }


def node(name):
    return {"kind": "Node", "metadata": {"name": name}, "spec": {}, "status": {}}


def entity(name):
    metadata = {"name": name, "namespace": "z"}
    return {"kind": "ExternalEntity", "metadata": metadata, "spec": {"externalNode": "vm"}}


class Members:
    """How many the applied-to groups have together, as it was told."""

    def __init__(self, graph):
        list(graph.flush())
        self.graph, self.groups = graph, {}

    def count(self):
        for change in self.graph.flush():
            if change.resource == "appliedtogroups":
                self.groups[change.key] = change.new
        return sum(len(group.members()) for group in self.groups.values() if group is not None)


def all_but(number):
    return {"matchExpressions": [{"key": "app", "operator": "NotIn", "values": [f"v{number}"]}]}


def test_a_node_that_many_selectors_select_changes_in_the_flush(graph):
    members = Members(graph)
    for number in range(20):
        upsert(graph, cluster_wide(f"q{number}", {"nodeSelector": all_but(number)}))
    assert members.count() == 0
    upsert(graph, node("a"))
    assert graph.node("a") is None
    assert members.count() == 20
    delete(graph, "Node", "", "a")
    assert graph.node("a") is not None
    assert members.count() == 0


def test_an_entity_that_waits_for_the_flush_gets_the_labels_of_a_namespace_that_came_later(graph):
    members = Members(graph)
    for number in range(20):
        target = {"externalEntitySelector": all_but(number), "namespaceSelector": {}}
        if number % 2:
            target["namespaceSelector"] = {"matchLabels": {"team": "b"}}
        upsert(graph, cluster_wide(f"q{number}", target))
    assert members.count() == 0
    upsert(graph, namespace("z", {}))
    upsert(graph, entity("a"))
    delete(graph, "Namespace", "", "z")
    upsert(graph, namespace("z", {"team": "b"}))
    assert members.count() == 20


def test_services_are_put_on_nodes_in_steps(graph):
    members = Members(graph)
    for name in "abc":
        upsert(graph, node(name))
    for number in range(20):
        upsert(graph, cluster_wide(f"q{number}", {"service": {"name": f"s{number}", "namespace": "x"}}))
    assert members.count() == 20 * 3
    delete(graph, "Node", "", "a")
    upsert(graph, node("d"))
    assert not graph._pending, "the inputs have only noted it"
    assert members.count() == 20 * 3
    assert {group.span for group in members.groups.values()} == {frozenset("bcd")}
