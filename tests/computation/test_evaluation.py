"""Which rule decides between two pods, and what concerns one: tables, then random clusters and the oracle."""

from __future__ import annotations

import copy
from collections.abc import Generator
from typing import Any, TypeVar

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from computation import steps
from computation.evaluation import ISOLATION, Verdict, evaluate
from computation.graph import Graph
from computation.querying import Membership, membership_of, references, referring, sources
from tests.computation import strategies
from tests.computation.harness import upsert
from tests.computation.manifests import (
    Manifest,
    cluster_policy,
    deny,
    namespace,
    namespaces,
    pod,
    pods,
    policy,
)
from tests.computation.oracle import Key, Oracle

T = TypeVar("T")


def finished(steps: Generator[None, None, T]) -> T:
    while True:
        try:
            next(steps)
        except StopIteration as end:
            result: T = end.value
            return result


def computed(*manifests: Manifest) -> Graph:
    graph = Graph()
    for manifest in manifests:
        upsert(graph, manifest)
    list(graph.flush())
    return graph


def where(graph: Graph, key: Key) -> Membership:
    endpoint = graph.pod(*key)
    assert endpoint is not None
    return finished(membership_of(endpoint))


def decides(graph: Graph, source: Key, destination: Key) -> Verdict | None:
    return finished(evaluate(where(graph, source), where(graph, destination)))


# --- given and expected -----------------------------------------------------------------------------------

WEB, CLIENT, OTHER, HOST = ("x", "web"), ("x", "client"), ("y", "other"), ("x", "host")
CLUSTER = [
    namespace("x", {"team": "x"}),
    namespace("y", {"team": "y"}),
    pod("web", {"app": "web"}, namespace="x"),
    pod("client", {"app": "client"}, namespace="x"),
    pod("other", {"app": "client"}, namespace="y", ips=("1.2.5.4",)),
    pod("host", {"app": "client"}, namespace="x", host_network=True),
]


def applied_to_web(name: str, **rules: Any) -> Manifest:
    return policy(name, namespace="x", applied={"app": "web"}, **rules)


DENY_IN = applied_to_web("deny", types=["Ingress"])
DENY_OUT = policy("quiet", namespace="x", applied={"app": "client"}, types=["Egress"])
FROM_CLIENT = applied_to_web("b", ingress=[{"from": [pods(app="nobody")]}, {"from": [pods(app="client")]}])
FROM_X = applied_to_web("c", ingress=[{"from": [namespaces(team="x")]}])
FROM_X_TOO = applied_to_web("a", ingress=[{"from": [namespaces(team="x")]}])
OPEN = applied_to_web("open", ingress=[{}])
BLOCK = {"ipBlock": {"cidr": "1.2.0.0/16", "except": ["1.2.5.0/24"]}}
FROM_BLOCK = applied_to_web("block", ingress=[{"from": [BLOCK]}])
TO_WEB = policy(
    "out",
    namespace="x",
    applied={"app": "client"},
    egress=[{"to": [pods(app="nobody")]}, {"to": [pods(app="web")]}],
)

# policies, source, destination; the deciding policy, direction and position (None: nothing has a say)
VERDICTS: dict[str, tuple[list[Manifest], Key, Key, tuple[str, str, int] | None]] = {
    "no policy": ([], CLIENT, WEB, None),
    "one of another pod": ([DENY_IN], WEB, CLIENT, None),
    "isolated": ([DENY_IN], CLIENT, WEB, ("deny", "In", ISOLATION)),
    "isolated, but a rule allows": ([DENY_IN, FROM_CLIENT], CLIENT, WEB, ("b", "In", 1)),
    "no rule allows": ([FROM_CLIENT], OTHER, WEB, ("b", "In", ISOLATION)),
    "the first position": ([FROM_CLIENT, FROM_X], CLIENT, WEB, ("c", "In", 0)),
    "equal positions: the smaller uid": ([FROM_X, FROM_X_TOO], CLIENT, WEB, ("a", "In", 0)),
    "isolated at the source": ([DENY_OUT], CLIENT, WEB, ("quiet", "Out", ISOLATION)),
    "allowed in, but not out": ([DENY_OUT, FROM_X], CLIENT, WEB, ("quiet", "Out", ISOLATION)),
    "allowed out, but not in": ([TO_WEB, DENY_IN], CLIENT, WEB, ("deny", "In", ISOLATION)),
    "allowed on both sides": ([TO_WEB, FROM_X], CLIENT, WEB, ("c", "In", 0)),
    "a pod on the host's network is in no group": ([FROM_CLIENT], HOST, WEB, ("b", "In", ISOLATION)),
    "and nothing applies to it": ([DENY_OUT], HOST, WEB, None),
    "a rule for everybody": ([OPEN, DENY_IN], CLIENT, WEB, ("open", "In", 0)),
    "also for who is in no group": ([OPEN], HOST, WEB, ("open", "In", 0)),
    "a block": ([FROM_BLOCK], CLIENT, WEB, ("block", "In", 0)),
    "an exception": ([FROM_BLOCK], OTHER, WEB, ("block", "In", ISOLATION)),
}


@pytest.mark.parametrize("policies, source, destination, expected", VERDICTS.values(), ids=VERDICTS)
def test_verdicts(
    policies: list[Manifest], source: Key, destination: Key, expected: tuple[str, str, int] | None
) -> None:
    verdict = decides(computed(*CLUSTER, *policies), source, destination)
    if expected is None:
        assert verdict is None
        return
    assert verdict is not None
    assert (verdict.policy.name, verdict.direction, verdict.position) == expected
    assert verdict.action == (None if verdict.position == ISOLATION else "Allow")


def native(name: str, *rules: Manifest, tier: str = "application", priority: float = 5) -> Manifest:
    """A policy of the cluster for web, with these ingress rules."""
    spec = {"appliedTo": [pods(app="web")], "tier": tier, "priority": priority, "ingress": list(rules)}
    metadata = {"name": name, "uid": f"uid-{name}"}
    api = "crd.antrea.io/v1beta1"
    return {"apiVersion": api, "kind": "ClusterNetworkPolicy", "metadata": metadata, "spec": spec}


def rule(action: str, *peers: Manifest) -> Manifest:
    return {"action": action, "from": list(peers)}


TIERS = [
    {
        "apiVersion": "crd.antrea.io/v1beta1",
        "kind": "Tier",
        "metadata": {"name": name},
        "spec": {"priority": number},
    }
    for name, number in (("emergency", 50), ("application", 250), ("baseline", 253))
]
ALLOW, DROP, PASS = (rule(action, pods(app="client")) for action in ("Allow", "Drop", "Pass"))

# The numbers are those of the project's list of cases.
NATIVE_VERDICTS: dict[str, tuple[list[Manifest], tuple[str, int, str | None]]] = {
    "before those of Kubernetes": ([native("a", DROP), OPEN], ("a", 0, "Drop")),
    "109 the tier comes first": (
        [native("a", DROP, priority=1), native("b", ALLOW, tier="emergency", priority=9)],
        ("b", 0, "Allow"),
    ),
    "108 then the priority": (
        [native("a", DROP, priority=1.5), native("b", ALLOW, priority=1.25)],
        ("b", 0, "Allow"),
    ),
    "111 then the rule": ([native("a", rule("Drop", pods(app="x")), ALLOW, DROP)], ("a", 1, "Allow")),
    "112 the baseline comes last": ([native("a", DROP, tier="baseline"), FROM_CLIENT], ("b", 1, "Allow")),
    "112 where nobody isolates": ([native("a", DROP, tier="baseline")], ("a", 0, "Drop")),
    "114 passed on to Kubernetes": (
        [native("a", PASS), native("b", ALLOW, priority=6), DENY_IN],
        ("deny", ISOLATION, None),
    ),
    "94 passed on to the baseline": (
        [native("a", PASS, tier="emergency"), native("b", ALLOW, tier="baseline")],
        ("b", 0, "Allow"),
    ),
    "passed on to nobody": ([native("a", PASS), native("b", DROP, priority=6)], ("a", 0, "Pass")),
    "the Admin tier is before most of Antrea's": (
        [native("a", ALLOW), cluster_policy(name="b", ingress=[deny()])],
        ("b", 0, "Drop"),
    ),
    "and passes on to Kubernetes": (
        [cluster_policy(name="a", ingress=[{**deny(), "action": "Pass"}]), native("b", DROP), FROM_CLIENT],
        ("b", 1, "Allow"),
    ),
    "an AdminNetworkPolicy is behind Antrea's": (
        [native("a", ALLOW), cluster_policy("AdminNetworkPolicy", "b", ingress=[deny()])],
        ("a", 0, "Allow"),
    ),
    "the Baseline tier comes last": (
        [cluster_policy("BaselineAdminNetworkPolicy", "a", ingress=[deny()]), FROM_CLIENT],
        ("b", 1, "Allow"),
    ),
    "where it passes on, nobody decides": (
        [cluster_policy(name="a", tier="Baseline", ingress=[{**deny(), "action": "Pass"}, deny()])],
        ("a", 0, "Pass"),
    ),
}


@pytest.mark.parametrize("policies, expected", NATIVE_VERDICTS.values(), ids=NATIVE_VERDICTS)
def test_verdicts_of_policies_with_tiers(
    policies: list[Manifest], expected: tuple[str, int, str | None]
) -> None:
    manifests = [*CLUSTER, *TIERS, *policies]
    verdict = decides(computed(*manifests), CLIENT, WEB)
    assert verdict is not None
    assert (verdict.policy.name, verdict.position, verdict.action) == expected
    assert Oracle(manifests).allowed(CLIENT, WEB, "TCP", 80) == verdict.allows


def test_what_concerns_a_pod() -> None:
    graph = computed(*CLUSTER, FROM_CLIENT, FROM_X, TO_WEB, DENY_OUT)
    endpoint = graph.pod(*CLIENT)
    assert endpoint is not None
    place, others = finished(membership_of(endpoint)), finished(referring(endpoint))
    assert {policy.name for policy in sources(place.applied) if policy} == {"out", "quiet"}
    found = references(others, "In", place.groups)
    assert {(each.policy.name, each.position) for each in found if each} == {("b", 1), ("c", 0)}
    assert not any(references(others, "Out", place.groups))


def test_an_unknown_pod_is_none() -> None:
    assert computed(*CLUSTER).pod("x", "nobody") is None
    assert computed(*CLUSTER).pod("nowhere", "web") is None


def test_questions_pause(monkeypatch: pytest.MonkeyPatch) -> None:
    many = [applied_to_web(f"p{number}", ingress=[{"from": [pods(app="client")]}]) for number in range(9)]
    graph = computed(*CLUSTER, *many)
    web, client = graph.pod(*WEB), graph.pod(*CLIENT)
    assert web is not None
    assert client is not None
    monkeypatch.setattr(steps, "STEP", 1)
    place, others = finished(membership_of(client)), finished(referring(client))
    assert len(others) == len(many)
    for question in (
        membership_of(web),
        referring(client),
        evaluate(place, finished(membership_of(web))),
        (None for found in references(others, "In", place.groups) if found is None),
    ):
        assert sum(1 for _ in question) >= len(many)


def test_a_rule_that_is_applied_to_a_missing_group_applies_to_nobody() -> None:
    spec = {
        "priority": 1,
        "ingress": [{"action": "Allow", "appliedTo": [pods(app="client")]}],
        "egress": [{"action": "Drop", "appliedTo": [{"group": "missing"}]}],
    }
    written = {"apiVersion": "crd.antrea.io/v1beta1", "kind": "ClusterNetworkPolicy", "spec": spec}
    graph = computed(*CLUSTER, {**written, "metadata": {"name": "p", "uid": "u"}})
    assert decides(graph, CLIENT, WEB) is None
    assert decides(graph, WEB, CLIENT).action == "Allow"


# --- random clusters beside the oracle ----------------------------------------------------------------------


def without_ports(manifest: Manifest) -> Manifest:
    """The policy as an evaluation sees it."""
    manifest = copy.deepcopy(manifest)
    for kind in ("ingress", "egress"):
        for rule in manifest["spec"][kind]:
            for name in ("ports", "protocols"):
                rule.pop(name, None)
    return manifest


@settings(max_examples=60, deadline=None)
@given(
    st.lists(strategies.namespaces(), max_size=3),
    st.lists(strategies.pods(), min_size=2, max_size=8),
    st.lists(strategies.network_policies(), max_size=4),
    st.lists(strategies.antrea_policies() | strategies.cluster_policies(), max_size=4),
    st.lists(strategies.others, max_size=3),
)
def test_traffic_passes_when_the_oracle_says_so(
    places: list[Manifest],
    members: list[Manifest],
    kubernetes: list[Manifest],
    native: list[Manifest],
    others: list[Manifest],
) -> None:
    policies = [*kubernetes, *native]
    for number, manifest in enumerate([*policies, *others]):
        manifest["metadata"]["uid"] = f"uid-{number}"
    oracle = Oracle([*places, *members, *others, *map(without_ports, policies)])
    graph = computed(*places, *members, *others, *policies)
    in_groups = [key for key in oracle.pods if (endpoint := graph.pod(*key)) and endpoint.address]
    for source in in_groups:
        for destination in in_groups:
            if source == destination:
                continue  # passes whatever the policies say
            verdict = decides(graph, source, destination)
            passes = verdict is None or verdict.allows
            expected = oracle.allowed(source, destination, "TCP", 80)
            assert expected in (passes, None), (source, destination, verdict)  # a tie may go either way
