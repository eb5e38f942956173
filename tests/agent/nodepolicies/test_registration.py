"""A Node counts as missing from a 404 until shortly after its next registration."""

import asyncio
from unittest.mock import AsyncMock

import pytest

from agent.core.nodepolicies.registration import SETTLE, Registration
from client.errors import ApiError, ConnectionFailed


@pytest.mark.usefixtures("virtual_time")
async def test_only_a_response_changes_the_result() -> None:
    kube, unreachable = AsyncMock(), ConnectionFailed("timed out")
    registration = Registration(kube, "node-1")
    deleted = ApiError(404, "NotFound", "no such Node")
    for error, missing in [
        (unreachable, False),
        (deleted, True),
        (unreachable, True),
        (None, True),
        (None, False),
    ]:
        kube.request.side_effect = error
        assert await registration.is_missing() == missing
        await asyncio.sleep(SETTLE + 1)
