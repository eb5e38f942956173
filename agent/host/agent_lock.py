"""A lock by which a process that outlives the agent detects whether the running agent manages it."""

from __future__ import annotations

import fcntl
import os
from pathlib import Path


def try_lock(directory: Path) -> int | None:
    """Lock the directory. Return the descriptor that holds the lock, or None if it is busy."""
    descriptor = os.open(directory, os.O_RDONLY)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        os.close(descriptor)
        return None
    return descriptor


def agent_runs_without_lock(directory: Path, cni_socket: bytes) -> bool:
    """Return whether an agent serves CNI without the directory's lock. This also detects older releases."""
    if (lock := try_lock(directory)) is None:
        return False
    try:
        return serves_cni(cni_socket)
    finally:
        os.close(lock)


def serves_cni(cni_socket: bytes) -> bool:
    """Return whether a process in this network namespace has the CNI socket open."""
    return b" %s\n" % cni_socket in Path("/proc/net/unix").read_bytes()
