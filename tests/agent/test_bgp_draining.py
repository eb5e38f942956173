"""Which Nodes advertise a Service while some are cordoned or excluded. Each Node decides alone."""

from __future__ import annotations

import json
import random
from ipaddress import ip_address

import pytest

from agent.core.nodes.objects import EXCLUDE_LABEL, LEAVING_TAINT, decode_node
from agent.core.services.slices import SliceEndpoint
from agent.features.bgp.draining import Role, RoleFinder
from agent.features.bgp.policy import CORDON_TAINT, Policy, read_node
from tests.agent.test_bgp import policy

TAINTS = {"leaving": LEAVING_TAINT, "uncordoning": CORDON_TAINT}


def node(name: str, state: str) -> bytes:
    labels = {"name": name, "kubernetes.io/os": "windows" if "windows" in state else "linux"}
    taints = [{"key": key, "effect": "NoSchedule"} for word, key in TAINTS.items() if word in state]
    document = {
        "metadata": {"name": name, "labels": labels | ({EXCLUDE_LABEL: ""} if "labeled" in state else {})},
        "spec": {"unschedulable": "cordoned" in state, "taints": taints},
        "status": {
            "addresses": [{"type": "InternalIP", "address": f"192.0.2.{ord(name)}"}],
            "conditions": [{"type": "Ready", "status": "Unknown" if "down" in state else "True"}],
        },
    }
    return json.dumps(document).encode()


def routers(state: str) -> list[int]:
    return [number for number in (1, 2) if f"router{number}" in state] or [1]


def policy_of(name: str, state: str) -> Policy:
    return policy(
        name,
        nodeSelector={"matchLabels": {"name": name}},
        advertisements={} if "silent" in state else {"service": {"ipTypes": ["ExternalIP"]}},
        bgpPeers=[{"address": f"10.0.0.{number}", "asn": 2} for number in routers(state)],
        drainOnTaints={"enabled": False} if "undrainable" in state else None,
    )


def roles(states: dict[str, str]) -> dict[str, Role]:
    """Return the roles of the Nodes that advertise Services."""
    finder = RoleFinder(policy_of(*each) for each in states.items())
    facts = [decode_node(node(*each)) for each in states.items()]
    return {
        name: finder.roles(read_node(node(name, state)), policy_of(name, state), facts)["ExternalIP", 4]
        for name, state in states.items()
        if {"down", "silent", "windows"}.isdisjoint(state.split())
    }


def endpoints(states: dict[str, str]) -> list[SliceEndpoint]:
    return [
        SliceEndpoint(ip_address(ord(name)), name, "terminating" not in state, True, "terminating" in state)
        for name, state in states.items()
        if "pod" in state
    ]


def advertisers(states: dict[str, str], local: bool) -> str:
    return "".join(
        name for name, role in roles(states).items() if role.advertises(name, endpoints(states), local)
    )


@pytest.mark.parametrize(
    ("a", "b", "cluster", "local"),
    [
        ("pod", "", "ab", "a"),
        ("cordoned pod", "", "b", "a"),
        ("leaving pod", "", "b", "a"),
        ("cordoned pod", "pod", "b", "b"),
        ("cordoned pod", "cordoned pod", "ab", "ab"),
        ("cordoned pod", "terminating pod", "b", "a"),
        ("cordoned terminating pod", "", "b", "a"),
        ("cordoned undrainable pod", "pod", "ab", "ab"),
        ("uncordoning pod", "uncordoning pod", "ab", "ab"),
        ("terminating pod", "pod", "ab", "b"),
        # The other Node is no substitute.
        ("terminating pod", "silent pod", "a", "a"),
        ("cordoned pod", "silent pod", "a", "a"),
        ("cordoned pod", "down pod", "a", "a"),
        ("cordoned pod", "windows pod", "a", "a"),
        ("cordoned pod", "router2 pod", "ab", "ab"),
        ("cordoned pod", "labeled pod", "a", "a"),
        # The label.
        ("labeled pod", "pod", "b", "b"),
        ("labeled pod", "", "b", ""),
        ("labeled pod", "down", "a", "a"),
        ("labeled pod", "labeled", "ab", "a"),
        ("labeled cordoned pod", "labeled", "b", "a"),
    ],
)
def test_advertising_nodes(a: str, b: str, cluster: str, local: str) -> None:
    assert [advertisers({"a": a, "b": b}, each) for each in (False, True)] == [cluster, local]


def test_every_router_keeps_a_route_unless_the_label_is_reported() -> None:
    rng = random.Random(1)
    chances = {"down": 0.1, "silent": 0.1, "undrainable": 0.1, "uncordoning": 0.2, "labeled": 0.3}
    chances |= dict.fromkeys(("pod", "cordoned", "terminating", "router1", "router2"), 0.5)
    for _ in range(500):
        states = {
            name: " ".join(word for word, chance in chances.items() if rng.random() < chance)
            for name in "abcd"
        }
        for local in (False, True):
            reached = {each for name in advertisers(states, local) for each in routers(states[name])}
            for name, role in roles(states).items():
                serves = "pod" in states[name] if local else endpoints(states)
                if serves and not (local and role.strands(name, endpoints(states))):
                    assert reached.issuperset(routers(states[name])), states
