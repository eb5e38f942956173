"""Raise the kernel's conntrack settings to kube-proxy's defaults. A higher value always stays."""

from __future__ import annotations

import stat
from pathlib import Path

ESTABLISHED_TIMEOUT, CLOSE_WAIT_TIMEOUT = 86400, 3600  # seconds

_DIRECTORY = Path("/proc/sys/net/netfilter")
_MAX, _BUCKETS = "nf_conntrack_max", "nf_conntrack_buckets"


def table_size(cores: int) -> int:
    return max(32768 * cores, 131072)


def raise_sysctls(size: int) -> list[str]:
    """Raise the timeouts, and the table to ``size`` entries. Return a message for each failure. Blocks."""
    minimums = {
        "nf_conntrack_tcp_timeout_established": ESTABLISHED_TIMEOUT,
        "nf_conntrack_tcp_timeout_close_wait": CLOSE_WAIT_TIMEOUT,
        _MAX: size,
        _BUCKETS: size // 4,
    }
    return [
        f"The agent cannot raise the sysctl net.netfilter.{name} to {minimum}: {reason}. "
        "Set it on the machine, for example in /etc/sysctl.d."
        for name, minimum in minimums.items()
        if (reason := _raise(name, minimum))
    ]


def _raise(name: str, minimum: int) -> str:
    """Return why the sysctl stays below ``minimum``, or an empty string."""
    path = _DIRECTORY / name
    try:
        value = int(path.read_text())
        if value >= minimum or (name, value) == (_MAX, 0):  # 0: unlimited
            return ""
        # Older kernels let every network namespace write the machine's limit, but never its hash size.
        if name in (_MAX, _BUCKETS) and not (_DIRECTORY / _BUCKETS).stat().st_mode & stat.S_IWUSR:
            return "it belongs to the whole machine, and this Node is a container"
        path.write_text(str(minimum))
    except OSError as error:
        return str(error.strerror)
    return ""
