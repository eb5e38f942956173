from __future__ import annotations

import pytest_asyncio

from tests.controller.pods.replica import running


@pytest_asyncio.fixture
async def replica():
    """Node n2 runs the Pods vault, db and web, and all agents have acknowledged them."""
    async with running() as replica:
        for number, name in enumerate(("vault", "db", "web"), 2):
            await replica.put(name, "n2", reported=f"10.0.2.{number}")
        await replica.acknowledge("n1", "n2", "n3")
        yield replica
