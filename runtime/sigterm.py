"""Handle SIGTERM during startup.

The kernel ignores unhandled signals to a container's PID 1, and a daemon's imports take a second or more.
Stopping it then would take the whole grace period. So daemons call this dependency-free module first.
"""

from __future__ import annotations

import os
import signal
from types import FrameType


def install_exit_handler() -> None:
    """Exit immediately on SIGTERM, until the daemon installs its own handlers."""
    signal.signal(signal.SIGTERM, _end)


def _end(number: int, frame: FrameType | None) -> None:
    os._exit(0)
