"""Linux system calls that some builds of Python lack.

Python has only the calls that its build machine's headers declared, and portable builds such as conda-forge's
use old headers. These functions then call the C library. Like Python's, they raise OSError, and return
descriptors that are closed on exec.
"""

# ruff: noqa: TID251

from __future__ import annotations

import os
import signal

# glibc has functions for these only since 2.36. The numbers are the same everywhere except on Alpha and MIPS.
_SYS_PIDFD_SEND_SIGNAL = 424
_SYS_PIDFD_OPEN = 434
_MFD_CLOEXEC = 1


def pidfd_open(pid: int) -> int:
    """Return a descriptor that refers to a process, and becomes readable when the process exits."""
    if hasattr(os, "pidfd_open"):
        return os.pidfd_open(pid)
    return _call_libc("syscall", _SYS_PIDFD_OPEN, pid, 0)


def pidfd_send_signal(pidfd: int, signum: int) -> None:
    """Send a signal to the process that a descriptor from ``pidfd_open`` refers to."""
    if hasattr(signal, "pidfd_send_signal"):
        signal.pidfd_send_signal(pidfd, signum)
    else:
        _call_libc("syscall", _SYS_PIDFD_SEND_SIGNAL, pidfd, signum, 0, 0)


def memfd_create(name: str) -> int:
    """Return the descriptor of a new in-memory file. The name appears only in /proc."""
    if hasattr(os, "memfd_create"):
        return os.memfd_create(name)
    return _call_libc("memfd_create", os.fsencode(name), _MFD_CLOEXEC)


def _call_libc(function: str, *arguments: int | bytes) -> int:
    import ctypes  # imported lazily to keep antctl's startup fast

    words = [ctypes.c_long(each) if isinstance(each, int) else each for each in arguments]
    result: int = ctypes.CDLL(None, use_errno=True)[function](*words)
    if result < 0:
        code = ctypes.get_errno()
        raise OSError(code, os.strerror(code))
    return result
