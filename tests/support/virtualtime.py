"""Virtual time, for testing back-off, expiry and resync with the product's real periods.

With the ``virtual_time`` fixture, the event loop's clock starts at 0, stands still while there is work, and
then jumps to the next timer. Work includes ``asyncio.to_thread``, and small messages between sockets of the
same loop. The clock does not wait for other threads, other processes, or TCP transfers that fill the kernel's
buffers, so tests that depend on those need real time. ``time.monotonic`` and ``time.time`` are not affected.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterator
from contextlib import contextmanager

import looptime
import pytest

from runtime.loopclock import loop_time


@pytest.fixture
async def virtual_time() -> AsyncIterator[None]:
    """Unlike looptime's marker, this also covers the test's other fixtures and the timers that they start."""
    asyncio.get_running_loop().setup_looptime(idle_step=0)  # no time passes while an executor works
    with looptime.enabled(strict=True):
        yield


async def sleep_until(when: float) -> None:
    assert when >= loop_time(), f"the time is already {loop_time()}"
    await asyncio.sleep(when - loop_time())


@contextmanager
def takes(seconds: float) -> Iterator[None]:
    """Assert that the block takes exactly this much virtual time."""
    began = loop_time()
    yield
    elapsed = loop_time() - began
    assert elapsed == pytest.approx(seconds, abs=1e-5), f"took {elapsed} s, expected {seconds} s"
