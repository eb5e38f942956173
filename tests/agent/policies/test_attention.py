"""How long a controller may be silent, by a clock of the test's own."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest

from agent.core.policies import heartbeat
from agent.core.policies.heartbeat import HeartbeatMonitor
from client.errors import Silent
from tests.support.virtualtime import takes

pytestmark = pytest.mark.usefixtures("virtual_time")


@asynccontextmanager
async def stream(*chunks: bytes, ends: bool = False) -> AsyncIterator[AsyncIterator[bytes]]:
    async def parts() -> AsyncIterator[bytes]:
        for chunk in chunks:
            yield chunk
        if not ends:
            await asyncio.Event().wait()

    yield parts()


@asynccontextmanager
async def no_answer() -> AsyncIterator[AsyncIterator[bytes]]:
    await asyncio.Event().wait()
    yield aiter(())  # type: ignore[call-overload]


async def test_stream_that_ends_normally_delivers_all_chunks() -> None:
    async with HeartbeatMonitor().monitor(stream(b"a", b"", b"b", ends=True), lambda: True) as chunks:
        assert [chunk async for chunk in chunks] == [b"a", b"", b"b"]


async def test_timeout_doubles_after_each_silence_and_resets_after_5_minutes() -> None:
    monitor = HeartbeatMonitor()
    for pause, timeout in ((0, 0.5), (0, 1), (0, 2), (0, 4), (0, 8), (0, 16), (299, 16), (301, 0.5)):
        await asyncio.sleep(pause)
        with takes(timeout + heartbeat.GRACE), pytest.raises(Silent, match=f"for {timeout} s"):
            async with monitor.monitor(stream(b"a"), lambda: True) as chunks:
                async for _ in chunks:
                    pass


async def test_response_that_does_not_start_times_out_after_3_seconds() -> None:
    with takes(3), pytest.raises(Silent, match="for 3 s"):
        async with HeartbeatMonitor().monitor(no_answer(), lambda: True):
            raise AssertionError("there is nothing to read")


async def test_heartbeat_factor_multiplies_timeout() -> None:
    with takes(5 + heartbeat.GRACE), pytest.raises(Silent, match="for 5 s"):
        async with HeartbeatMonitor().monitor(stream(), lambda: True, factor=10) as chunks:
            await anext(aiter(chunks))


@pytest.mark.parametrize(("synced", "factor", "timeout"), [(True, 1, 4), (False, 1, 4), (True, 10, 5)])
async def test_configured_timeout_replaces_only_shorter_ones(synced: bool, factor: int, timeout: int) -> None:
    with takes(timeout + heartbeat.GRACE), pytest.raises(Silent):
        async with HeartbeatMonitor(min_timeout=4).monitor(stream(), lambda: synced, factor) as chunks:
            await anext(aiter(chunks))
