"""Short-lived programs, run from the event loop.

uvloop's subprocesses fork: that holds the loop while the page tables are copied, and afterwards every page
that is written faults once. ``subprocess`` uses vfork, which costs the same whatever the size of the process.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from subprocess import DEVNULL, PIPE, CompletedProcess, Popen, TimeoutExpired

# A separate pool: a few hung programs would exhaust the default executor.
_WAITERS = ThreadPoolExecutor(256, "subprocess")


async def run(
    argv: Sequence[str],
    *,
    timeout: float,
    stdin: bytes | None = None,
    env: Mapping[str, str] | None = None,
    started: Callable[[int], None] | None = None,
) -> CompletedProcess[bytes]:
    """Run a program to completion, killing it on timeout or cancellation.

    ``started`` receives its PID before any other task runs. Raises OSError or TimeoutError.
    """
    process = Popen(argv, stdin=PIPE if stdin else DEVNULL, stdout=PIPE, stderr=PIPE, env=env)  # noqa: ASYNC220
    ended = _WAITERS.submit(_wait, process, stdin, timeout)
    try:
        if started is not None:
            started(process.pid)
        return await asyncio.shield(asyncio.wrap_future(ended))  # the thread reaps it in any case
    finally:
        process.kill()


def _wait(process: Popen[bytes], stdin: bytes | None, timeout: float) -> CompletedProcess[bytes]:
    with process:
        try:
            output, complaint = process.communicate(stdin, timeout)
        except TimeoutExpired:
            process.kill()
            raise TimeoutError(f"it has not finished within {timeout:g} s") from None
    return CompletedProcess(process.args, process.returncode, output, complaint)
