"""Compare our API server with kube-apiserver serving a custom resource of the same size on the same machine.

    python -m benchmarks.apiserver [--only ROW] [--json FILE] [--scale F] [--repeat N]

Both hold 10,000 AddressGroups of four Pods each and do the same authentication and authorization. The
compiled load generator (benchmarks.load) uses a ServiceAccount token over TLS and HTTP/1.1. The servers
alternate, and the results are medians of ``--repeat`` rounds.

- **list**: median seconds from the request to the last byte, and uncompressed MB. kube-apiserver serves
  custom resources only as JSON, so its protobuf row uses ConfigMaps of the same size.
- **watchers**: median ms from a write request to the JSON event at the first and last watcher, and to the
  response. The work differs: kube-apiserver writes to etcd, and ours computes the group in memory. *fan-out*,
  from the first watcher to the last, excludes both.
- **small gets**: requests per second for one object, and latency in ms. *aggregated* reaches our server
  through kube-apiserver.
"""

from __future__ import annotations

import asyncio
import itertools
import json
import subprocess
import sys
import tempfile
from argparse import Namespace
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import msgspec

from benchmarks import common, load, served
from benchmarks.common import Progress
from client.endpoint import Endpoint, bearer, tls_context
from client.rest import RestClient
from lab import apply
from tests.controller.control_plane import ControlPlane
from tests.kubernetes.cluster import Cluster
from tests.support.waiting import API_ERRORS, eventually

JSON_FORM = "application/json"
PROTOBUF = "application/vnd.kubernetes.protobuf"
TABLE = "application/json;as=Table;v=v1;g=meta.k8s.io"
LISTS = {"list, JSON": JSON_FORM, "list, protobuf": PROTOBUF, "list, Table": TABLE}
WATCHES = {f"one change, {count:,} watcher{'s' * (count > 1)}": count for count in (1, 100, 1000)}
GETS = {f"small gets, {count} connection{'s' * (count > 1)}": count for count in (1, 32)}
ROWS = [*LISTS, *WATCHES, *GETS]
COLUMNS = [
    "row",
    "server",
    "s",
    "MB",
    "first event ms",
    "last event ms",
    "fan-out ms",
    "answer ms",
    "requests/s",
    "p50 ms",
    "p99 ms",
]
OURS, THEIRS, AGGREGATED = "antrea-py", "kube-apiserver", "aggregated"

GROUPS = 10_000
CONNECTIONS = 32  # for creating the objects
SECONDS = 1.0  # of GET requests in a round
WARM_UP, CHANGES = 3, 5  # in a round
PATIENCE = 60.0
GROUP = "benchmark.example.com"
PATH = "/apis/controlplane.antrea.io/v1beta2/addressgroups"
CUSTOM_PATH = f"/apis/{GROUP}/v1/addressgroups"
MAPS_PATH = f"/api/v1/namespaces/{served.NAMESPACE}/configmaps"

_REFERENCE = {"type": "object", "properties": {"name": {"type": "string"}, "namespace": {"type": "string"}}}
_MEMBER = {
    "type": "object",
    "properties": {"pod": _REFERENCE, "ips": {"type": "array", "items": {"type": "string"}}},
}
DEFINITION = {
    "apiVersion": "apiextensions.k8s.io/v1",
    "kind": "CustomResourceDefinition",
    "metadata": {"name": f"addressgroups.{GROUP}"},
    "spec": {
        "group": GROUP,
        "names": {"plural": "addressgroups", "kind": "AddressGroup"},
        "scope": "Cluster",
        "versions": [
            {
                "name": "v1",
                "served": True,
                "storage": True,
                "schema": {
                    "openAPIV3Schema": {
                        "type": "object",
                        "properties": {"groupMembers": {"type": "array", "items": _MEMBER}},
                    }
                },
            }
        ],
    },
}
USER = [
    {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": served.NAMESPACE}},
    {
        "apiVersion": "v1",
        "kind": "ServiceAccount",
        "metadata": {"name": "benchmark", "namespace": "kube-system"},
    },
    {
        "apiVersion": "rbac.authorization.k8s.io/v1",
        "kind": "ClusterRoleBinding",
        "metadata": {"name": "benchmark"},
        "roleRef": {
            "apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "cluster-admin",
        },
        "subjects": [{"kind": "ServiceAccount", "name": "benchmark", "namespace": "kube-system"}],
    },
]  # fmt: skip


class Servers:
    """Both servers with the same data, the load generator and its targets."""

    def __init__(self, cluster: Cluster, generator: load.Load, token: str, port: int) -> None:
        self.cluster = cluster
        self.generator = generator
        self.ours = load.bearer(port, token)
        self.theirs = load.bearer(cluster.port, token)
        self.names: list[str] = []
        self.client = RestClient(
            Endpoint(f"https://127.0.0.1:{port}", tls_context(insecure=True), headers=bearer(token))
        )

    async def answers(self) -> bool:
        await self.client.get(PATH, {"limit": 1})
        return True

    async def fill_custom(self, progress: Progress) -> None:
        """Copy our AddressGroups to kube-apiserver as custom resources and as ConfigMaps."""
        items = msgspec.json.decode(await self.client.get(PATH))["items"]
        self.names = [item["metadata"]["name"] for item in items]
        jobs = []
        for item in items:
            name = {"name": item["metadata"]["name"]}
            custom = {
                "apiVersion": f"{GROUP}/v1",
                "kind": "AddressGroup",
                "metadata": name,
                "groupMembers": item["groupMembers"],
            }
            text = json.dumps(item["groupMembers"], separators=(",", ":"))
            made = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": name, "data": {"groupMembers": text}}
            jobs.append(load.job(("POST", CUSTOM_PATH, json.dumps(custom))))
            jobs.append(load.job(("POST", MAPS_PATH, json.dumps(made))))
        await self.generator.fill(
            load.administrator(self.cluster), jobs, CONNECTIONS, lambda done: progress(f"  {done:,} requests")
        )

    async def version(self, path: str, target: load.Answer) -> str:
        client = self.client if target is self.ours else self.cluster.kube
        listed = msgspec.json.decode(await client.get(path, {"limit": 1}))
        return str(listed["metadata"]["resourceVersion"])


def _start(account: Path, port: int, groups: int, scratch: Path) -> subprocess.Popen[bytes]:
    command = [
        *(sys.executable, "-m", "benchmarks.served", "--kubeconfig", str(account), "--port", str(port)),
        *("--run-dir", str(scratch / "run"), "--groups", str(groups)),
    ]
    with (scratch / "served.log").open("wb") as log:
        return subprocess.Popen(command, stdout=log, stderr=log)


@asynccontextmanager
async def running(groups: int, scratch: Path, progress: Progress) -> AsyncIterator[Servers]:
    cluster = Cluster(scratch / "cluster", audit=False)
    plane = ControlPlane(scratch, cluster)
    process: subprocess.Popen[bytes] | None = None
    try:
        progress("starting kube-apiserver")
        await cluster.start()
        await plane.start_api()
        await plane.bootstrap()
        await apply.apply_all(cluster.kube, [*USER, DEFINITION])
        token = await cluster.token("kube-system", "benchmark")
        progress(f"starting our server with {groups:,} groups")
        account = await plane.account("antrea-controller")
        process = _start(account, plane.controller_port, groups, scratch)
        async with load.running() as generator:
            servers = Servers(cluster, generator, token, plane.controller_port)
            async with servers.client:
                await eventually(servers.answers, "our server answers", interval=0.05, ignoring=API_ERRORS)
                progress("filling kube-apiserver with the same")
                await servers.fill_custom(progress)
                await eventually(
                    lambda: cluster.kube.get(PATH, {"limit": 1}),
                    "aggregation works",
                    interval=0.05,
                    ignoring=API_ERRORS,
                )
                yield servers
    finally:
        if process is not None:
            process.terminate()
            process.wait(20)
        await plane.end()
        await cluster.stop()


class Bench:
    def __init__(self, servers: Servers, repeat: int) -> None:
        self._servers = servers
        self._repeat = repeat
        self._serials = itertools.count()  # a patch that changes nothing causes no event

    async def _list(self, target: load.Answer, path: str, accept: str) -> common.Row:
        if path == CUSTOM_PATH and accept == PROTOBUF:
            path = MAPS_PATH
        # The first request warms the caches of tokens and permissions.
        found = await self._servers.generator("list", target=target, path=path, accept=accept, repeat=2)
        return {"s": found["seconds"][-1], "MB": found["bytes"] / 1e6}

    async def _watch(self, target: load.Answer, path: str, watchers: int) -> common.Row:
        generator = self._servers.generator
        query = f"{path}?watch=1&resourceVersion={await self._servers.version(path, target)}"
        watches = [{"path": query}] * common.size(watchers, smoke=1)
        await generator("watch", target=target, watches=watches, until="headers", accept=JSON_FORM)
        await common.pause(1)
        samples = []
        for _ in range(WARM_UP + CHANGES):
            seen = await generator("change", target=target, seconds=PATIENCE, **self._write_request(path))
            first, last, answer = (1000 * seen[key] for key in ("first", "last", "answer"))
            sample = {"first event ms": first, "last event ms": last, "answer ms": answer}
            samples.append(sample | {"fan-out ms": last - first} if watchers > 1 else sample)
            await asyncio.sleep(0.05)
        await generator("leave")
        return common.medians(samples[WARM_UP:])

    def _write_request(self, path: str) -> dict[str, Any]:
        if path == PATH:
            return {"method": "POST", "path": served.CHANGE, "body": "{}"}
        return {
            "method": "PATCH",
            "path": f"{path}/{self._servers.names[0]}",
            "body": json.dumps({"metadata": {"annotations": {"benchmark": str(next(self._serials))}}}),
            "contentType": "application/merge-patch+json",
        }

    async def _get(self, target: load.Answer, path: str, connections: int) -> common.Row:
        found = await self._servers.generator(
            "rate",
            target=target,
            path=f"{path}/{self._servers.names[0]}",
            accept=JSON_FORM,
            connections=connections,
            seconds=common.size(SECONDS, smoke=0.1),
        )
        return {
            "requests/s": found["requests"] / found["seconds"],
            "p50 ms": found["p50"] * 1000,
            "p99 ms": found["p99"] * 1000,
        }

    async def _measure_once(self, row: str, target: load.Answer, path: str) -> common.Row:
        if row in LISTS:
            return await self._list(target, path, LISTS[row])
        if row in WATCHES:
            return await self._watch(target, path, WATCHES[row])
        return await self._get(target, path, GETS[row])

    async def measure(self, row: str) -> Sequence[common.Row]:
        sides = {OURS: (self._servers.ours, PATH), THEIRS: (self._servers.theirs, CUSTOM_PATH)}
        if row not in WATCHES:
            sides[AGGREGATED] = (self._servers.theirs, PATH)
        runs: dict[str, list[common.Row]] = {name: [] for name in sides}
        for name in common.by_turns(sides, self._repeat):
            runs[name].append(await self._measure_once(row, *sides[name]))
        return [{"server": name, **common.medians(found)} for name, found in runs.items()]


async def run(arguments: Namespace) -> tuple[str, list[common.Row]]:
    progress = Progress()
    rows = common.chosen(ROWS, arguments.only)
    groups = max(int(GROUPS * arguments.scale), 10)
    measured: list[common.Row] = []
    with tempfile.TemporaryDirectory(prefix="bench-apiserver-") as directory:
        async with running(groups, Path(directory), progress) as servers:
            bench = Bench(servers, arguments.repeat)
            for row in rows:
                progress(row)
                measured += [{"row": row, **found} for found in await bench.measure(row)]
    title = f"{groups:,} address groups of {served.MEMBERS} pods; {common.conditions()}"
    return title, measured


def main() -> None:
    parser = common.parser("Our API server beside kube-apiserver.", ROWS)
    parser.add_argument("--scale", type=float, default=1.0, help="of the 10,000 groups (default 1)")
    parser.add_argument("--repeat", type=common.count, default=5, help="rounds per row (default 5)")
    arguments = parser.parse_args()
    title, rows = asyncio.run(run(arguments))
    common.finish(title, COLUMNS, rows, arguments)


if __name__ == "__main__":
    main()
