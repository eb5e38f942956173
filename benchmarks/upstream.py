"""Isolate and observe upstream Antrea's programs in a benchmark."""

from __future__ import annotations

import asyncio
import os
import re
import subprocess
import sys
from pathlib import Path

from client.endpoint import Endpoint, bearer, tls_context
from client.rest import RestClient

_INSIDE = "ANTREA_BENCHMARK_INSIDE"
_TOKEN = Path("/var/run/antrea/apiserver/loopback-client-token")
_LISTED = re.compile(r"Caches are synced.*\bNetworkPolicyController")
_QUEUES = ("appliedToGroup", "addressGroup", "internalNetworkPolicy")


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


async def has_computed(log: str, port: int, policies: int) -> bool:
    """Return whether upstream's controller has processed this many policies and emptied its work queues.

    Its metrics are requested only once its log shows that the lists are complete, to disturb it little.
    """
    if not _LISTED.search(log):
        return False
    headers = bearer(await asyncio.to_thread(_TOKEN.read_text))
    endpoint = Endpoint(f"https://127.0.0.1:{port}", tls_context(insecure=True), headers=headers)
    async with RestClient(endpoint) as client:
        text = (await client.get("/metrics", accept="text/plain")).decode()
    metrics = dict(re.findall(r"^(\S+) (\S+)$", text, re.MULTILINE))
    queued = sum(float(metrics[f'workqueue_depth{{name="{name}"}}']) for name in _QUEUES)
    return not queued and float(metrics["antrea_controller_network_policy_processed"]) >= policies
