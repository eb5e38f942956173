"""Wait for a condition by polling: ``wait_until`` in synchronous code, ``eventually`` in coroutines."""

from __future__ import annotations

import asyncio
import inspect
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from client.errors import ApiError, ConnectionFailed
from tests.support.patience import stretched

TIMEOUT = 60.0
MIN_INTERVAL, MAX_INTERVAL = 0.005, 0.3
ANY_TRUE_VALUE = object()
API_ERRORS = (ApiError, ConnectionFailed)  # for ``ignoring``, while a server or an object may be missing

Description = str | Callable[[], object]
Errors = type[Exception] | tuple[type[Exception], ...]


def wait_until(
    probe: Callable[[], Any],
    what: Description = "",
    *,
    equals: object = ANY_TRUE_VALUE,
    timeout: float = TIMEOUT,
    interval: float | None = None,
    ignoring: Errors = (),
) -> Any:
    """Call ``probe`` until its result is true, or is equal to ``equals``, and return that result.

    Raises AssertionError with the last result after ``timeout`` seconds, or later on a busy machine.

    - ``what``: the expected condition, for the error message. A function is called only on failure.
    - ``interval``: seconds between calls. By default, the interval grows with the time waited.
    - ``ignoring``: exceptions that mean "not yet". Any other exception ends the wait.
    """
    __tracebackhide__ = True
    wait = _Wait(what, equals, timeout, interval)
    began = time.monotonic()
    while True:
        elapsed = time.monotonic() - began
        try:
            last = probe()
        except ignoring as error:
            last = error
        else:
            if wait.is_satisfied_by(last):
                return last
        time.sleep(wait.next_interval(elapsed, last))


async def eventually(
    probe: Callable[[], Any],
    what: Description = "",
    *,
    equals: object = ANY_TRUE_VALUE,
    timeout: float = TIMEOUT,
    interval: float | None = None,
    ignoring: Errors = (),
    in_thread: bool = False,
) -> Any:
    """Like ``wait_until``, on the event loop's clock. If ``probe`` returns a coroutine, it is awaited.

    Set ``in_thread`` for a blocking probe, so that the event loop keeps running.
    """
    __tracebackhide__ = True
    wait = _Wait(what, equals, timeout, interval)
    clock = asyncio.get_running_loop().time
    began = clock()
    while True:
        elapsed = clock() - began
        try:
            last = await asyncio.to_thread(probe) if in_thread else probe()
            if inspect.iscoroutine(last):
                last = await last
        except ignoring as error:
            last = error
        else:
            if wait.is_satisfied_by(last):
                return last
        await asyncio.sleep(wait.next_interval(elapsed, last))


@dataclass(frozen=True)
class _Wait:
    what: Description
    equals: object
    timeout: float
    interval: float | None

    def is_satisfied_by(self, result: object) -> bool:
        if inspect.iscoroutine(result):  # always true, so the wait would check nothing
            result.close()
            raise TypeError("the probe returned a coroutine that was not awaited: use `await eventually()`")
        return bool(result) if self.equals is ANY_TRUE_VALUE else result == self.equals

    def next_interval(self, elapsed: float, last: object) -> float:
        """Return the seconds until the next probe. Fail if the last one began after the timeout."""
        __tracebackhide__ = True
        if elapsed >= stretched(self.timeout):
            what = self.what() if callable(self.what) else self.what
            expected = "a true value" if self.equals is ANY_TRUE_VALUE else repr(self.equals)
            message = f"timed out after {elapsed:.0f} s: expected {expected}, last got {last!r}"
            cause = last if isinstance(last, Exception) else None
            raise AssertionError(f"{message}\n{what}" if what else message) from cause
        if self.interval is not None:
            return self.interval
        return min(MAX_INTERVAL, max(MIN_INTERVAL, elapsed / 8))
