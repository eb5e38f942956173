"""Time limits that hold on a busy machine as well."""

from __future__ import annotations

import os
import subprocess
import time
from contextlib import suppress
from pathlib import Path


def stretched(seconds: float) -> float:
    """A limit that holds where each process has a processor, for as many as share one now."""
    return seconds * max(1.0, os.getloadavg()[0] / (os.cpu_count() or 1))


def end_within(process: subprocess.Popen[bytes], seconds: float) -> int:
    """Its exit status. Raises TimeoutExpired if it took longer, what it waited for a processor aside."""
    schedule = Path(f"/proc/{process.pid}/schedstat")

    def spent() -> float:
        return time.monotonic() - int(schedule.read_text().split()[1]) / 1e9

    with suppress(FileNotFoundError, ProcessLookupError):  # it was another's child
        began = spent()
        while process.poll() is None:
            if (took := spent() - began) >= seconds:
                raise subprocess.TimeoutExpired(process.args, took)
            time.sleep(0.01)
    return process.wait()
