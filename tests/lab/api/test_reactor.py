"""The lab's built-in controllers retry failed work without delaying other work."""

import asyncio
from pathlib import Path

import pytest

from lab.api.journal import JournalWriteError
from lab.api.reactor import Reactor

pytestmark = pytest.mark.usefixtures("virtual_time")


@pytest.mark.parametrize("error", [ValueError("bad object"), JournalWriteError(Path("journal"), OSError())])
async def test_failed_work_is_retried_until_it_succeeds(error, monkeypatch):
    monkeypatch.setattr("lab.api.reactor.SLICE_SECONDS", 3600)  # a slice is measured on the real clock
    reactor, calls = Reactor(), []

    def fail_three_times():
        calls.append("failing")
        if calls.count("failing") <= 3:
            raise error

    reactor.soon("failing", fail_three_times)
    for _ in range(2):
        reactor.soon("other", lambda: calls.append("other"))
    with pytest.raises(TimeoutError):
        async with asyncio.timeout(600):
            await reactor.run()
    assert calls == ["failing", "other", "failing", "failing", "failing"]


async def test_success_resets_the_backoff():
    reactor, calls = Reactor(), []

    def fail():
        calls.append("failing")
        raise ValueError

    running = asyncio.create_task(reactor.run())
    reactor.soon("key", fail)
    await asyncio.sleep(600)
    reactor.soon("key", calls.clear)
    reactor.drain()
    reactor.soon("key", fail)
    await asyncio.sleep(1)
    running.cancel()
    assert len(calls) >= 3
