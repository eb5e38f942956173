"""Isolate benchmarks that run upstream Antrea's programs."""

from __future__ import annotations

import os
import subprocess
import sys

_INSIDE = "ANTREA_BENCHMARK_INSIDE"


def isolate() -> None:
    """Re-execute the benchmark in new network, mount and PID namespaces, where this call returns. Upstream's
    programs listen on all addresses and use fixed paths under /var/run.
    """
    if os.environ.get(_INSIDE) != str(os.getppid()):
        if os.geteuid():
            sys.exit("This benchmark runs in a network namespace of its own: start it as root.")
        own = ["unshare", "--net", "--mount-proc", "--pid", "--kill-child"]  # nothing outlives it
        os.execvp("unshare", [*own, "sh", "-c", f'{_INSIDE}=$$ "$@"; exit', "sh", *sys.orig_argv])
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    subprocess.run(["mount", "-t", "tmpfs", "run", "/var/run"], check=True)
