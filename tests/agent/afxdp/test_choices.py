"""Which Pods get an AF_XDP port, and which Nodes can have any."""

from __future__ import annotations

import json

import pytest

from agent.features.afxdp import obstacles
from agent.features.afxdp.requests import ANNOTATION, Request, choose, read_request


def requests(*keys: str) -> list[Request]:
    """Return the requests of these Pods, the oldest first."""
    return [Request(f"2026-01-01T00:00:0{age}Z", *key.split("/"), uid=key) for age, key in enumerate(keys)]


@pytest.mark.parametrize(
    ("annotations", "is_valid"),
    [
        (None, None),
        ({"other": "true"}, None),
        ({ANNOTATION: "false"}, None),
        ({ANNOTATION: "true"}, True),
        ({ANNOTATION: "True"}, False),
        ({ANNOTATION: ""}, False),
    ],
)
def test_only_true_is_a_valid_request(annotations: dict[str, str] | None, is_valid: bool | None) -> None:
    found = read_request(json.dumps({"metadata": {"name": "web", "annotations": annotations}}).encode())
    assert (found and found.is_valid) == is_valid


def test_ended_pod_asks_for_nothing() -> None:
    pod = {"metadata": {"name": "job", "annotations": {ANNOTATION: "true"}}, "status": {"phase": "Succeeded"}}
    assert read_request(json.dumps(pod).encode()) is None


def test_holder_keeps_its_place_against_an_older_pod() -> None:
    older, holder = requests("a/older", "b/holder")
    assert choose([older, holder], {holder}, 1) == [holder]


def test_free_place_goes_to_the_namespace_with_the_fewest() -> None:
    holder, second, other, last = asking = requests("a/holder", "a/second", "b/other", "b/last")
    assert choose(asking, {holder}, 2) == [holder, other]
    assert choose(asking, {holder}, 9) == [holder, other, second, last]


def test_lower_limit_takes_places_from_the_namespace_with_the_most() -> None:
    first, _, other = asking = requests("a/first", "a/second", "b/other")
    assert choose(asking, set(asking), 2) == [first, other]
    assert choose(asking, set(asking), 0) == []


@pytest.mark.parametrize(
    ("version", "types", "reason"),
    [
        ("3.1.0", ["afxdp", "system"], None),
        ("3.10.1", ["afxdp"], None),
        ("2.17.9", ["afxdp"], "it needs Open vSwitch 3.1 or newer, and the Node runs 2.17.9"),
        ("3.5.0", ["system"], "the Node's Open vSwitch 3.5.0 was built without AF_XDP"),
    ],
)
def test_unsuitable_open_vswitch_is_named(version: str, types: list[str], reason: str | None) -> None:
    found = obstacles.of_ovs(version, types)
    assert (found and found.reason) == reason
