"""Measuring the MTU of simulated paths, and choosing the peers."""

from __future__ import annotations

import asyncio
import itertools
import random
from collections.abc import Callable

import pytest

from agent.core.probing.mtu import MTUMeter
from agent.core.probing.peers import sample
from runtime.loopclock import loop_time

pytestmark = pytest.mark.usefixtures("virtual_time")


async def measure(passes: Callable[[int], bool], minutes: int = 10) -> tuple[list[int | None], int]:
    """Return each change of the result for a Pod MTU of 8950, and the number of probes."""

    def send(_: str, size: int, nonce: bytes) -> None:
        sent.append(size)
        if passes(size):
            meter.receive(nonce)

    changes, sent = [], []
    meter = MTUMeter("test", 8950, 60, send, lambda target: changes.append(meter.results[target]))
    meter.set_targets(["peer"])
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(meter.queue.run(), 60 * minutes)
    return changes, len(sent)


@pytest.mark.parametrize("limit", [576, 577, 1350, 8949, 8950])
async def test_stable_path_is_measured_exactly_and_reported_once(limit):
    changes, probes = await measure(lambda size: size <= limit)
    assert changes == [limit]
    assert probes <= (20 if limit == 8950 else 320)


async def test_result_follows_the_path_and_silence_is_not_measured():
    limits = [8950, 1400, 1300, 1450, 0, 8950]
    changes, _ = await measure(lambda size: size <= limits[min(5, int(loop_time() // 100))])
    assert changes == [limit or None for limit in limits]


@pytest.mark.parametrize("limit", [1400, 8950])
@pytest.mark.parametrize("loss", [0.05, 0.5, 0.9, 1])
async def test_packet_loss_never_gives_a_wrong_result(limit, loss):
    chance = random.Random(1)
    changes, _ = await measure(lambda size: size <= limit and chance.random() >= loss, minutes=30)
    assert set(changes) <= {limit, None}


@pytest.mark.parametrize("period", [2, 3])
async def test_rate_limit_is_not_a_narrow_path(period):
    count = itertools.count()
    changes, _ = await measure(lambda _: next(count) % period == 0)
    assert set(changes) <= {8950, None}


@pytest.mark.parametrize("count", [1, 2, 5, 100])
async def test_samples_are_small_and_mutual_and_connect_all_nodes(count):
    names = [f"node-{number}" for number in range(count)]
    samples = {name: await sample(name, names) for name in names}
    reached = {names[0]}
    for name, peers in samples.items():
        assert len(peers) == min(4, count - 1)
        assert all(name in samples[peer] for peer in peers)
        reached |= {peer for each in reached for peer in samples[each]}
    assert reached == set(names)
