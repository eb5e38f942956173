"""What the aggregator's child processes have in common."""

from __future__ import annotations

import signal
import sys

_PR_SET_PDEATHSIG = 1


def command(module: str) -> tuple[str, ...]:
    return sys.executable, "-P", "-m", module


def end_with_parent() -> None:
    """For the child, first of all: the aggregator's orderly end needs it, and nothing does afterwards.

    To the kernel, the parent is the thread that has started it."""
    import ctypes

    for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
        signal.signal(number, signal.SIG_IGN)
    ctypes.CDLL(None).prctl(_PR_SET_PDEATHSIG, signal.SIGKILL)
