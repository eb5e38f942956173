"""Measure the modes of ovsAcceleration by turns with the default mode of the userspace datapath.

Each mode has a lab in the hybrid traffic mode, in which node-1 reaches node-2 through the tunnel and node-3
without one.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from agent.host.vswitchd import RECEIVE_BUFFER
from benchmarks import common
from benchmarks.datapath import traffic
from benchmarks.datapath.network import WITHIN, Host, TrafficPath
from lab import apply, pods
from lab.handle import Lab
from tests.support.lab import running_lab
from tests.support.waiting import wait_until

PREFIX = "accelerated"
MODES = ("segmentationOffload", "afxdp")
SERVERS = {WITHIN: "node-1", "routed": "node-3", "tunnel": "node-2"}
ROWS = [f"{PREFIX}, {mode}, {path}" for mode in MODES for path in SERVERS]
UNITS = ("Mbit/s", "Mbit/CPU s", "round trips/s")
LEGEND = """\
Rates are medians of the turns. The baseline is the userspace datapath with ovsAcceleration: none.
Mbit/CPU s: per second of processor time of both ends and all ovs-vswitchd; other load changes it less.
"""


class Cluster:
    def __init__(self, lab: Lab) -> None:
        self._switches = [lab.process(f"{node}/ovs-vswitchd")["pid"] for node in lab.directory.nodes()]
        hosts = asyncio.run(_start_pods(lab, ["node-1", *SERVERS.values()]))
        client = hosts.pop(0)
        self.paths = {
            name: TrafficPath(client, server.ip, server, client.ip)
            for name, server in zip(SERVERS, hosts, strict=True)
        }

    def turn(self, name: str) -> dict[str, float]:
        path, before = self.paths[name], self._switch_seconds()
        stream = traffic.stream(path)
        seconds = stream.processor_seconds + self._switch_seconds() - before
        round_trips = traffic.request_rate(path, common.size(500, smoke=5), keep_alive=True)
        return dict(zip(UNITS, (stream.rate, stream.megabits / seconds, round_trips), strict=True))

    def _switch_seconds(self) -> float:
        threads = (path for pid in self._switches for path in Path(f"/proc/{pid}/task").glob("*/schedstat"))
        return sum(int(path.read_text().split()[0]) for path in threads) / 1e9


async def _start_pods(lab: Lab, nodes: Sequence[str]) -> list[Host]:
    manifests = [pods.pod(f"pod-{number}", node=node) for number, node in enumerate(nodes)]
    for manifest in manifests:
        manifest["metadata"]["annotations"] = {"pod.antrea.io/afxdp": "true"}  # only that mode reads it
    async with lab.client() as client:
        await apply.apply_all(client, manifests)
        ready = await lab.wait_pods_ready(client, None, common.TIMEOUT)
    return [Host(str(pod.netns), str(pod.ip(4))) for pod in sorted(ready, key=lambda pod: pod.name)]


@contextmanager
def _cluster(mode: str) -> Iterator[Cluster]:
    with running_lab("datapath", 3, traffic_mode="hybrid", acceleration=mode) as lab:
        cluster = Cluster(lab)
        paths = cluster.paths.values()
        if mode == "afxdp":
            _prepare_afxdp(lab)
        features = next(iter(paths)).client.run("ethtool", "-k", "eth0")
        if ("tx-tcp-segmentation: on" in features) != (mode == "segmentationOffload"):
            raise RuntimeError(f"the Pods are not in the mode {mode}: it needs Open vSwitch 3.5 or newer")
        with traffic.servers([path.server for path in paths]):
            for path in paths:
                wait_until(lambda path=path: traffic.is_open(path), f"{path} works", timeout=120)
            yield cluster


def _prepare_afxdp(lab: Lab) -> None:
    """Wait for the Pods' ports, and keep the polling threads of a path's two nodes on different cores."""
    cores = sorted(os.sched_getaffinity(0))

    def vsctl(node: str, words: str) -> str:
        return lab.run_on_node(node, ["ovs-vsctl", *words.split()], common.TIMEOUT).stdout

    def has_ports(node: str) -> bool:
        names = vsctl(node, "--bare --columns=name find Port external_ids:antrea-type=container").split()
        return all("afxdp" in vsctl(node, f"get Interface {name} type") for name in names)

    for node in lab.directory.nodes():
        core = cores[0] if node == "node-1" else cores[-1]
        vsctl(node, f"set Open_vSwitch . other_config:pmd-cpu-mask={1 << core:x}")
        wait_until(lambda node=node: has_ports(node), f"the Pods of {node} have AF_XDP ports", timeout=120)


def conditions() -> str:
    size = RECEIVE_BUFFER.read_text().strip() if RECEIVE_BUFFER.exists() else "unknown"
    return f"net.core.rmem_default {size}"


def measure(rows: Sequence[str], repeat: int) -> list[common.Row]:
    """Measure some of ``ROWS``."""
    progress, measured = common.Progress(), []
    with _cluster("none") as baseline:
        for mode in MODES:
            if not (own := [row for row in rows if row.split(", ")[1] == mode]):
                continue
            with _cluster(mode) as ours:
                for row in own:
                    progress(row)
                    measured.append({"row": row, **_compare(ours, baseline, row.split(", ")[2], repeat)})
    return measured


def _compare(ours: Cluster, baseline: Cluster, path: str, repeat: int) -> common.Row:
    turns: dict[Cluster, list[dict[str, float]]] = {ours: [], baseline: []}
    for turn in range(repeat):
        for cluster in (ours, baseline) if turn % 2 else (baseline, ours):
            turns[cluster].append(cluster.turn(path))
    row: common.Row = {}
    for unit in UNITS:
        row |= traffic.summary(unit, *([turn[unit] for turn in turns[each]] for each in (ours, baseline)))
    return row
