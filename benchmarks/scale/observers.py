"""Observe the controller's health checks and Lease, and kube-apiserver's requests, during a measurement."""

from __future__ import annotations

import asyncio
import re
import time
from collections import Counter
from itertools import cycle

from benchmarks.common import Row
from client.endpoint import Endpoint, tls_context
from client.errors import ApiError, ConnectionFailed
from client.leaderelection.lease import LEASE
from client.resources import LEASES
from client.rest import RestClient
from tests.controller.control_plane import watching
from tests.support.waiting import eventually

PROBE_TIMEOUT = 2.0  # the shortest in the manifests: deploy/components/high-availability
PROBE_PERIOD = 0.5
_REQUESTS = re.compile(r'^apiserver_request_total\{.*,resource="(\w+)".*\} (\S+)$', re.MULTILINE)


class Health:
    """Records the results of health checks and the renewals of the Lease."""

    def __init__(self) -> None:
        self._probes: list[tuple[float, bool]] = []  # the seconds that each took, and whether it failed
        self._renewals: list[tuple[float, bool]] = []  # seconds since the last, and whether it was lost

    async def take(self) -> Row:
        """Wait for one more probe and renewal, and summarize all since the last call."""
        probed, renewed = len(self._probes), len(self._renewals)
        await eventually(
            lambda: self._probes[probed:] and self._renewals[renewed:], "the Lease is renewed", interval=0.05
        )
        probes, renewals, self._probes, self._renewals = self._probes, self._renewals, [], []
        return {
            "slowest probe s": max(probes)[0],
            "failed probes": sum(failed for _, failed in probes),
            "Lease gap s": max(renewals)[0],
            "Lease lost": sum(lost for _, lost in renewals),
        }

    async def probe(self, port: int) -> None:
        """Probe a replica as kubelet does, on a new connection each time, until cancelled."""
        endpoint = Endpoint(f"https://127.0.0.1:{port}", tls_context(insecure=True))
        for path in cycle(("/livez", "/readyz")):
            began, failed = time.monotonic(), False
            try:
                async with RestClient(endpoint) as client:
                    await client.request("GET", path, accept="*/*", timeout=PROBE_TIMEOUT)
            except (ApiError, ConnectionFailed):
                failed = True
            self._probes.append((time.monotonic() - began, failed))
            await asyncio.sleep(PROBE_PERIOD)

    async def watch_lease(self, kube: RestClient) -> None:
        """Watch the Lease until cancelled. It counts as lost if it expires or changes its holder."""
        path = LEASES.path(namespace="kube-system")
        async with watching(
            kube, path, resourceVersion="0", fieldSelector=f"metadata.name={LEASE}"
        ) as events:
            before = (await events.next())[1]["spec"]
            while True:
                began = time.monotonic()
                spec = (await events.next())[1]["spec"]
                gap, moved = time.monotonic() - began, spec["holderIdentity"] != before["holderIdentity"]
                self._renewals.append((gap, moved or gap > before["leaseDurationSeconds"]))
                before = spec


async def request_counts(kube: RestClient) -> Counter[str]:
    """Return how many requests kube-apiserver has completed, by resource."""
    counts = Counter[str]()
    for resource, value in _REQUESTS.findall((await kube.get("/metrics", accept="text/plain")).decode()):
        counts[resource] += int(float(value))
    return counts
