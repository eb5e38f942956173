"""Groups of Egresses: who is in them, and what is told of them."""

from __future__ import annotations

from typing import Any

import pytest

from apis.antrea.codec import EGRESSES
from apis.record import Media
from computation.errors import MalformedObject
from computation.querying import membership_of
from tests.computation.harness import upsert
from tests.computation.manifests import Manifest, namespace, namespaces, pod, pods, policy
from tests.computation.oracle import Member
from tests.computation.world import World, told

NODES = ("nodeA", "nodeB")


def egress(name: str = "out", uid: str = "", **applied_to: Any) -> Manifest:
    return {
        "apiVersion": "crd.antrea.io/v1beta1",
        "kind": "Egress",
        "metadata": {"name": name, "uid": uid or f"uid-{name}"},
        "spec": {"appliedTo": applied_to, "egressIP": "192.0.2.1"},
    }


def members(world: World, name: str = "out") -> set[str]:
    return {f"{each.namespace}/{each.pod}" for each in world.all.members("egressgroups")[name]}


@pytest.mark.parametrize(
    ("applied_to", "expected"),
    [
        ({}, set()),
        (pods(), {"nsA/web", "nsA/db", "nsB/web"}),
        (pods(app="web"), {"nsA/web", "nsB/web"}),
        (namespaces(), {"nsA/web", "nsA/db", "nsB/web"}),
        (namespaces(env="prod"), {"nsA/web", "nsA/db"}),
        (pods(app="web") | namespaces(env="prod"), {"nsA/web"}),
    ],
)
def test_selectors_select_in_the_whole_cluster(applied_to: Manifest, expected: set[str]) -> None:
    world = World(
        namespace("nsA", {"env": "prod"}),
        namespace("nsB"),
        pod("web", {"app": "web"}),
        pod("db", {"app": "db"}),
        pod("web", {"app": "web"}, namespace="nsB"),
        egress(**applied_to),
    )
    assert members(world) == expected


def test_who_is_a_member_and_by_what() -> None:
    """A Pod needs a node, not an address. Of a member nothing but its name is told."""
    world = World(
        pod("fresh", ips=()),
        pod("named", ports=((80, "http", "TCP"),)),
        pod("host", host_network=True),
        pod("done", phase="Succeeded"),
        pod("failed", phase="Failed"),
        pod("waiting", node=""),
        egress(**pods()),
    )
    assert world.all.members("egressgroups")["out"] == {Member("nsA", "fresh"), Member("nsA", "named")}


def test_a_node_learns_of_its_own_members_alone() -> None:
    world = World(pod("a"), pod("b", node="nodeB"), egress(**pods()), nodes=NODES)
    assert world.span("egressgroups", "out") == {"nodeA", "nodeB"}
    assert world.nodes["nodeB"].members("egressgroups") == {"out": {Member("nsA", "b")}}

    world.change(pod("c", node="nodeB"))
    assert told(world.node_events["nodeB"]) == [("MODIFIED", "egressgroups", "out")]
    assert world.node_events["nodeA"] == []

    world.remove(pod("b"), pod("c"))
    assert told(world.node_events["nodeB"]) == [("DELETED", "egressgroups", "out")]


def test_what_makes_no_difference_is_not_told() -> None:
    world = World(pod("a"), egress(**pods()))
    assert world.change(pod("a", ports=((80, "http", "TCP"),))) == []
    assert world.change(pod("a", ips=("1.2.3.5",))) == []
    other_address = egress(**pods())
    other_address["spec"]["egressIP"] = "192.0.2.2"
    assert world.change(other_address) == []


def test_an_egress_that_selects_others() -> None:
    world = World(pod("a", {"app": "a"}), pod("b", {"app": "b"}), egress(**pods(app="a")))
    world.change(egress(**pods(app="b")))
    assert members(world) == {"nsA/b"}
    world.change(egress())
    assert members(world) == set()
    assert told(world.remove(egress())) == [("DELETED", "egressgroups", "out")]


def test_replaced_under_its_name_it_is_another_egress() -> None:
    world = World(pod("a"), egress(uid="first", **pods()))
    upsert(world.graph, egress(uid="second", **pods()))
    end, begin = world.graph.flush()
    assert end.old is not None
    assert end.old.uid == "first"
    assert begin.new is not None
    assert begin.new.uid == "second"
    assert b'"a"' in begin.new.encode(Media.JSON, "nodeA", "1")


def test_an_egress_is_no_policy_of_its_pods() -> None:
    """Not even one that has the name of something that policies are applied to."""
    world = World(pod("a"), policy(), egress(**pods()))
    (target,) = world.all.members("appliedtogroups")
    world.change(egress(target, **pods()))
    world.remove(policy())
    endpoint = world.graph.pod("nsA", "a")
    assert endpoint is not None
    steps = membership_of(endpoint)
    with pytest.raises(StopIteration) as end:
        while True:
            next(steps)
    assert end.value.value.targets == set()


def test_an_egress_that_makes_no_sense_changes_nothing() -> None:
    world = World(pod("a"), egress(**pods()))
    broken = {"podSelector": {"matchExpressions": [{"key": "app", "operator": "Near", "values": ["x"]}]}}
    with pytest.raises(MalformedObject, match=r"Egress out was left out: spec\.appliedTo\.podSelector"):
        upsert(world.graph, egress(**broken))
    assert not world.graph.dirty
    assert members(world) == {"nsA/a"}


def test_a_struct_of_what_the_cluster_has() -> None:
    read = EGRESSES.object(b'{"metadata":{"name":"e"},"spec":{"appliedTo":{},"egressIP":"192.0.2.1"}}')
    assert (read.spec.egress_ip, read.spec.external_ip_pool, read.status) == ("192.0.2.1", "", None)
