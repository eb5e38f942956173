"""What many nodes make of it together, in simulated time."""

from __future__ import annotations

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from agent.features.egress.memberlist import timing
from tests.agent.memberlist.simulation import Network


def started(
    count: int, seed: int = 0, loss: float = 0.0, delay: tuple[float, float] = (0.0002, 0.001)
) -> Network:
    """A cluster whose nodes know of one another."""
    network = Network(seed, delay, loss)
    network.start(*(f"node-{number}" for number in range(count)))
    network.run(10, network.agree)
    network.run(0.5)
    return network


def deaths(network: Network) -> list[tuple[str, float, str]]:
    return [(name, *lost) for name, node in network.nodes.items() for lost in node.lost]


@pytest.mark.parametrize("count", [2, 3, 10, 100])
def test_everybody_knows_within_half_a_second_that_a_node_is_dead(count: int) -> None:
    for seed in range(100 // count + 1):
        network = started(count, seed)
        assert deaths(network) == []
        network.kill(network.random.choice(list(network.nodes)))
        assert network.run(0.5, network.agree) > timing.DEAD - timing.PING - timing.TICK


@pytest.mark.parametrize("count", [1, 2, 10])
def test_while_all_answer_a_node_wakes_for_its_pings_only(count: int) -> None:
    network = started(count)
    before = network.nodes["node-0"].ticks
    network.run(2)
    assert network.nodes["node-0"].ticks - before == pytest.approx(2 / timing.PING, abs=4)


def at_leisure(count: int, seed: int = 0, loss: float = 0.0) -> Network:
    network = started(count, seed, loss)
    for node in network.nodes.values():
        node.gossip.urgent = False
    network.run(2 + network.random.random())
    return network


@pytest.mark.parametrize("count", [2, 3, 10])
def test_without_urgency_a_node_wakes_once_a_second_and_deaths_are_known_within_three(count: int) -> None:
    for seed in range(10):
        network = at_leisure(count, seed)
        before = network.nodes["node-0"].ticks
        network.run(10)
        assert network.nodes["node-0"].ticks - before == pytest.approx(10 / timing.LEISURE, abs=4)
        assert deaths(network) == []
        network.kill(network.random.choice(list(network.nodes)))
        assert network.run(3, network.agree) > timing.DEAD - timing.PING - timing.TICK


@given(seed=st.integers(0, 1 << 32), count=st.integers(2, 8), loss=st.sampled_from([0.0, 0.02, 0.1]))
@settings(max_examples=20)
def test_nobody_dies_of_a_long_rest_or_of_its_end(seed: int, count: int, loss: float) -> None:
    network = at_leisure(count, seed, loss)
    network.run(10)
    for node in network.nodes.values():
        node.gossip.urgent = True
        network.run(network.random.random())
    network.run(1)
    assert deaths(network) == []


def test_a_node_of_one_is_alive_at_once_and_one_whom_nobody_answers_after_a_moment() -> None:
    network = Network()
    network.start("node-0")
    assert network.run(0.1, network.agree) < 2 * timing.TICK
    network.kill("node-0")
    network.start("node-1")
    assert network.nodes["node-1"].alive == frozenset()
    assert network.run(2, lambda: network.agree("node-1")) == pytest.approx(
        timing.SETTLE, abs=2 * timing.TICK
    )


@settings(max_examples=60, deadline=None)
@given(
    seed=st.integers(0, 1 << 32),
    count=st.integers(2, 8),
    loss=st.sampled_from([0.0, 0.02, 0.1]),
    slowest=st.floats(0.001, 0.02),
    pauses=st.lists(st.tuples(st.integers(0, 7), st.floats(0, 0.2), st.floats(0, 0.3)), max_size=8),
)
def test_nobody_dies_of_delays_losses_and_a_loop_held_up_for_200_ms(
    seed: int, count: int, loss: float, slowest: float, pauses: list[tuple[int, float, float]]
) -> None:
    network = started(count, seed, loss, (0.0, slowest))
    for number, held_up, then in pauses:
        network.hold(f"node-{number % count}", held_up)
        network.run(held_up + then)
    network.run(1)
    assert deaths(network) == []


def test_a_whole_machine_that_stops_for_seconds_loses_nobody() -> None:
    """All nodes are held up at once, as in a lab on a laptop that sleeps."""
    network = started(5)
    for name in network.nodes:
        network.hold(name, 5.0)
    network.run(7)
    assert deaths(network) == []


def test_who_was_slow_is_given_more_time() -> None:
    network = started(4)
    network.hold("node-0", 0.29, frozen=True)
    network.run(1)
    network.hold("node-0", 0.45, frozen=True)  # for others this is death
    network.run(1)
    assert deaths(network) == []


@pytest.mark.parametrize("loss", [0.0, 0.1])
def test_an_agent_without_a_processor_or_being_restarted_is_not_a_dead_node(loss: float) -> None:
    """Its kernel goes on, and says so."""
    network = started(5, loss=loss)
    network.hold("node-0", 10)
    network.end_agents("node-1", "node-2")
    network.run(20)
    network.start("node-1", "node-2")
    network.run(2)
    assert deaths(network) == []
    assert network.agree()
    network.kill("node-0")  # nobody has become more patient with it
    assert network.run(0.5, network.agree) < 0.5


def test_a_machine_that_ends_after_its_agent_is_dead_at_once() -> None:
    network = started(5)
    network.end_agents("node-0")
    network.run(5)
    assert deaths(network) == []
    network.kill("node-0")
    network.run(0.7, network.agree)


def test_an_agent_that_stays_away_is_dead_in_the_end() -> None:
    network = started(4)
    network.end_agents("node-0")
    others = ("node-1", "node-2", "node-3")
    assert network.run(timing.AWAY + 1, lambda: network.agree(*others)) > timing.AWAY - 1


@pytest.mark.parametrize("count", [2, 3, 12])
def test_agents_that_are_all_restarted_at_once_miss_nobody(count: int) -> None:
    network = started(count)
    names = list(network.nodes)
    network.end_agents(*names)
    for name in names:  # one after the other, and the last ones much later
        network.run(network.random.random() * 20 / count)
        network.start(name)
    network.run(3)
    assert {alive for node in network.nodes.values() for alive in node.lists} == {frozenset(names)}


def test_who_died_while_all_agents_were_restarted_is_found_out() -> None:
    network = started(5)
    names = list(network.nodes)
    network.end_agents(*names)
    network.kill("node-4")
    network.run(1)
    network.start(*names[:4])
    network.run(4, network.agree)


def test_who_is_restarted_believes_the_others_about_the_dead() -> None:
    network = started(5)
    network.end_agents("node-4")
    network.run(timing.AWAY - 1)
    network.end_agents("node-0")
    network.run(3)  # node-4 was alive when node-0 ended
    network.start("node-0")
    network.run(2)
    assert [sorted(alive) for alive in network.nodes["node-0"].lists] == [
        ["node-0", "node-1", "node-2", "node-3"]
    ]


def test_who_was_taken_for_dead_objects_and_is_given_more_time() -> None:
    network = started(4)
    network.hold("node-0", 0.6, frozen=True)
    network.run(0.55)
    assert {lost for _, _, lost in deaths(network)} == {"node-0"}
    assert network.run(0.2, network.agree) < 0.1  # of which it was still held up for half
    network.run(1)
    before = deaths(network)
    network.hold("node-0", 0.6, frozen=True)
    network.run(1)
    assert deaths(network) == before


@settings(max_examples=40, deadline=None)
@given(
    seed=st.integers(0, 1 << 32), count=st.integers(2, 12), loss=st.sampled_from([0.0, 0.1]), data=st.data()
)
def test_all_agree_in_the_end_whatever_has_happened(
    seed: int, count: int, loss: float, data: st.DataObject
) -> None:
    network = started(count, seed, loss)
    names = list(network.nodes)
    for _ in range(data.draw(st.integers(1, 6))):
        living = [name for name, node in network.nodes.items() if not node.dead]
        match data.draw(st.sampled_from(["kill", "leave", "start", "divide", "hold"])):
            case "kill" if len(living) > 1:
                network.kill(data.draw(st.sampled_from(living)))
            case "leave" if len(living) > 1:
                name = data.draw(st.sampled_from(living))
                network.leave(name)
                network.run(0.3)
                network.kill(name)
            case "start" if len(living) < count:
                network.start(data.draw(st.sampled_from(sorted(set(names) - set(living)))))
            case "divide":
                network.divide(*data.draw(st.sets(st.sampled_from(names))))
            case "hold":
                network.hold(data.draw(st.sampled_from(names)), data.draw(st.floats(0, 3)))
        network.run(data.draw(st.sampled_from([0.01, 0.3, 2.0])))
    network.divide()
    network.run(15, network.agree)


def test_both_sides_of_a_partition_go_on_and_find_together_again() -> None:
    network = started(10)
    one, other = [f"node-{number}" for number in range(4)], [f"node-{number}" for number in range(4, 10)]
    network.divide(*one)
    network.run(5, lambda: network.agree(*one) and network.agree(*other))
    network.run(30)
    network.divide()
    assert network.run(5, network.agree) < 3


@pytest.mark.parametrize("count", [3, 4, 10])
@pytest.mark.parametrize("seconds", [0.7, 1.0, 8.0])
def test_who_was_cut_off_and_comes_back_brings_no_rumours(count: int, seconds: float) -> None:
    for seed in range(10):
        network = started(count, seed)
        network.divide("node-0")
        network.run(seconds)
        network.divide()
        network.run(5, network.agree)
        network.run(1)
        assert not [death for death in deaths(network) if "node-0" not in (death[0], death[2])]


def test_who_hears_nobody_does_not_come_back_all_the_time() -> None:
    """Given a node whose firewall lets only answers in: over TCP it learns that it is dead, and objects."""
    network = started(5)
    network.nodes["node-0"].deaf = True
    network.run(100)
    for name in ("node-1", "node-2", "node-3", "node-4"):
        lost = [whom for _, whom in network.nodes[name].lost]
        assert set(lost) == {"node-0"}
        assert len(lost) < 15  # only when it meets somebody over TCP, and not with each tick
    network.nodes["node-0"].deaf = False
    network.run(10, network.agree)


def test_nobody_notices_a_quick_restart() -> None:
    network = started(5)
    network.kill("node-2")
    network.run(0.2)
    network.start("node-2")
    network.run(2)
    assert network.agree()
    assert deaths(network) == []


def test_a_goodbye_is_known_at_once() -> None:
    network = started(50)
    network.leave("node-7")
    others = [name for name in network.nodes if name != "node-7"]
    assert network.run(0.4, lambda: network.agree(*others)) < 0.1


def test_whoever_comes_back_under_another_address_is_found_there() -> None:
    network = started(4)
    network.kill("node-0")
    network.run(2, network.agree)
    network.start("node-0", subnet=9)
    network.run(2, network.agree)
    assert network.nodes["node-1"].gossip.members["node-0"].endpoint == ("10.9.0.1", 10351)


def test_the_price_does_not_grow_with_the_cluster() -> None:
    for count in (10, 60):
        network = started(count)
        network.run(3)
        before = [(node.sent, node.octets) for node in network.nodes.values()]
        network.run(2)
        for node, (sent, octets) in zip(network.nodes.values(), before, strict=True):
            assert node.sent - sent < 2 * 80
            assert node.octets - octets < 2 * 10_000


def test_without_udp_nobody_is_taken_for_dead() -> None:
    network = started(3)
    network.loss = 1.0
    network.run(10)
    assert deaths(network) == []
