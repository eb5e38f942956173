"""The Nodes to which a migration limits an ExternalIPPool."""

from __future__ import annotations

import random

import pytest

from antctl.migrate.egress import Pool, assignments_by_pool, choose, moves_safely
from apis.antrea.egresses import Assignment


@pytest.mark.parametrize("seed", range(100))
def test_addresses_stay_with_one_implementation_and_off_the_moving_node(seed: int) -> None:
    """Nodes move in any order and direction, and each address goes to its favorite allowed Node."""
    chance = random.Random(seed)
    nodes = [f"node-{number}" for number in range(chance.randint(1, 6))]
    members = set(chance.sample(nodes, chance.randint(1, len(nodes))))
    favorites = [chance.sample(nodes, len(nodes)) for _ in range(chance.randint(1, 4))]
    allowed, moved = members, set()

    def owners(among):
        return [next(node for node in order if node in among) for order in favorites]

    for node in chance.choices(nodes, k=20):
        forward = node not in moved
        pool = Pool("pool", members, allowed, set(owners(allowed)), [])
        chosen = choose(pool, {node}, moved if forward else set(nodes) - moved, forward)
        assert set() < chosen <= members
        assert node not in chosen or members == {node}
        assert chosen <= moved or chosen.isdisjoint(moved)
        if moves_safely(pool, chosen, moved):
            changes = (
                pair for pair in zip(owners(allowed), owners(chosen), strict=True) if len(set(pair)) > 1
            )
            assert all(old in moved - {node} and new in moved for old, new in changes)
        allowed = chosen
        moved ^= {node}


def test_moving_a_node_without_addresses_disturbs_none() -> None:
    pool = Pool("pool", {"a", "b", "c"}, {"a", "b", "c"}, {"c"}, [])
    assert choose(pool, {"a"}, set(), forward=True) == {"b", "c"}
    assert moves_safely(pool, {"b", "c"}, set())


def test_pool_that_an_interrupted_run_has_emptied_gets_nodes_only_after_a_release() -> None:
    pool = Pool("pool", {"a", "b"}, set(), set(), [])
    assert choose(pool, {"b"}, {"a"}, forward=True) == {"a"}
    assert not moves_safely(pool, {"a"}, {"a"})


def test_each_address_of_an_egress_counts_for_its_own_pool() -> None:
    first, second = ({"egressIP": f"192.0.2.{n}", "egressNode": f"node-{n}"} for n in (1, 2))
    lists = {"egressIPs": ["192.0.2.1", "192.0.2.2"], "externalIPPools": ["p", "q", "r"]}
    egresses = [
        {"spec": lists, "status": first | {"assignments": [first, second]}},
        {"spec": {"egressIP": "192.0.2.3", "externalIPPool": "p"}, "status": {"egressNode": "node-3"}},
    ]
    assert assignments_by_pool(egresses) == {
        "p": [Assignment("192.0.2.1", "node-1"), Assignment("192.0.2.3", "node-3")],
        "q": [Assignment("192.0.2.2", "node-2")],
        "r": [Assignment()],
    }
