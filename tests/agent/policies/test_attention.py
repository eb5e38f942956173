"""How long a controller may be silent, by a clock of the test's own."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest

from agent.core.policies import heartbeat
from agent.core.policies.heartbeat import HeartbeatMonitor
from client.errors import Silent


@pytest.fixture(autouse=True)
def quick(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(heartbeat, "SILENCE", 0.01)
    monkeypatch.setattr(heartbeat, "OPENING", 0.02)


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


async def test_everything_arrives_and_an_orderly_end_is_no_alarm() -> None:
    async with HeartbeatMonitor().monitor(stream(b"a", b"", b"b", ends=True), lambda: True) as chunks:
        assert [chunk async for chunk in chunks] == [b"a", b"", b"b"]


async def test_silence_is_told_and_after_each_time_more_of_it_is_borne() -> None:
    patient = HeartbeatMonitor()
    told = []
    for _ in range(3):
        with pytest.raises(Silent) as silence:
            async with patient.monitor(stream(b"a"), lambda: True) as chunks:
                async for _ in chunks:
                    pass
        told.append(str(silence.value).rpartition("for ")[2])
    assert told == ["0.01 s", "0.02 s", "0.04 s"]


async def test_an_answer_that_does_not_begin_is_silence_too() -> None:
    with pytest.raises(Silent, match=r"0\.02 s"):
        async with HeartbeatMonitor().monitor(no_answer(), lambda: True):
            raise AssertionError("there is nothing to read")


async def test_the_timeout_grows_with_the_period_of_the_heartbeats() -> None:
    with pytest.raises(Silent, match=r"0\.1 s"):
        async with HeartbeatMonitor().monitor(stream(), lambda: True, factor=10) as chunks:
            await anext(aiter(chunks))
