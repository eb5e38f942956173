"""Measure how long a large antrea-controller response delays other requests.

    python -m benchmarks.answers [--only ROW] [--json FILE] [--scale F] [--keep DIR] [--repeat N]

In the cluster of benchmarks.cluster, one client requests the response while another polls /livez every
millisecond. "Longest wait" is the slowest poll: a few event-loop iterations plus system noise. Results are
medians of the repetitions.
"""

from __future__ import annotations

import asyncio
import tempfile
import time
from argparse import Namespace
from collections.abc import Awaitable, Callable
from functools import partial
from pathlib import Path

from benchmarks import cluster, common, filling, load
from client.rest import JSON, PROTOBUF, RestClient

POLICIES = "/apis/controlplane.antrea.io/v1beta2/networkpolicies"
STATISTICS = "/apis/stats.antrea.io/v1alpha1/networkpolicystats"
TABLE = f"{JSON};as=Table;v=v1;g=meta.k8s.io"
METADATA = f"{PROTOBUF};as=PartialObjectMetadataList;v=v1;g=meta.k8s.io"
ROWS = {
    "policies": (POLICIES, JSON),
    "policies, Table": (POLICIES, TABLE),
    "policies, metadata in protobuf": (POLICIES, METADATA),
    "policies, indented": (POLICIES + "?pretty=true", JSON),
    "policies, at a version": (POLICIES + "?resourceVersionMatch=Exact&resourceVersion={version}", PROTOBUF),
    "statistics": (STATISTICS, JSON),
    "statistics, Table": (STATISTICS, TABLE),
    "statistics, YAML": (STATISTICS, "application/yaml"),
    "statistics, protobuf": (STATISTICS, PROTOBUF),
}
COLUMNS = ("row", "s", "sent MB", "RSS growth MB", "longest wait ms")


async def _measure(
    request: Callable[[], Awaitable[load.Answer]], other: RestClient, controller: cluster.Process
) -> common.Row:
    controller.forget_peak()
    before, longest = controller.megabytes("VmRSS"), 0.0
    asking = asyncio.ensure_future(request())
    while not asking.done():
        began = time.perf_counter()
        await other.get("/livez", accept="*/*")
        longest = max(longest, time.perf_counter() - began)
        await asyncio.sleep(0.001)
    return {
        "s": asking.result()["seconds"][0],
        "sent MB": asking.result()["bytes"] / 1e6,
        "RSS growth MB": controller.megabytes("VmHWM") - before,
        "longest wait ms": 1000 * longest,
    }


async def run(arguments: Namespace) -> list[common.Row]:
    progress, rows = common.Progress(), []
    selected = common.chosen(list(ROWS), arguments.only)
    with tempfile.TemporaryDirectory(prefix="bench-answers-") as directory:
        size = filling.Size(arguments.scale)
        async with cluster.running(size, arguments.keep, Path(directory), progress) as bench:
            await bench.change_to(None)
            plane = bench.plane
            token = (plane.run_dir / "apiserver" / "loopback-client-token").read_text()
            target = load.bearer(plane.controller_port, token)
            version = (await plane.json(POLICIES, plane.direct, limit="1"))["metadata"]["resourceVersion"]
            for row in selected:
                progress(row)
                path, accept = ROWS[row]
                path = path.format(version=version)
                request = partial(bench.generator, "list", target=target, path=path, accept=accept)
                runs = [
                    await _measure(request, plane.direct, bench.controller) for _ in range(arguments.repeat)
                ]
                rows.append({"row": row, **cluster.medians(runs)})
    return rows


def main() -> None:
    parser = common.parser("How long others wait for a long answer of antrea-controller.", list(ROWS))
    parser.add_argument("--scale", type=float, default=1.0, help="of the cluster's size (default 1)")
    parser.add_argument("--keep", metavar="DIR", type=common.directory, help="keep the filled etcd there")
    parser.add_argument("--repeat", type=common.count, default=3, help="requests of each kind (default 3)")
    arguments = parser.parse_args()
    rows = asyncio.run(run(arguments))
    summary = filling.content(filling.Size(arguments.scale)).summary
    common.finish(f"{summary}; {common.conditions()}", COLUMNS, rows, arguments)


if __name__ == "__main__":
    main()
