"""The released comparison of single ports, now an adapter to the exact model, agrees with the oracles."""

from __future__ import annotations

import time
from itertools import pairwise

from hypothesis import given, settings
from hypothesis import strategies as st

from computation.deprecated_sampling import Classes, compare
from computation.reachability.comparing import Difference
from computation.reachability.ends import Traffic
from computation.reachability.state import State
from tests.computation.manifests import Manifest, namespace, namespaces, pod, pods, policy
from tests.computation.oracle import Oracle
from tests.computation.reachability.states import ADDRESSES, enforced, pairs, states
from tests.computation.test_evaluation import computed
from tests.e2e.nativeverdicts import NativeOracle

HTTP = Traffic("TCP", 80)


@settings(max_examples=25, deadline=None)
@given(st.integers(0, 2**32), st.booleans())
def test_every_connection_that_opens_or_closes_is_named(seed: int, native: bool) -> None:
    followed = list(states(seed, native))
    ports = {key: tuple(Traffic(*probe) for probe in followed[0].probes) for key in ADDRESSES}
    for before, after in pairwise(followed):
        found = compare(State(computed(*before.objects)), State(computed(*after.objects)), ports)
        told = {
            (source, destination, *each.traffic, version): each.change
            for each in found
            for source in each.sources
            for destination in each.destinations
            for version in each.versions
            if source != destination
        }
        old, new = (
            (NativeOracle if native else Oracle)(enforced(state.objects)) for state in (before, after)
        )
        for source, destination in pairs():
            for probe in set(before.probes):
                for family in (4, 6):
                    packet = (source, destination, *probe, family)
                    change = (old.allowed(*packet), new.allowed(*packet))
                    expected = {(False, True): "Opens", (True, False): "Closes"}.get(change)
                    assert told.get(packet) == expected, (seed, packet)


CLUSTER = [
    namespace("x"),
    pod("client", {"app": "client"}, namespace="x"),
    pod("web", {"app": "web"}, namespace="x"),
    pod("web-2", {"app": "web"}, namespace="x"),
]
WEBS, ALL = (("x", "web"), ("x", "web-2")), (("x", "client"), ("x", "web"), ("x", "web-2"))


def differences(before: list[Manifest], after: list[Manifest], *ports: Traffic) -> list[Difference]:
    old, new = (State(computed(*CLUSTER, *policies)) for policies in (before, after))
    return compare(old, new, dict.fromkeys(ALL, ports))


def test_equal_pods_are_one() -> None:
    closed = policy(namespace="x", applied={"app": "web"}, types=["Ingress"])
    assert differences([], [closed], HTTP) == [Difference("Closes", ALL, WEBS, HTTP, (4,))]
    assert differences([closed], [], HTTP) == [Difference("Opens", ALL, WEBS, HTTP, (4,))]
    assert differences([closed], [closed], HTTP) == []


def test_pods_that_only_a_range_of_addresses_tells_apart() -> None:
    range_of_one = {"ipBlock": {"cidr": "10.0.0.0/24", "except": ["10.0.0.2/32"]}}
    some = policy(namespace="x", applied={"app": "web"}, ingress=[{"from": [range_of_one]}])
    members = [
        pod(name, {"app": "web"}, namespace="x", ips=(f"10.0.0.{n}",)) for n, name in enumerate("abc", 1)
    ]
    old, new = (State(computed(namespace("x"), *members, *more)) for more in ([], [some]))
    (found,) = compare(old, new, {("x", name): (HTTP,) for name in "abc"})
    assert (found.change, found.sources, found.connections) == ("Closes", (("x", "b"),), 2)


def test_what_is_not_known_is_not_guessed() -> None:
    """Of a pod that declares no port, a rule for one port tells nothing certain."""
    some = policy(
        namespace="x", types=["Ingress"], applied={"app": "web"}, ingress=[{"ports": [{"port": 80}]}]
    )
    any_port = Traffic()
    assert differences([], [some], any_port) == [Difference("MayClose", ALL, WEBS, any_port, (4,))]


def test_ten_thousand_pods_take_seconds() -> None:
    """As a measure that no busy machine can upset: they are compared as the few classes that they are."""
    members = [
        pod(f"{app}-{number}", {"app": f"app-{app}", "number": str(number)}, namespace=f"n{space}",
            ips=(f"10.{space}.{app}.{number + 1}",))
        for space in range(10) for app in range(10) for number in range(100)
    ]  # fmt: skip
    spaces = [namespace(f"n{space}", {"space": str(space)}) for space in range(10)]
    rules = [
        policy(f"p{app}", namespace=f"n{space}", applied={"app": f"app-{app}"},
               uid=f"{space}-{app}", ingress=[{"from": [namespaces(space=str(space)), pods(app="app-1")]}])
        for space in range(10) for app in range(10)
    ]  # fmt: skip
    keys = [(each["metadata"]["namespace"], each["metadata"]["name"]) for each in members]
    ports = dict.fromkeys(keys, (HTTP,))
    before = State(computed(*spaces, *members, *rules))
    after = State(computed(*spaces, *members, *rules[1:]))
    started = time.process_time()
    assert len(Classes(before, after, ports, 4).members) == 100
    (found,) = compare(before, after, ports)
    assert time.process_time() - started < 10
    assert (found.change, len(found.sources), len(found.destinations)) == ("Opens", 9000, 100)
