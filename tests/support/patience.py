"""Timeouts that adapt to the machine's load."""

from __future__ import annotations

import os
import subprocess
import time
from contextlib import suppress
from pathlib import Path

MAX_SECONDS = 240.0  # below pytest's limit, so that a wait fails with its own message


def stretched(seconds: float) -> float:
    """Multiply a time limit by the load average per processor, up to MAX_SECONDS. Never shorten it."""
    return max(seconds, min(MAX_SECONDS, seconds * os.getloadavg()[0] / (os.cpu_count() or 1)))


def end_within(process: subprocess.Popen[bytes], seconds: float) -> int:
    """Return the exit status. Raises TimeoutExpired after ``seconds``, not counting run-queue waits."""
    schedule = Path(f"/proc/{process.pid}/schedstat")

    def spent() -> float:
        return time.monotonic() - int(schedule.read_text().split()[1]) / 1e9

    with suppress(FileNotFoundError, ProcessLookupError):  # another parent has reaped it
        began = spent()
        while process.poll() is None:
            if (took := spent() - began) >= seconds:
                raise subprocess.TimeoutExpired(process.args, took)
            time.sleep(0.01)
    return process.wait()
