"""Send traffic with iperf3, and with ApacheBench to nginx. The servers confirm the addresses."""

from __future__ import annotations

import json
import re
import shutil
import statistics
import subprocess
import tempfile
from collections.abc import Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import NamedTuple

from benchmarks import common
from benchmarks.datapath.network import (
    ENDPOINT_PORTS,
    HTTP_PORT,
    IPERF_PORT,
    WITHIN,
    Host,
    Network,
    TrafficPath,
)
from tests.support.waiting import wait_until

_NGINX = f"""
daemon off;
master_process off;
pid nginx.pid;
events {{}}
http {{
    access_log off;
    keepalive_requests 1000000;
    server {{
        {" ".join(f"listen {port};" for port in ENDPOINT_PORTS)}
        if ($uri != /$remote_addr/$server_addr) {{ return 403; }}
        return 200 ok;
    }}
}}
"""


def why_not() -> str | None:
    missing = [program for program in ("iperf3", "ab", "nginx") if not shutil.which(program)]
    return f"cannot find {', '.join(missing)}: run `tools/setup --benchmarks`" if missing else None


@contextmanager
def serving(network: Network) -> Iterator[None]:
    """Run the servers, and check that each path takes the intended route."""
    # Two paths end at this Pod, and the TIME_WAIT sockets of one would delay the connections of the other.
    network.remote.run("sh", "-c", "echo 0 >/proc/sys/net/ipv4/tcp_max_tw_buckets")
    with servers((network.local, network.remote, network.outside)):
        for name in network.paths:
            _check_route(network, name)
        yield


@contextmanager
def servers(hosts: Iterable[Host]) -> Iterator[None]:
    with ExitStack() as stack:
        for host in hosts:
            directory = stack.enter_context(tempfile.TemporaryDirectory())
            Path(directory, "nginx.conf").write_text(_NGINX)
            for argv in (
                ["nginx", "-p", directory, "-c", "nginx.conf", "-e", "stderr"],
                ["iperf3", "--server", "--json", f"--bind={host.ip}", f"--port={IPERF_PORT}"],
            ):
                process = stack.enter_context(
                    subprocess.Popen(host.command(*argv), stdout=subprocess.DEVNULL)
                )
                stack.callback(process.kill)
        yield


def _check_route(network: Network, name: str) -> None:
    path, second_node, count = network.paths[name], network.nodes[1], 200
    wait_until(lambda: is_open(path), f"the path {name!r} works", timeout=120)
    before = second_node.packets()
    request_rate(path, count, keep_alive=True)
    packets = second_node.packets() - before
    if (packets >= 2 * count) == (name == WITHIN):
        raise RuntimeError(f"the second node saw {packets} packets of {count} requests on the path {name!r}")


def _url(path: TrafficPath) -> str:
    return f"http://{path.target}:{HTTP_PORT}/{path.source}/{path.server.ip}"


def is_open(path: TrafficPath) -> bool:
    try:
        request_rate(path, 1, timeout=1)
    except RuntimeError:
        return False
    return True


def request_rate(path: TrafficPath, count: int, *, keep_alive: bool = False, timeout: int = 60) -> float:
    """Send requests one after the other, and return how many complete per second. Raises RuntimeError."""
    output = path.client.run("ab", "-qk" if keep_alive else "-q", f"-s{timeout}", f"-n{count}", _url(path))
    report = {name: float(value) for name, value in re.findall(r"^(.+): +(\d+\.?\d*)", output, re.MULTILINE)}
    completed = report["Keep-Alive requests" if keep_alive else "Complete requests"]
    if completed != count or report["Failed requests"] or "Non-2xx responses" in report:
        raise RuntimeError(f"requests failed or had unexpected addresses on {path}:\n{output}")
    return report["Requests per second"]


def _wait_for_iperf(server: Host) -> None:
    """Wait for the listening socket, which iperf3 reopens after each test."""
    wait_until(lambda: server.run("ss", "-Hltn", f"sport = {IPERF_PORT}"), "iperf3 listens", timeout=120)


class Stream(NamedTuple):
    megabits: float  # that the server has received
    rate: float  # in Mbit/s
    processor_seconds: float  # of both ends


def throughput(path: TrafficPath) -> float:
    """Return the Mbit/s that the server receives on one TCP connection. Raises RuntimeError."""
    return stream(path).rate


def stream(path: TrafficPath) -> Stream:
    """Send as much as possible on one TCP connection. Raises RuntimeError."""
    _wait_for_iperf(path.server)
    options = ("--json", "--get-server-output", common.size("--time=1", smoke="--bytes=10M"))
    report = json.loads(
        path.client.run("iperf3", f"--client={path.target}", f"--port={IPERF_PORT}", *options)
    )
    if "error" in report:
        raise RuntimeError(f"iperf3 failed on {path}: {report['error']}")
    (seen,) = report["server_output_json"]["start"]["connected"]
    if (seen["remote_host"], seen["local_host"]) != (path.source, path.server.ip):
        raise RuntimeError(f"iperf3 saw unexpected addresses on {path}: {seen}")
    received, usage = report["end"]["sum_received"], report["end"]["cpu_utilization_percent"]
    seconds = (usage["host_total"] + usage["remote_total"]) / 100 * received["seconds"]
    return Stream(received["bytes"] * 8 / 1e6, received["bits_per_second"] / 1e6, seconds)


def summary(unit: str, ours: Sequence[float], baseline: Sequence[float]) -> common.Row:
    """Return the median rates, and the median and range of the ratios within each turn."""
    ratios = [own / other for own, other in zip(ours, baseline, strict=True)]
    return {
        unit: statistics.median(ours),
        f"baseline {unit}": statistics.median(baseline),
        f"{unit} ratio": statistics.median(ratios),
        f"{unit} ratio range": f"{min(ratios):.2f}–{max(ratios):.2f}",
    }
