"""Measure how soon an exported Service answers in another cluster, and antrea-mc-controller's memory.

    python -m benchmarks.multicluster [--only ROW] [--json FILE] [--repeat N] [--services N] [--identities N]

- **first answer**: in a lab of two clusters, the time from creating a Service and its ServiceExport to the
  first reply that a Pod in the other cluster gets.
- **memory**: the peak resident memory of a leader and a member, without Nodes. The member exports and imports
  every Service, each with three endpoints, and has one Pod for each label identity.
"""

from __future__ import annotations

import asyncio
import re
import socket
import statistics
import tempfile
import time
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

from benchmarks import common
from client.resources import LABEL_IDENTITIES, NAMESPACES, PODS, RESOURCE_IMPORTS, SERVICE_IMPORTS, SERVICES
from lab import pods
from lab.clusterset import ClusterSet
from tests.e2e.multicluster.testbed import open_bed, running_clusterset
from tests.lab.api.process import LabApi
from tests.multicluster import clusters
from tests.support.podnet import inside

LATENCY, MEMORY = ROWS = ["first answer", "memory"]
COLUMNS = ["what", "p50 ms", "longest ms", "leader MB", "member MB", "sync s"]
POLL_SECONDS = 0.01


def _answers(netns: str, address: str) -> bool:
    with inside(netns), suppress(OSError), socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as client:
        client.settimeout(5 * POLL_SECONDS)
        client.sendto(b"hello\n", (address, 80))
        return bool(client.recv(1024))
    return False


async def first_answer(clusterset: ClusterSet, repeat: int) -> dict[str, Any]:
    samples = []
    async with open_bed(clusterset) as bed:
        client, server = await asyncio.gather(bed.pod(1, "client"), bed.pod(2, "web"))
        await bed.expect(client, server)
        for number in range(repeat):
            began = time.perf_counter()
            async with common.waiting_for("the exported Service to answer"):
                await bed.export(2, f"web-{number}", selector={"app": "web"})
                while not (
                    service := await bed.get(1, SERVICES.path(f"antrea-mc-web-{number}", bed.namespace))
                ):
                    await asyncio.sleep(POLL_SECONDS)
                while not await asyncio.to_thread(_answers, client.netns, service["spec"]["clusterIP"]):
                    await asyncio.sleep(POLL_SECONDS)
            samples.append(1000 * (time.perf_counter() - began))
            await asyncio.sleep(0.5)
    return {"what": LATENCY, "p50 ms": statistics.median(samples), "longest ms": max(samples)}


def _peak_megabytes(pid: int) -> float:
    return int(re.findall(r"VmHWM:\s*(\d+)", Path(f"/proc/{pid}/status").read_text())[0]) * 1024 / 1e6


async def memory(apis: Mapping[str, LabApi], services: int, identities: int) -> dict[str, Any]:
    leader, member, _ = clusters.ClusterSet(apis, "bench").all
    async with leader.client, member.client:
        await member.create(NAMESPACES, "bench")
        await member.add_node(1)
        for number in range(services):
            await member.export(f"web-{number}", "10.1.1.2", "10.1.1.3", "10.1.1.4")
        for number in range(identities):
            pod = pods.pod(
                f"bench/p{number}", {"app": "web", "pod-template-hash": f"{number:010}"}, node="node-1"
            )
            await member.client.create(member.path(PODS), pod)
        await leader.join(leader.api)
        await member.join(leader.api)
        began = time.perf_counter()
        async with (
            leader.process(enableStretchedNetworkPolicy=True) as leading,
            member.process(enableStretchedNetworkPolicy=True) as joining,
            common.waiting_for("all imports", 1800),
        ):
            for cluster, resource, count in (
                (member, SERVICE_IMPORTS, services),
                (member, LABEL_IDENTITIES, identities),
                (leader, RESOURCE_IMPORTS, 2 * services + identities + 1),
            ):
                while len(await cluster.list_names(resource)) < count:
                    await asyncio.sleep(2)
            return {
                "what": f"{MEMORY}: {services:,} Services, {identities:,} identities",
                "leader MB": _peak_megabytes(leading.pid),
                "member MB": _peak_megabytes(joining.pid),
                "sync s": time.perf_counter() - began,
            }


def main() -> None:
    parser = common.parser("The delay of a ServiceExport, and the memory of antrea-mc-controller.", ROWS)
    for name, default in (("repeat", 10), ("services", 1000), ("identities", 10_000)):
        parser.add_argument(f"--{name}", type=int, default=default, metavar="N", help=f"default {default}")
    arguments = parser.parse_args()
    rows, measured = common.chosen(ROWS, arguments.only), []
    if LATENCY in rows:
        with running_clusterset(nodes=1) as clusterset:
            measured.append(asyncio.run(first_answer(clusterset, arguments.repeat)))
    if MEMORY in rows:
        with tempfile.TemporaryDirectory() as directory, clusters.running_apis(Path(directory)) as apis:
            measured.append(asyncio.run(memory(apis, arguments.services, arguments.identities)))
    common.finish(common.conditions(), COLUMNS, [dict.fromkeys(COLUMNS) | row for row in measured], arguments)


if __name__ == "__main__":
    main()
