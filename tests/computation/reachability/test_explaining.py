"""Explanations agree with the oracles in each cell, and name who decides."""

from __future__ import annotations

from typing import Any

from hypothesis import given, settings
from hypothesis import strategies as st

from computation.graph import Graph
from computation.reachability.ends import Address, End, Traffic
from computation.reachability.explaining import OUTSIDE, Direction, Side, explain, side
from computation.steps import run
from tests.computation import strategies
from tests.computation.manifests import Manifest, cluster_policy, namespace, pod, pods, policy
from tests.computation.oracle import Key, Oracle
from tests.computation.reachability.states import ADDRESSES, enforced, pairs, states
from tests.computation.test_evaluation import computed, native
from tests.e2e.nativeverdicts import NativeOracle

PORTS = (("TCP", 80), ("TCP", 81), ("TCP", 82), ("UDP", 53), ("SCTP", 80))


def place(graph: Graph, key: Key, family: int | None = None) -> Side:
    endpoint = graph.pod(*key)
    assert endpoint is not None
    found = run(side(endpoint))
    addresses = [each for each in found.end.addresses if family in (None, each.version)][:1]
    return found._replace(end=found.end._replace(addresses=tuple(addresses)))


def explained(graph: Graph, source: Key, destination: Key, *traffic: Any) -> tuple[Direction, Direction]:
    return run(explain(place(graph, source), place(graph, destination), Traffic(*traffic)))


def passes(both: tuple[Direction, Direction]) -> bool | None:
    """None: not known."""
    allowed = [direction.allowed for direction in both]
    return False if False in allowed else None if None in allowed else True


@settings(max_examples=60, deadline=None)
@given(
    st.lists(strategies.namespaces(), max_size=3),
    st.lists(strategies.pods(), min_size=2, max_size=8),
    st.lists(strategies.network_policies(), max_size=4),
    st.lists(strategies.antrea_policies() | strategies.cluster_policies(), max_size=4),
    st.lists(strategies.others, max_size=3),
)
def test_every_cell_agrees_with_the_oracle(
    places: list[Manifest],
    members: list[Manifest],
    kubernetes: list[Manifest],
    native: list[Manifest],
    others: list[Manifest],
) -> None:
    policies = [*kubernetes, *native]
    for number, manifest in enumerate([*policies, *others]):
        manifest["metadata"]["uid"] = f"uid-{number}"
    oracle = Oracle([*places, *members, *others, *policies])
    graph = computed(*places, *members, *others, *policies)
    present = [key for key in oracle.pods if (endpoint := graph.pod(*key)) and endpoint.address]
    for source in present:
        for destination in present:
            for protocol, port in PORTS if source != destination else ():
                packet = (source, destination, protocol, port)
                assert passes(explained(graph, *packet)) == oracle.allowed(*packet), packet


@settings(max_examples=25, deadline=None)
@given(st.integers(0, 2**32), st.booleans(), st.sampled_from([4, 6]))
def test_every_cell_of_the_sets_that_packets_are_held_to(seed: int, native: bool, family: int) -> None:
    for objects, probes in states(seed, native):
        oracle = (NativeOracle if native else Oracle)(enforced(objects))
        graph = computed(*objects)
        sides = {key: place(graph, key, family) for key in ADDRESSES}
        for source, destination in pairs():
            for protocol, port in probes:
                both = run(explain(sides[source], sides[destination], Traffic(protocol, port)))
                expected = oracle.allowed(source, destination, protocol, port, family)
                assert passes(both) == expected, (seed, source, destination, protocol, port)


CLIENT, WEB, OTHER = ("x", "client"), ("x", "web"), ("y", "other")
CLUSTER = [
    namespace("x"),
    namespace("y"),
    pod("client", {"app": "client"}, namespace="x"),
    pod("web", {"app": "web"}, namespace="x", ports=((80, "http", "TCP"),)),
    pod("other", namespace="y"),
]


def test_who_is_asked_and_who_decides() -> None:
    """Antrea's own first, in order; then Kubernetes'. Nobody is asked behind the one that decides."""
    rules = [
        {"action": "Drop", "from": [pods(app="nobody")]},
        {"action": "Pass", "from": [pods(app="client")], "ports": [{"port": "http"}]},
        {"action": "Drop"},
    ]
    first = native("first", *rules)
    second = policy("second", namespace="x", applied={"app": "web"}, ingress=[{"from": [pods(app="client")]}])
    graph = computed(*CLUSTER, first, second)

    def asked(direction: Direction) -> list[tuple[str, int, str]]:
        return [(look.rule.policy.name, look.rule.position, look.answer) for look in direction.looks]

    outward, inward = explained(graph, CLIENT, WEB, "TCP", 80)
    assert (outward.allowed, outward.looks, outward.decisive) == (True, (), None)
    assert inward.allowed
    assert asked(inward) == [("first", 0, "OtherPeer"), ("first", 1, "Fits"), ("second", 0, "Fits")]
    assert inward.decisive == inward.looks[-1].rule

    _, inward = explained(graph, CLIENT, WEB, "TCP", 81)
    assert asked(inward)[1:] == [("first", 1, "OtherTraffic"), ("first", 2, "Fits")]
    assert (inward.allowed, inward.decisive and inward.decisive.position) == (False, 2)


def test_a_rule_that_passes_on_behind_the_last_stage_lets_through() -> None:
    last = cluster_policy(tier="Baseline", ingress=[{"action": "Pass", "from": [{"namespaces": {}}]}])
    _, inward = explained(computed(*CLUSTER, last), CLIENT, WEB, "TCP", 80)
    assert (inward.allowed, inward.decisive) == (True, inward.looks[0].rule)


def test_isolated_by_these_policies() -> None:
    closed = [policy(name, namespace="x", applied={"app": "web"}, types=["Ingress"]) for name in ("b", "a")]
    _, inward = explained(computed(*CLUSTER, *closed), CLIENT, WEB, "TCP", 80)
    assert (inward.allowed, inward.decisive) == (False, None)
    assert [rule.policy.name for rule in inward.isolating] == ["a", "b"]


def test_a_domain_name_and_an_unknown_address() -> None:
    """What depends on something that nobody has said is not guessed."""
    rules = [
        {"action": "Allow", "to": [{"fqdn": "*.example.com"}]},
        {"action": "Drop", "to": [{"ipBlock": {"cidr": "192.0.2.0/24"}}]},
    ]
    made = native("out")
    made["spec"] = {**made["spec"], "appliedTo": [pods(app="client")], "ingress": [], "egress": rules}
    client = place(computed(*CLUSTER, made), CLIENT)

    def outward(end: End) -> bool | None:
        return run(explain(client, Side(end, OUTSIDE), Traffic("TCP", 443)))[0].allowed

    assert outward(End(name="api.example.com")) is True
    assert outward(End(name="example.org")) is None  # its address may be in the block
    assert outward(End(addresses=(Address(4, 0xC0000201),))) is None  # it may be one of the name's
    assert outward(End(addresses=(Address(4, 0xC6336401),))) is True
