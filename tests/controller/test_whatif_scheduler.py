"""Change reviews take turns, and their number is bounded."""

from __future__ import annotations

import asyncio
from contextlib import suppress

import pytest

from controller.features.whatif.scheduler import CAPACITY, WORKERS, Scheduler
from runtime.quota import QuotaExceeded


async def served(requests: list[tuple[str, str]]) -> list[str]:
    """Submit (Namespace, user) pairs at once. Return the Namespaces that were served, in order."""
    scheduler, order, running = Scheduler(4), [], []

    async def review(namespace: str, user: str) -> None:
        with suppress(QuotaExceeded):
            async with scheduler.turn(namespace, user), scheduler.workers:
                order.append(namespace)
                running.append(namespace)
                assert len(running) <= WORKERS
                await asyncio.sleep(0)
                running.pop()

    await asyncio.gather(*(review(*each) for each in requests))
    assert scheduler.usage().used == 0
    return order


@pytest.mark.parametrize(("namespaces", "users", "ahead"), [(1, 200, 1), (200, 1, 1), (20, 200, 20)])
async def test_a_flood_does_not_starve_another_team(namespaces: int, users: int, ahead: int) -> None:
    flood = [(f"busy-{n % namespaces}", f"user-{n % users}") for n in range(200)]
    assert (await served([*flood, ("quiet", "other")])).index("quiet") == ahead


async def test_pending_reviews_are_bounded() -> None:
    assert len(await served([("a", str(n)) for n in range(200)])) == 4
    assert len(await served([(str(n), str(n)) for n in range(200)])) == CAPACITY


async def test_a_review_that_times_out_frees_its_place() -> None:
    scheduler = Scheduler(2)
    async with scheduler.turn("a", "one"):
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(0), scheduler.turn("a", "two"):
                pass
    async with scheduler.turn("a", "two"):
        assert scheduler.usage().used == 1
