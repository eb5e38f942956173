"""Gossip with a longer memberlist.gossipFailureTimeout, in simulated time."""

from __future__ import annotations

import pytest

from agent.features.egress.memberlist import timing
from tests.agent.memberlist.simulation import Network


def cluster(*timeouts: float) -> Network:
    """Start one Node for each timeout. They must join as quickly as with the default."""
    network = Network()
    for number, timeout in enumerate(timeouts):
        network.start(f"node-{number}", timeout=timeout)
    network.run(0.5, network.agree)
    network.run(0.5)
    return network


def lost(network: Network) -> set[str]:
    return {name for node in network.nodes.values() for _, name in node.lost}


@pytest.mark.parametrize(("count", "timeout"), [(2, 5), (5, 5), (3, 30)])
def test_host_that_freezes_for_less_than_the_timeout_stays_alive(count: int, timeout: float) -> None:
    network = cluster(*[timeout] * count)
    network.hold("node-1", timeout - 0.2, frozen=True)
    network.run(timeout + 1)
    assert lost(network) == set()


@pytest.mark.parametrize(("count", "timeout"), [(2, 5), (5, 5), (3, 30)])
def test_dead_node_is_detected_after_the_timeout(count: int, timeout: float) -> None:
    network = cluster(*[timeout] * count)
    network.kill("node-1")
    assert network.run(timeout + 1, network.agree) == pytest.approx(timeout, abs=0.15)


def test_long_timeout_does_not_delay_a_leave() -> None:
    network = cluster(30, 30, 30)
    network.leave("node-2")
    network.run(0.1, lambda: network.agree("node-0", "node-1"))


def test_mixed_timeouts_cause_no_failure_during_packet_loss_or_an_agent_stall() -> None:
    network = cluster(30, timing.DEAD, 30, timing.DEAD)
    network.loss = 0.05
    network.hold("node-0", 5)
    network.run(10)
    assert lost(network) == set()


def test_shortest_timeout_among_the_monitoring_nodes_applies() -> None:
    network = cluster(30, 30, timing.DEAD)
    network.kill("node-0")
    network.run(0.5, network.agree)


def test_isolated_node_with_a_short_timeout_spreads_no_failure_when_it_returns() -> None:
    network = cluster(30, 30, timing.DEAD)
    network.divide("node-2")
    network.run(5)
    network.divide()
    network.run(3, network.agree)
    assert network.nodes["node-0"].lost == network.nodes["node-1"].lost == []
