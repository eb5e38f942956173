"""Measure the rows of ``benchmarks.flows`` that need a full agent, in a one-node lab.

- agent restart: after SIGKILL, from exec to "synchronized" in the log, with 3,000 policies in 15,000 flows.
  Mods are counted in vswitchd's log of received messages.
- vswitchd killed: the longest reply gap between two Pods, probed every 10 ms, with about 1,000 flows.
- CNI ADD, DEL: the installed plugin's total run time, as a container runtime sees it. For Pods that start at
  once, on the node with 3,000 policies, "s" is the time until the last one has its network.
- memory: the named process's RSS in MB.
"""

from __future__ import annotations

import asyncio
import json
import os
import re
import statistics
import subprocess
import tempfile
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine
from concurrent.futures import ThreadPoolExecutor
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import replace
from functools import cache, partial
from itertools import pairwise
from pathlib import Path
from typing import Any

from agent.container.install_cni import install_plugin
from benchmarks import common
from benchmarks.realization import SPACE, TARGETS, one_of_many
from client.resources import NETWORK_POLICIES, PODS
from client.rest import RestClient
from lab import apply, pods
from lab.handle import Lab
from lab.inventory import probe_between
from lab.nodes import netns
from lab.nodes.kubelet import config as kubelet_config
from lab.probing import Prober, Stream
from tests.support.lab import lab_of_checkout
from tests.support.patience import stretched
from tests.support.waiting import eventually

NODE = "node-1"
MANY = 3000
FEW = 180  # policies; about 1,000 flows including the Pod and pipeline flows
CNI_RUNS = 40
BURST_PODS = 100
PARALLEL = 16
MODS = re.compile(r"received: OFPT_(?:FLOW_MOD|GROUP_MOD|METER_MOD|BUNDLE_ADD_MESSAGE)")

Rows = dict[str, dict[str, Any]]

IDLE = "agent memory, idle"
LOADED = "agent memory, 3,000 policies"
CONTROLLER = "controller memory, 3,000 policies"
RESTART = "agent restart, 15,000 flows, from exec"
ADD = "CNI ADD, whole exec"
DEL = "CNI DEL, whole exec"
BURST = f"CNI ADD, {BURST_PODS} Pods at once"
SILENCE = "vswitchd killed, 1,000 flows: silence"
NAMES = (IDLE, LOADED, CONTROLLER, RESTART, ADD, DEL, BURST, SILENCE)


def percentiles(milliseconds: list[float]) -> dict[str, Any]:
    ordered = sorted(milliseconds)
    return {
        "p50 ms": statistics.median(ordered),
        "p99 ms": ordered[min(len(ordered) - 1, round(0.99 * len(ordered)))],
        "samples": len(ordered),
    }


class NodeBench:
    def __init__(self, lab: Lab, client: RestClient) -> None:
        self.lab = lab
        self.client = client
        self.node = lab.directory.node(NODE)
        self.policies = NETWORK_POLICIES.path(namespace=SPACE)
        self.rows: Rows = {}

    def memory(self, process: str) -> dict[str, Any]:
        return {"MB": float(self.lab.process(process)["memory"])}

    async def create_pods(self) -> None:
        # Upstream's scenario has only the target Pods; the extra pair is for probing.
        wanted = [
            pods.pod(f"{SPACE}/client", {"app": "client"}, node=NODE),
            pods.pod(f"{SPACE}/server", {"app": "server"}, [("UDP", 80)], node=NODE),
            *(
                pods.pod(f"{SPACE}/target-{i}", {"app": f"target-{i}"}, node=NODE)
                for i in range(common.size(TARGETS, smoke=1))
            ),
        ]
        await apply.apply_all(self.client, [pods.namespace(SPACE), *wanted])
        await self.lab.wait_pods_ready(self.client, timeout=stretched(60))

    async def run(self) -> Rows:
        await common.pause(2)
        self.rows[IDLE] = self.memory(f"{NODE}/antrea-agent")
        await self.create_pods()
        await self.cni()
        few, many = common.size((FEW, MANY), smoke=(2, 4))
        await self.create(range(few))
        await self.silence()
        await self.create(range(few, many))
        await self.until_quiet()
        self.rows[LOADED] = self.memory(f"{NODE}/antrea-agent")
        self.rows[CONTROLLER] = self.memory("antrea-controller")
        await self.restart()
        await asyncio.to_thread(self.lab.run_on_node, NODE, ["ovs-appctl", "vlog/set", "vconn:console:info"])
        await self.cni_burst()
        return self.rows

    async def run_burst(self) -> Rows:
        """Measure only the row BURST, on the same node as ``run``."""
        await self.create_pods()
        await self.create(range(common.size(MANY, smoke=4)))
        await self.until_quiet()
        await self.cni_burst()
        return self.rows

    async def create(self, numbers: range) -> None:
        limit = asyncio.Semaphore(PARALLEL)

        async def one(number: int) -> None:
            async with limit:
                await self.client.create(self.policies, one_of_many(number))

        await asyncio.gather(*(one(number) for number in numbers))

    async def flows(self) -> int:
        """Return the number of flows in br-int."""
        text = await asyncio.to_thread(
            self.lab.run_on_node, NODE, ["ovs-ofctl", "dump-aggregate", f"unix:{self.node.ovs}/br-int.mgmt"]
        )
        return int(text.stdout.rpartition("flow_count=")[2].split()[0])

    async def until_quiet(self) -> int:
        """Wait until the flow count is stable for a second, and return it."""
        last, since = await self.flows(), time.monotonic()
        async with common.waiting_for("a stable number of flows"):
            while time.monotonic() - since < 1.0:
                await asyncio.sleep(0.1)
                if (now := await self.flows()) != last:
                    last, since = now, time.monotonic()
        return last

    async def log_mods(self) -> None:
        """Make vswitchd log the messages that ``MODS`` matches."""
        for command in (["vlog/disable-rate-limit", "vconn"], ["vlog/set", "vconn:console:dbg"]):
            await asyncio.to_thread(self.lab.run_on_node, NODE, ["ovs-appctl", *command])

    async def restart(self) -> None:
        await self.log_mods()
        switch_log, agent_log = self.node.log / "ovs-vswitchd.log", self.node.log / "antrea-agent.log"
        flows = await self.until_quiet()
        seconds, mods = [], 0
        for _ in range(common.size(5, smoke=1)):
            await asyncio.to_thread(
                self.lab.kill, f"{NODE}/antrea-agent", "SIGSTOP"
            )  # prevent a graceful shutdown
            await asyncio.to_thread(self.lab.stop_process, f"{NODE}/antrea-agent", 0.0)
            before, offset = switch_log.stat().st_size, agent_log.stat().st_size
            started = time.monotonic()
            await asyncio.to_thread(self.lab.start_process, f"{NODE}/antrea-agent")
            await eventually(
                partial(_has_synchronized, agent_log, offset), "the agent synchronizes", interval=0.005
            )
            seconds.append(time.monotonic() - started)
            await common.pause(2.0)  # also count late modifications
            mods += len(MODS.findall(tail(switch_log, before).decode(errors="replace")))
        self.rows[RESTART] = {
            "flows": flows,
            "s": statistics.median(seconds),
            "mods": mods,
            "samples": len(seconds),
        }

    async def silence(self) -> None:
        found = {pod.key: pod for pod in await self.lab.pods(self.client)}
        flows = await self.until_quiet()
        probe = probe_between(found[f"{SPACE}/client"], found[f"{SPACE}/server"], 80, "UDP", 4)
        assert probe is not None
        gaps = []
        with Prober(self.lab.directory.probe_ports) as prober:
            stream = prober.stream(probe, 100.0, 0.3, repeat=False)
            for _ in range(common.size(5, smoke=1)):
                await common.pause(2.0)
                since = time.monotonic()
                await _wait_for_reply(stream)
                await asyncio.to_thread(self.lab.kill, f"{NODE}/ovs-vswitchd")
                await common.pause(3.0)
                await _wait_for_reply(stream)
                answered = sorted(r.ended_at for r in stream.results(since - 1.0) if r.allowed)
                gaps.append(1000 * max(b - a for a, b in pairwise(answered)))
            stream.stop()
        self.rows[SILENCE] = {"flows": flows, **percentiles(gaps)}

    async def cni(self, runs: int = CNI_RUNS) -> None:
        """Time CNI ADD and DEL, one Pod at a time."""
        spent: dict[str, list[float]] = {"ADD": [], "DEL": []}
        async with self._without_kubelet() as config:
            for number in range(common.size(runs, smoke=3)):
                async with self._sandbox(config, number) as environment:
                    for command, times in spent.items():
                        times.append(await asyncio.to_thread(run_plugin, config, command, environment))
        self.rows[ADD], self.rows[DEL] = percentiles(spent["ADD"][2:]), percentiles(spent["DEL"][2:])

    async def cni_burst(self) -> None:
        """Time concurrent CNI ADDs."""
        async with self._without_kubelet() as config, AsyncExitStack() as stack:
            numbers = range(common.size(BURST_PODS, smoke=2))
            sandboxes = [await stack.enter_async_context(self._sandbox(config, i)) for i in numbers]

            def run_all(command: str) -> list[float]:
                with ThreadPoolExecutor(BURST_PODS) as threads:
                    return list(threads.map(partial(run_plugin, config, command), sandboxes))

            started = time.monotonic()
            spent = await asyncio.to_thread(run_all, "ADD")
            self.rows[BURST] = {"s": time.monotonic() - started, **percentiles(spent)}
            await asyncio.to_thread(run_all, "DEL")

    @asynccontextmanager
    async def _without_kubelet(self) -> AsyncIterator[kubelet_config.KubeletConfig]:
        """Stop the lab's kubelet, so that it does not call the plugin too, and install the plugin.

        The lab of an older revision compiles the plugin on each call, which would count against it.
        """
        await asyncio.to_thread(self.lab.stop_process, f"{NODE}/kubelet")
        try:
            with tempfile.TemporaryDirectory(prefix="antrea-cni-") as directory:
                await asyncio.to_thread(install_plugin, Path(directory))
                config = kubelet_config.read(self.node.kubelet / "config.json")
                yield replace(config, cni_command=[f"{directory}/antrea"])
        finally:
            await asyncio.to_thread(self.lab.start_process, f"{NODE}/kubelet")

    @asynccontextmanager
    async def _sandbox(
        self, config: kubelet_config.KubeletConfig, number: int, labels: dict[str, str] | None = None
    ) -> AsyncIterator[dict[str, str]]:
        """Create a Pod and its network namespace, and yield the plugin's environment."""
        name, namespace = f"cni-{number}", f"{config.lab}-bench-{number}"
        await apply.apply_all(self.client, [pods.pod(f"{SPACE}/{name}", labels or {}, node=NODE)])
        uid = (await self.client.request("GET", PODS.path(name, SPACE))).json()["metadata"]["uid"]
        await asyncio.to_thread(subprocess.run, ["ip", "netns", "add", namespace], check=True)
        try:
            yield {
                **os.environ,
                **config.cni_environment,
                "CNI_CONTAINERID": f"{number:064x}",
                "CNI_NETNS": str(netns.path_of(namespace)),
                "CNI_IFNAME": "eth0",
                "CNI_PATH": "/opt/cni/bin",
                "CNI_ARGS": f"K8S_POD_NAMESPACE={SPACE};K8S_POD_NAME={name};K8S_POD_UID={uid}",
            }
        finally:
            await asyncio.to_thread(subprocess.run, ["ip", "netns", "del", namespace], check=True)
            await self.client.request("DELETE", PODS.path(name, SPACE), query={"gracePeriodSeconds": 0})


def _has_synchronized(log: Path, offset: int) -> bool:
    return b"has been synchronized" in tail(log, offset)


async def _wait_for_reply(stream: Stream) -> None:
    now = time.monotonic()
    await eventually(lambda: any(result.allowed for result in stream.results(now)), "the server replies")


def run_plugin(config: kubelet_config.KubeletConfig, command: str, environment: dict[str, str]) -> float:
    """Run the CNI plugin and return the elapsed ms. Raises RuntimeError with its output on failure."""
    started = time.perf_counter()
    done = subprocess.run(
        config.cni_command,
        input=json.dumps(config.cni_plugins[0]).encode(),
        env={**environment, "CNI_COMMAND": command},
        capture_output=True,
        timeout=60,
        check=False,
    )
    spent = time.perf_counter() - started
    if done.returncode:
        raise RuntimeError(f"CNI {command} failed: {done.stdout.decode()} {done.stderr.decode()}")
    return 1000 * spent


def tail(path: Path, offset: int) -> bytes:
    with path.open("rb") as file:
        file.seek(offset)
        return file.read()


@cache
def measured(scenario: Callable[[NodeBench], Awaitable[Rows]] = NodeBench.run) -> Rows:
    """Measure the rows of a scenario in one lab."""

    async def bench() -> Rows:
        async with lab.client() as client:
            return await scenario(NodeBench(lab, client))

    lab = lab_of_checkout("bench-node")
    try:
        lab.up(1, "ipv4")
        runner: Callable[[Coroutine[Any, Any, Rows]], Rows] = asyncio.run
        return runner(bench())
    finally:
        if lab.directory.exists:
            lab.down()


if __name__ == "__main__":
    print(json.dumps(measured(), indent=2))
