"""Benchmark antrea-controller with a real kube-apiserver that holds a large cluster.

    python -m benchmarks.cluster [--only ROW] [--json FILE] [--scale F] [--nodes N] [--keep DIR] [--repeat N]
                                 [--upstream DIR]

The cluster has 25,000 Namespaces, 100,000 Pods on 1,000 nodes and 75,000 policies. Populating it takes four
to twelve minutes on two idle cores; ``--keep DIR`` saves etcd's data for reuse.

- **start**: median seconds from exec until the state is computed, peak RSS, and both processes' CPU time.
  *API alone* is the time kube-apiserver takes to send the same lists to a client that discards them; *API
  share* is its percentage of the total.
- **connect**: all nodes open three watches each at once (protobuf over TLS and HTTP/1.1, one ServiceAccount
  token per node). Reports seconds until all are synced, the controller's peak RSS growth, and the CPU time of
  the controller, kube-apiserver and clients, which share the cores.
- **policy**: policies are created sequentially while 40 nodes watch. Reports ms from the Kubernetes API's
  response to the event at a node with a selected Pod (negative if the event comes first). *API alone* is the
  median for a direct watch of kube-apiserver, the lower bound for any controller. Controller CPU time is per
  policy created and deleted.
- **kubectl**, **antctl**: the whole command through kube-apiserver, median of three runs.

With ``--upstream`` (needs root), that directory's antrea-controller and antctl alternate with ours.
Results are medians of ``--repeat`` rounds, each with a new controller, after one unmeasured start of each.
Upstream's *start* ends when its metrics, polled ten times a second, show that its work queues are empty.
"""

from __future__ import annotations

import asyncio
import json
import os
import resource
import statistics
import subprocess
import sys
import tempfile
import time
from argparse import Namespace
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial
from pathlib import Path
from typing import Any

import yaml

from benchmarks import common, filling, load, upstream
from benchmarks.common import Progress, medians
from client.resources import NAMESPACES as NAMESPACE_RESOURCE
from client.resources import NETWORK_POLICIES, NODES, PODS
from tests.controller.control_plane import ControlPlane
from tests.kubernetes import binaries
from tests.kubernetes.cluster import Cluster
from tests.support.waiting import API_ERRORS, eventually

START, CONNECT, POLICY = "start", "connect", "policy"
COMMANDS = (
    "kubectl get networkpolicies.controlplane.antrea.io",
    "kubectl get appliedtogroups",
    "antctl version",
    "antctl get addressgroup",
)
ROWS = [START, CONNECT, POLICY, *COMMANDS]
COLUMNS = [
    "row", "s", "range", "peak RSS MB", "RSS growth MB", "sent MB", "API alone s", "API share %",
    "controller CPU s", "API CPU s", "clients' CPU s", "command CPU s", "retries", "p50 ms", "p99 ms",
    "API alone ms",
]  # fmt: skip
WATCHED = ("networkpolicies", "appliedtogroups", "addressgroups")
WATCHERS = 40  # nodes that watch while policies are created
WARM_UP = 20
PROTOBUF = "application/vnd.kubernetes.protobuf"
AGGREGATED = "/apis/controlplane.antrea.io/v1beta2/egressgroups"
COMPUTED = "Computed the first state"
OURS_ONLY = "/apis/apiregistration.k8s.io/v1/apiservices/v1alpha1.reachability.antrea.io"
PATIENCE = 300.0
AT_ONCE = 16  # concurrent token requests


class Process:
    """Read a process's memory and CPU usage from /proc."""

    def __init__(self, number: int) -> None:
        self._directory = Path(f"/proc/{number}")

    def megabytes(self, name: str) -> float:
        for line in (self._directory / "status").read_text().splitlines():
            if line.startswith(name + ":"):
                return int(line.split()[1]) / 1024
        raise RuntimeError(f"{self._directory}/status has no {name}")

    def forget_peak(self) -> None:
        (self._directory / "clear_refs").write_text("5")

    def cpu(self) -> float:
        """Return the CPU seconds used so far."""
        numbers = (self._directory / "stat").read_text().rpartition(")")[2].split()
        return (int(numbers[11]) + int(numbers[12])) / os.sysconf("SC_CLK_TCK")

    def waited(self) -> float:
        """Return the seconds that the main thread has waited for a core, or 0 if that is unknown."""
        path = self._directory / "schedstat"
        return int(path.read_text().split()[1]) / 1e9 if path.exists() else 0.0

    async def idle(self, share: float) -> bool:
        """Return whether the process uses less than this share of a core in the next two seconds."""
        if common.is_smoke_run():
            return True
        before = self.cpu()
        await asyncio.sleep(2)
        return self.cpu() - before < 2 * share


class InstalledPlane(ControlPlane):
    """Start the installed antrea-controller command, as a Pod does, instead of its module."""

    def _spawn(self, name: str, *command: str, **environment: str) -> None:
        program = Path(sys.executable).with_name("antrea-controller")
        environment["PYTHONDONTWRITEBYTECODE"] = ""  # the image has bytecode too
        super()._spawn(name, str(program), *command[command.index("--config") :], **environment)

    def start_upstream(self, program: Path) -> None:
        """Start upstream's controller as administrator, because our role covers only our controller."""
        assert self.cluster is not None
        path = self.directory / "upstream.conf"
        connection = {"kubeconfig": str(self.cluster.kubeconfig)}
        path.write_text(yaml.safe_dump({"clientConnection": connection, "apiPort": self.controller_port}))
        pod = {"POD_NAME": "antrea-controller-0", "POD_NAMESPACE": "kube-system", "NODE_NAME": "n0"}
        with (self.directory / "controller.log").open("wb") as log:
            self.processes["controller"] = subprocess.Popen(
                [program, "--config", path], stdout=log, stderr=log, env={**os.environ, **pod}
            )


class Bench:
    def __init__(
        self,
        cluster: Cluster,
        plane: InstalledPlane,
        generator: load.Load,
        size: filling.Size,
        progress: Progress,
    ) -> None:
        self._cluster = cluster
        self.plane = plane
        self.generator = generator
        self._content = filling.content(size)
        self._progress = progress
        self._administrator = load.administrator(cluster)
        self._programs = Path(sys.executable).parent

    @property
    def controller(self) -> Process:
        return Process(self.plane.processes["controller"].pid)

    @property
    def api(self) -> Process:
        return Process(self._cluster.processes["apiserver"].pid)

    async def prepare(self) -> None:
        await self.plane.start_api()
        await self.plane.bootstrap()
        # kube-apiserver compiles the new CRDs and admission policies in the background.
        await self._until_api_is_idle()

    async def _until_api_is_idle(self) -> None:
        await eventually(
            partial(self.api.idle, 0.05),
            "kube-apiserver is idle",
            timeout=PATIENCE,
            interval=0.05,
            ignoring=API_ERRORS,
        )

    async def change_to(self, theirs: Path | None) -> common.Row:
        """Measure the start of a new controller from ``theirs`` (ours if None), and wait until it is idle."""
        if "controller" in self.plane.processes:
            await self.plane.kill("controller")
        await self._until_api_is_idle()
        self._programs = theirs or Path(sys.executable).parent
        start = await self._start(theirs)
        await self._running()
        await eventually(
            partial(self.controller.idle, 0.03),
            "the controller is idle",
            timeout=PATIENCE,
            interval=0.05,
            ignoring=API_ERRORS,
        )
        return start

    async def measure(self, row: str, arguments: Namespace) -> common.Row:
        match row:
            case "start":
                return await self.start(arguments.repeat)
            case "connect":
                return await self.connect()
            case "policy":
                return await self.policy(arguments.samples)
        return await self.command(row)

    # --- start ---

    async def _start(self, theirs: Path | None = None) -> common.Row:
        async def has_computed() -> bool:
            log = self.plane.log("controller")
            if self.plane.processes["controller"].poll() is not None:
                raise RuntimeError(f"antrea-controller has ended: {log[-2000:]}")
            if theirs:
                return await upstream.has_computed(log, self.plane.controller_port, self._content.policies)
            return COMPUTED in log

        (self.plane.directory / "controller.log").unlink(missing_ok=True)
        api_before = self.api.cpu()
        began = time.monotonic()
        if theirs:
            self.plane.start_upstream(theirs / "antrea-controller")
        else:
            await self.plane.start_controller(wait=False)
        await eventually(
            has_computed,
            "the state is computed",
            timeout=PATIENCE,
            interval=0.1 if theirs else 0.01,
            ignoring=API_ERRORS,
        )
        return {
            "s": time.monotonic() - began,
            "peak RSS MB": self.controller.megabytes("VmHWM"),
            "controller CPU s": self.controller.cpu(),
            "API CPU s": self.api.cpu() - api_before,
        }

    async def start(self, repeat: int) -> common.Row:
        # The requests of client.reflector.
        followed = (NAMESPACE_RESOURCE, NODES, PODS, NETWORK_POLICIES)
        paths = [f"{each.path()}?resourceVersion=0" for each in followed]
        alone, runs = [], []
        for number in range(repeat):
            self._progress(f"  {number + 1} of {repeat}")
            drained = await self.generator(
                "drain", target=self._administrator, paths=paths, accept=f"{PROTOBUF}, application/json"
            )
            alone.append(drained["seconds"])
            if "controller" in self.plane.processes:
                await self.plane.kill("controller")
            runs.append(await self._start())
        row = medians(runs)
        row["sent MB"] = drained["bytes"] / 1e6
        row["API alone s"] = statistics.median(alone)
        row["API share %"] = 100 * row["API alone s"] / row["s"]
        return row

    # --- connect ---

    async def _running(self) -> None:
        if "controller" not in self.plane.processes:
            self._progress("  starting the controller (not measured)")
            await self._start()
        await eventually(
            self._ready, "the controller is ready", timeout=PATIENCE, interval=0.05, ignoring=API_ERRORS
        )

    async def _ready(self) -> bool:
        if self.plane.processes["controller"].poll() is not None:
            raise RuntimeError(f"antrea-controller has ended: {self.plane.log('controller')[-2000:]}")
        return await self.plane.ready()

    async def _watches(self, nodes: int) -> list[dict[str, str]]:
        slots = asyncio.Semaphore(AT_ONCE)

        async def token() -> str:
            async with slots:
                return await self._cluster.token("kube-system", "antrea-agent")

        tokens = await asyncio.gather(*(token() for _ in range(nodes)))
        return [
            {
                "path": f"/apis/controlplane.antrea.io/v1beta2/{plural}"
                f"?watch=true&fieldSelector=nodeName%3D{filling.node_name(number)}",
                "token": tokens[number],
            }
            for number in range(nodes)
            for plural in WATCHED
        ]

    async def _connect(self, nodes: int) -> load.Answer:
        return await self.generator(
            "watch",
            target=load.bearer(self.plane.controller_port),
            watches=await self._watches(nodes),
            accept=PROTOBUF,
            until="bookmark",
        )

    async def connect(self) -> common.Row:
        await self._running()
        watches = await self._watches(self._content.nodes)
        await common.pause(2)
        controller = self.controller
        controller.forget_peak()
        before = controller.megabytes("VmRSS")
        busy = {
            "controller CPU s": controller,
            "API CPU s": self.api,
            "clients' CPU s": Process(self.generator.pid),
        }
        cpu = {column: process.cpu() for column, process in busy.items()}
        found = await self.generator(
            "watch",
            target=load.bearer(self.plane.controller_port),
            watches=watches,
            accept=PROTOBUF,
            until="bookmark",
        )
        row = {
            "s": found["seconds"],
            "peak RSS MB": controller.megabytes("VmHWM"),
            "RSS growth MB": controller.megabytes("VmHWM") - before,
            "sent MB": found["bytes"] / 1e6,
            **{column: process.cpu() - cpu[column] for column, process in busy.items()},
            "retries": found["retries"],
        }
        await self.generator("leave")
        await common.pause(2)
        return row

    # --- policy ---

    async def policy(self, samples: int) -> common.Row:
        await self._running()
        await self._connect(WATCHERS)
        await common.pause(1)
        cpu = self.controller.cpu()
        cuts = statistics.quantiles(await self._events(samples), n=100)
        cpu = (self.controller.cpu() - cpu) / (WARM_UP + samples)
        await self.generator("leave")
        row = {"p50 ms": cuts[49], "p99 ms": cuts[98], "controller CPU s": cpu}
        return {**row, "API alone ms": await self._api_alone(samples)}

    async def _api_alone(self, samples: int) -> float:
        path = NETWORK_POLICIES.path()
        version = (await self.plane.json(f"{path}?limit=1"))["metadata"]["resourceVersion"]
        watches = [{"path": f"{path}?watch=true&resourceVersion={version}"}]
        await self.generator("watch", target=self._administrator, watches=watches, accept=PROTOBUF)
        times = await self._events(samples)
        await self.generator("leave")
        return statistics.median(times)

    async def _events(self, samples: int) -> list[float]:
        """Create policies and return, for each, the ms from the response to the first watch event."""
        watching = {filling.node_name(number) for number in range(WATCHERS)}
        places = [
            (namespace, key)
            for namespace, pods in self._content.namespaces.items()
            for key in sorted({key for key, node in pods if node in watching})
        ]
        times = []
        for number in range(WARM_UP + samples):
            namespace, key = places[number % len(places)]
            name = f"measured-{number}"
            path = NETWORK_POLICIES.path(namespace=namespace)
            spec = {
                "podSelector": {"matchLabels": {key: f"scale-{key[4:]}"}},
                "policyTypes": ["Ingress"],
                "ingress": [{"from": [{"podSelector": {"matchLabels": {"peer": name}}}]}],
            }
            body = {
                "apiVersion": "networking.k8s.io/v1",
                "kind": "NetworkPolicy",
                "metadata": {"name": name},
                "spec": spec,
            }
            seen = await self._change("POST", path, 1, body, name)
            times.append((seen["first"] - seen["answer"]) * 1000)
            await self._change("DELETE", f"{path}/{name}", -1)
            await asyncio.sleep(0.02)
        return times[WARM_UP:]

    async def _change(
        self, method: str, path: str, expect: int, body: dict[str, Any] | None = None, needle: str = ""
    ) -> load.Answer:
        return await self.generator(
            "change",
            target=self._administrator,
            method=method,
            path=path,
            body=json.dumps(body) if body else "",
            needle=needle,
            expect=expect,
            seconds=60,
        )

    # --- commands ---

    async def command(self, line: str) -> common.Row:
        await self._running()
        for path in (AGGREGATED, "/apis/system.antrea.io/v1beta1/controllerinfos"):  # an APIService each
            await eventually(
                partial(self.plane.json, path),
                "kube-apiserver passes requests on",
                timeout=PATIENCE,
                interval=0.05,
                ignoring=API_ERRORS,
            )
        runs = [await asyncio.to_thread(self._command, *line.split()) for _ in range(common.size(3, smoke=1))]
        return medians(runs)

    def _command(self, name: str, *arguments: str) -> common.Row:
        program = binaries.require(name) if name == "kubectl" else self._programs / name
        environment = {"KUBECONFIG": str(self._cluster.kubeconfig), "HOME": str(self.plane.directory)}
        began, own, controller = time.perf_counter(), _children_cpu(), self.controller.cpu()
        subprocess.run(
            [program, *arguments], env=environment, stdout=subprocess.DEVNULL, check=True, timeout=PATIENCE
        )
        return {
            "s": time.perf_counter() - began,
            "command CPU s": _children_cpu() - own,
            "controller CPU s": self.controller.cpu() - controller,
        }


def _children_cpu() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


async def _by_turns(
    bench: Bench, rows: list[str], arguments: Namespace, progress: Progress
) -> list[common.Row]:
    await bench.plane.kube.delete(OURS_ONLY)  # kubectl would query it, and upstream does not serve it
    sides = {"here": None, "upstream": arguments.upstream.resolve()}
    runs: dict[str, list[common.Row]] = {f"{row}, {side}": [] for row in rows for side in sides}
    for side, programs in sides.items():
        progress(f"warm-up, {side}")
        await bench.change_to(programs)
    for side in common.by_turns(sides, arguments.repeat):
        start = await bench.change_to(sides[side])
        for row in rows:
            found = start if row == START else await bench.measure(row, arguments)
            progress(f"{row}, {side}: {'; '.join(map(common.text, found.values()))}")
            runs[f"{row}, {side}"].append(found)
    return [{"row": row, **medians(found), "range": _seconds_range(found)} for row, found in runs.items()]


def _seconds_range(runs: list[common.Row]) -> str | None:
    return common.value_range([run["s"] for run in runs]) if "s" in runs[0] else None


@asynccontextmanager
async def running(
    size: filling.Size, keep: Path | None, scratch: Path, progress: Progress
) -> AsyncIterator[Bench]:
    """Yield a Bench for the populated cluster, with no controller running yet."""
    async with AsyncExitStack() as stack:
        generator = await stack.enter_async_context(load.running())
        cluster = await stack.enter_async_context(filling.filled(size, keep, scratch, generator, progress))
        plane = InstalledPlane(scratch, cluster)
        stack.push_async_callback(plane.end)
        bench = Bench(cluster, plane, generator, size, progress)
        await bench.prepare()
        yield bench


async def run(arguments: Namespace) -> tuple[str, list[common.Row]]:
    progress = Progress()
    rows = common.chosen(ROWS, arguments.only)
    size = filling.Size(arguments.scale, arguments.nodes)
    measured: list[common.Row] = []
    with tempfile.TemporaryDirectory(prefix="bench-cluster-") as directory:
        async with running(size, arguments.keep, Path(directory), progress) as bench:
            if arguments.upstream:
                measured = await _by_turns(bench, rows, arguments, progress)
            else:
                for row in rows:
                    progress(row)
                    measured.append({"row": row, **await bench.measure(row, arguments)})
    title = f"{filling.content(size).summary}; {common.conditions()}"
    return title, measured


def main() -> None:
    parser = common.parser("antrea-controller behind a real kube-apiserver with a large cluster.", ROWS)
    parser.add_argument("--scale", type=float, default=1.0, help="of the cluster's size (default 1)")
    parser.add_argument(
        "--keep", metavar="DIR", type=common.directory, help="keep the filled etcd there, and use it again"
    )
    parser.add_argument("--repeat", type=common.count, default=3, help="starts of the controller (default 3)")
    parser.add_argument("--nodes", type=int, help="how many there are (default: 1,000 times the scale)")
    parser.add_argument("--samples", type=int, default=300, help="policies that are created (default 300)")
    parser.add_argument("--upstream", metavar="DIR", type=Path, help="with its antrea-controller and antctl")
    arguments = parser.parse_args()
    if arguments.upstream:
        for name in ("antrea-controller", "antctl"):
            if not os.access(arguments.upstream / name, os.X_OK):
                parser.error(f"--upstream: there is no program {name} in {arguments.upstream}")
        upstream.isolate()
    title, rows = asyncio.run(run(arguments))
    common.finish(title, COLUMNS, rows, arguments)


if __name__ == "__main__":
    main()
