"""flow-aggregator as a process: records a second from two nodes' sockets into each destination.

With --upstream, that program takes turns with ours. It listens on all addresses and reads its account from a
fixed path, so everything runs in namespaces of its own; that needs root.
"""

from __future__ import annotations

import argparse
import asyncio
import json
import os
import sys
import tempfile
import time
from base64 import b64decode
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
from urllib.parse import urlsplit

import uvloop
import yaml

from aggregator.certificates import CA_CONFIG_MAP, CLIENT_SECRET, NAME
from benchmarks import common, upstream
from benchmarks.aggregation.destinations import OUTPUTS, Destination
from benchmarks.aggregation.exporters import GRPC_PORT, HOST, INPUTS, IPFIX_PORT, Load
from client.errors import ApiError
from client.flowsenders import ClientTLS
from client.resources import CONFIG_MAPS, NAMESPACES, SECRETS
from lab.handle import Lab
from tests.support.lab import command, running_lab
from tests.support.patience import stretched
from tests.support.waiting import eventually

ACCOUNT = Path("/var/run/secrets/kubernetes.io/serviceaccount")
ROWS = [f"{wire} to IPFIX" for wire in INPUTS]
ROWS += [f"gRPC to {output}" for output in OUTPUTS if output != "IPFIX"]
COLUMNS = ["way", "records/s", "least", "most", "10 % to 90 %", "processor µs a record", "peak MB", "lost"]
PATIENCE = 12.0  # seconds without a record, after which the rest counts as lost


def _is_ours(program: str) -> bool:
    """Return whether the program is a script, as antrea-py's is in any checkout."""
    with open(program, "rb") as file:
        return file.read(2) == b"#!"


def _family(pid: int) -> list[int]:
    children = (path.read_text().split() for path in Path(f"/proc/{pid}/task").glob("*/children"))
    return [pid, *(each for some in children for child in some for each in _family(int(child)))]


def _processor_seconds(pid: int) -> float:
    stats = (Path(f"/proc/{each}/stat").read_text().rpartition(")")[2].split() for each in _family(pid))
    return sum(int(ticks) for fields in stats for ticks in fields[11:15]) / os.sysconf("SC_CLK_TCK")


def _peak_megabytes(pid: int) -> float:
    texts = (Path(f"/proc/{each}/status").read_text() for each in _family(pid))
    return sum(int(text.partition("VmHWM:")[2].split()[0]) for text in texts) / 1024


class Bench:
    def __init__(self, lab: Lab) -> None:
        self._lab = lab
        written = yaml.safe_load(Path(lab.kubeconfig).read_text())
        cluster = written["clusters"][0]["cluster"]
        ACCOUNT.mkdir(parents=True)
        (ACCOUNT / "ca.crt").write_bytes(b64decode(cluster["certificate-authority-data"]))
        (ACCOUNT / "token").write_text(written["users"][0]["user"]["token"])
        (ACCOUNT / "namespace").write_text(NAME)
        self._environment = {
            **os.environ,
            "KUBERNETES_SERVICE_HOST": HOST,
            "KUBERNETES_SERVICE_PORT": str(urlsplit(cluster["server"]).port),
            "POD_NAME": NAME,
            "POD_NAMESPACE": NAME,
        }

    async def prepare(self) -> None:
        identity = CONFIG_MAPS.path("antrea-cluster-identity", "kube-system")
        async with self._lab.client() as kube:
            await kube.create(NAMESPACES.path(), {"metadata": {"name": NAME}})
            await eventually(lambda: kube.get(identity), "the cluster has its identity", ignoring=ApiError)

    async def measure(self, program: str, row: str, load: Load) -> dict[str, float]:
        wire, _, output = row.partition(" to ")
        with tempfile.TemporaryDirectory() as folder:
            async with (
                common.waiting_for(f"the row {row!r}"),
                OUTPUTS[output](Path(folder)) as destination,
                self._running(program, destination, Path(folder)) as pid,
                INPUTS[wire](load, await self._ready()) as send,
                asyncio.TaskGroup() as tasks,
            ):
                before = _processor_seconds(pid)
                tasks.create_task(send())
                counts = await _arrivals(destination, load.flows)
                used, peak = _processor_seconds(pid) - before, _peak_megabytes(pid)
        ended, total = counts[-1]
        (early, few), (late, many) = (
            next(c for c in counts if c[1] >= share * total) for share in (0.1, 0.9)
        )
        return {
            "records/s": 2 * total / ended,
            "10 % to 90 %": 2 * (many - few) / (late - early) if many > few else 0.0,
            "processor µs a record": 1e6 * used / (2 * load.flows),
            "peak MB": peak,
            "lost": load.flows - total,
        }

    @asynccontextmanager
    async def _running(self, program: str, destination: Destination, folder: Path) -> AsyncIterator[int]:
        settings = {"recordBufferSize": 65536, **destination.settings}  # upstream exports in bursts
        if _is_ours(program):
            settings |= {"flowStore": {"enable": False}, "runDir": str(folder)}  # upstream has no store
        path, output = folder / "etc" / f"{NAME}.conf", folder / f"{NAME}.log"
        path.parent.mkdir()  # upstream reloads on any write in this directory
        path.write_text(yaml.safe_dump(settings))
        with output.open("w") as log:
            process = await asyncio.create_subprocess_exec(
                program,
                "--config",
                path,
                env=self._environment | destination.environment,
                stdout=log,
                stderr=log,
            )
        try:
            yield process.pid
        except BaseException:
            print(output.read_text()[-3000:], file=sys.stderr)
            raise
        finally:
            if process.returncode is None:
                process.kill()
            await process.wait()

    async def _ready(self) -> ClientTLS:
        async with self._lab.client() as kube, common.waiting_for("the aggregator to listen", stretched(30)):
            while True:
                await asyncio.sleep(0.5)
                try:
                    ca = json.loads(await kube.get(CONFIG_MAPS.path(CA_CONFIG_MAP, NAME)))["data"]["ca.crt"]
                    pair = json.loads(await kube.get(SECRETS.path(CLIENT_SECRET, NAME)))["data"]
                    certificate, key = b64decode(pair["tls.crt"]), b64decode(pair["tls.key"])
                    tls = ClientTLS(ca.encode(), f"{NAME}.{NAME}.svc", certificate, key)
                    for port in (IPFIX_PORT, GRPC_PORT):
                        _, writer = await asyncio.open_connection(
                            HOST, port, ssl=tls.context(), server_hostname=tls.server_name
                        )
                        writer.close()
                except (ApiError, OSError):
                    continue
                await common.pause(1)
                return tls


async def _arrivals(destination: Destination, expected: int) -> list[tuple[float, int]]:
    """Poll the destination and return (elapsed seconds, records received) samples."""
    began, counts = time.monotonic(), [(0.0, 0)]
    while counts[-1][1] < expected and time.monotonic() - began < counts[-1][0] + stretched(PATIENCE):
        await asyncio.sleep(0.05)
        if (count := await destination.count()) > counts[-1][1]:
            counts.append((time.monotonic() - began, count))
    if len(counts) == 1:
        raise RuntimeError(f"no record has arrived within {PATIENCE:g} s")
    return counts


async def _compare(lab: Lab, chosen: Sequence[str], arguments: argparse.Namespace) -> list[common.Row]:
    bench, progress, rows = Bench(lab), common.Progress(), []
    await bench.prepare()
    programs = {"here": command(NAME), **{path: path for path in arguments.upstream}}
    for row in chosen:
        runs: dict[str, list[dict[str, float]]] = {name: [] for name in programs}
        for name in common.by_turns(programs, arguments.repeat):
            runs[name].append(
                await bench.measure(programs[name], row, Load(arguments.flows, arguments.pairs))
            )
            progress(f"{row}, {name}: {'; '.join(map(common.text, runs[name][-1].values()))}")
        rows += [{"way": f"{row}, {name}", **_summary(measured)} for name, measured in runs.items()]
    return rows


def _summary(runs: Sequence[dict[str, float]]) -> common.Row:
    rates = [run["records/s"] for run in runs]
    medians = common.medians(runs)
    return {**medians, "least": min(rates), "most": max(rates), "lost": sum(run["lost"] for run in runs)}


def main() -> None:
    parser = common.parser(__doc__, ROWS)
    parser.add_argument("--upstream", metavar="PROGRAM", action="append", default=[])
    parser.add_argument("--flows", type=int, default=200_000)
    parser.add_argument("--pairs", type=int, default=1000, help="of Pods, at most 65,536")
    parser.add_argument("--repeat", type=common.count, default=5, help="measurements per row (default 5)")
    arguments = parser.parse_args()
    chosen = common.chosen(ROWS, arguments.only)
    upstream.isolate()
    with running_lab("aggregation", nodes=0) as lab:
        rows = uvloop.run(_compare(lab, chosen, arguments))
    title = f"Both halves of {arguments.flows:,} connections, medians of {arguments.repeat}"
    common.finish(f"{title} ({common.conditions()})", COLUMNS, rows, arguments)


if __name__ == "__main__":
    main()
