"""When lost probes become a finding, and what it says."""

from __future__ import annotations

import random

import msgspec
import pytest

from agent.config import AgentConfig
from agent.features.nodeprobes.feature import PERIOD
from agent.features.nodeprobes.findings import Failure, describe
from agent.features.nodeprobes.history import History
from agent.net.traffic import Path
from apis.antrea.connectivity import State


def run(history: History, seconds: float, loss: float, seed: int = 0) -> set[State]:
    """Return the states that the path has during this time."""
    chance, states = random.Random(seed), set()
    for _ in range(int(seconds / PERIOD)):
        history.record(history.probes, sum(chance.random() >= loss for _ in range(history.probes)))
        states.add(history.state)
    return states


@pytest.mark.parametrize(("loss", "state"), [(0.3, State.LOSSY), (0.6, State.LOSSY), (1, State.UNREACHABLE)])
def test_lasting_loss_is_reported_within_two_minutes_until_it_ends(loss: float, state: State) -> None:
    for seed in range(200):
        history = History()
        run(history, seed % 2 * 60, 0)  # half of the paths never work
        run(history, 110, loss, seed)
        assert run(history, 600, loss, seed + 1000) == {state}
        run(history, 15, 0)
        assert history.state is State.REACHABLE


def test_short_outages_are_neither_reported_nor_called_reachable() -> None:
    history = History()
    for _ in range(5):
        assert not any(state.is_failure for state in run(history, 30, 0) | run(history, 55, 1))
        assert history.state is State.UNKNOWN


def test_slight_loss_is_not_reported() -> None:
    assert not any(state.is_failure for state in run(History(), 86400, 0.02))


def test_an_outage_that_turns_into_loss_is_lossy() -> None:
    history = History()
    run(history, 90, 1)
    run(history, 30, 0.3)
    assert history.state is State.LOSSY


@pytest.mark.parametrize(
    ("settings", "path", "words"),
    [
        ({"tunnelType": "vxlan"}, Path.TUNNEL, "VXLAN tunnel (UDP port 4789)"),
        ({"tunnelPort": 7000}, Path.TUNNEL, "Geneve tunnel (UDP port 7000)"),
        ({"tunnelType": "gre"}, Path.TUNNEL, "GRE tunnel (IP protocol 47)"),
        ({"trafficEncryptionMode": "wireGuard"}, Path.TUNNEL, "WireGuard tunnel (UDP port 51820)"),
        ({"trafficEncryptionMode": "ipsec"}, Path.TUNNEL, "IPsec tunnel (ESP, and UDP ports 500 and 4500)"),
        ({}, Path.NETWORK, "the network's route"),
    ],
)
def test_one_finding_names_the_nodes_and_what_carries_their_traffic(
    settings: dict[str, object], path: Path, words: str
) -> None:
    failures = [Failure(node, version, State.UNREACHABLE, path) for node in "cb" for version in (6, 4)]
    [finding] = describe("a", msgspec.convert(settings, AgentConfig), failures)
    assert finding.nodes == ("b", "c")
    assert finding.cause.startswith("Pods on a cannot reach Pods on b, c: all IPv4 and IPv6 probes")
    assert words in finding.cause
