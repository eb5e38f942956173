"""Measure controller replicas that serve simulated agents, behind a real kube-apiserver."""

from __future__ import annotations

import asyncio
import json
import time
from argparse import Namespace
from collections.abc import AsyncIterator, Awaitable
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory, mkdtemp
from typing import Any

from agent.config import AgentConfig
from agent.core.policies import heartbeat, report, watch
from agent.features.statistics.feature import PERIOD
from apis.controlplane import holds
from apis.controlplane.nodes import FORMAT, PARAMETER
from benchmarks import common, filling, load
from benchmarks.cluster import COMPUTED, PATIENCE, InstalledPlane, Process
from benchmarks.node import percentiles
from benchmarks.scale import starts
from benchmarks.scale.dataset import APPLICATIONS, DAEMON, NEW, Dataset, address_prefix, node_name
from benchmarks.scale.observers import Health, request_counts
from client.endpoint import Endpoint
from client.resources import CLUSTER_POLICIES, LEASES, POLICIES, SERVICE_ACCOUNTS, Resource
from client.rest import RestClient
from runtime.clustersize import period_factor
from tests.kubernetes.cluster import Cluster
from tests.support.waiting import API_ERRORS, eventually


class Replica(InstalledPlane):
    """One controller process, with its own Pod name."""

    def _spawn(self, name: str, *command: str, **environment: str) -> None:
        super()._spawn(name, *command, **environment | {"POD_NAME": self.directory.name})

    def has_computed(self) -> bool:
        return COMPUTED in self.log("controller")

    @property
    def process(self) -> Process:
        return Process(self.processes["controller"].pid)


class Bench:
    def __init__(
        self, cluster: Cluster, dataset: Dataset, generator: load.Load, progress: common.Progress
    ) -> None:
        self.dataset = dataset
        self._cluster = cluster
        self._generator = generator
        self._progress = progress
        self._replicas: list[Replica] = []  # the leader is the first
        self._idle_megabytes = 0.0  # of all replicas, before any agent connected
        self._tokens: dict[str, str] = {}
        self._agents = 0
        self._health = Health()

    async def start_replicas(self, count: int) -> None:
        """Replace the running replicas with new ones, whose caches are empty."""
        await self.stop_replicas()
        await self._cluster.kube.delete(LEASES.path(namespace="kube-system"))  # or it would have to expire
        for _ in range(count):
            replica = Replica(Path(mkdtemp(prefix="replica-", dir=self._cluster.directory)), self._cluster)
            self._replicas.append(replica)
            await replica.start_controller(wait=False, leaderElection={})  # the default Lease duration
            await eventually(
                replica.has_computed,
                "the state is computed",
                timeout=PATIENCE,
                interval=0.05,
                ignoring=API_ERRORS,
            )
            await self.dataset.publish_replica(replica.controller_port)
            await eventually(
                lambda: "is now the leader" in self._replicas[0].log("controller"), "one leads", interval=0.05
            )
            process = replica.process
            self._progress(
                f"  a replica started: {process.cpu():.1f} CPU s, {process.megabytes('VmHWM'):.0f} MB"
            )
        self._idle_megabytes = sum(self._megabytes("VmRSS"))

    async def stop_replicas(self) -> None:
        while self._replicas:
            await self._kill(self._replicas.pop())

    async def close(self) -> None:
        """End the replicas without a write to etcd, which Ctrl-C may have ended."""
        while self._replicas:
            await self._replicas.pop().end()

    async def _kill(self, replica: Replica) -> None:
        await replica.end()
        await self.dataset.publish_replica(replica.controller_port, present=False)

    async def measure(self, agents: int, arguments: Namespace) -> list[common.Row]:
        """Run all phases with this many agents, and return a row for each."""
        await self._issue_tokens(agents)
        self._agents = agents
        async with asyncio.TaskGroup() as group:
            tasks = [
                group.create_task(self.dataset.churn(arguments.churn)),
                group.create_task(self._health.watch_lease(self._cluster.kube)),
                *(group.create_task(self._health.probe(each.controller_port)) for each in self._replicas),
            ]
            rows = [
                await self._observe("connect", self._connect()),
                await self._observe("steady", asyncio.sleep(arguments.seconds, {})),
                await self._observe("policy", self._policies(arguments.samples)),
            ]
            if len(self._replicas) > 1 and agents == self.dataset.nodes:
                tasks[-1].cancel()
                rows.append(
                    await self._observe("failover", self._synchronize(self._kill(self._replicas.pop())))
                )
            rows.append({"phase": "all", **await self._health.take()})
            self._log(rows[-1])
            for task in tasks:
                task.cancel()
        await self._generator("agents")  # none
        return rows

    async def measure_starts(self, arguments: Namespace) -> list[common.Row]:
        """Start Pods of each shape, first with agents that do not acknowledge, and return a row for each."""
        self._agents = self.dataset.nodes
        await self._issue_tokens(self._agents)
        rows: dict[str, list[common.Row]] = {shape: [] for shape in starts.SHAPES}
        for acknowledge in (False, True):
            await self._generator("agents")  # resets its counters
            await self._observe("connect", self._connect(acknowledge))
            for shape, (spec, cluster_scoped) in starts.SHAPES.items():
                name = f"new-pods-{sum(map(len, rows.values()))}"
                phase = shape if acknowledge else f"{shape}, no acks"
                namespaces = [""] if cluster_scoped else self.dataset.namespaces
                for namespace in namespaces:
                    await self._create_policy(name, spec, namespace)
                await self._wait_for("reported")
                rows[shape].append(await self._start_pods(phase, acknowledge, arguments))
                for namespace in namespaces:
                    await self._cluster.kube.delete(_policies_in(namespace).path(name, namespace))
        await self._generator("agents")  # none
        return [row for pair in rows.values() for row in starts.with_added_cores(*pair)]

    async def _start_pods(self, phase: str, acknowledge: bool, arguments: Namespace) -> common.Row:
        timeout = AgentConfig().policy_wait_timeout + holds.longest_wait(self._agents)
        churn = {
            "etcd": self._cluster.etcd_url,
            "rate": arguments.churn,
            "lifetime": common.size(starts.LIFETIME, smoke=0),
            "timeout": common.size(timeout, smoke=PATIENCE),
            "namespaces": self.dataset.namespaces,
            "labels": [{"app": f"app-{app}", **NEW} for app in range(APPLICATIONS)],
        }
        await self._generator("start pods", churn=churn)
        await common.pause(starts.LIFETIME + report.longest_delay(self._agents))  # until the load is steady
        await self._generator("count pods")
        began = time.monotonic()
        row = await self._observe(phase, asyncio.sleep(arguments.seconds, {}))
        seconds = time.monotonic() - began
        result = starts.summarize(await self._generator("stop pods"), seconds, acknowledge)
        self._log(result)
        return row | result

    async def _issue_tokens(self, agents: int) -> None:
        """Give each agent a new token, because kube-apiserver caches the tokens that it has reviewed."""
        path = SERVICE_ACCOUNTS.path("antrea-agent", "kube-system", "token")
        for node in map(node_name, range(agents)):
            spec = {"boundObjectRef": {"apiVersion": "v1", "kind": "Node", "name": node}}
            response = await self._cluster.kube.create(path, {"spec": spec | {"expirationSeconds": 86400}})
            self._tokens[node] = json.loads(response)["status"]["token"]

    def _megabytes(self, kind: str) -> list[float]:
        return [replica.process.megabytes(kind) for replica in self._replicas]

    async def _observe(self, phase: str, work: Awaitable[common.Row]) -> common.Row:
        """Run a phase, and add the resource use and the failures during it to its result."""
        kube = self._cluster.kube
        processes = [Process(self._cluster.processes["apiserver"].pid), Process(self._generator.pid)]
        processes += [replica.process for replica in self._replicas]
        requests, status = await request_counts(kube), await self._generator("agent status")
        began, replaced, used = time.monotonic(), self.dataset.replaced, [each.cpu() for each in processes]
        waited = [each.waited() for each in processes[2:]]
        result = await work
        seconds = time.monotonic() - began
        api, agents, *replicas = (each.cpu() - before for each, before in zip(processes, used, strict=True))
        waited = [each.waited() - before for each, before in zip(processes[2:], waited, strict=True)]
        after = await self._generator("agent status")
        row = {
            "phase": phase,
            "s": seconds,
            **result,
            "Pods/s": round((self.dataset.replaced - replaced) / seconds),
            "CPU s": [round(each, 1) for each in replicas],
            "cores": sum(replicas) / seconds,
            "busy %": round(100 * max(map(sum, zip(replicas, waited, strict=True))) / seconds),
            **{
                column: round((after["messages"][kind] - status["messages"].get(kind, 0)) / seconds)
                for column, kind in (("acks/s", "Acknowledgement"), ("queries/s", "AddressQuery"))
            },
            "peak MB": [round(each) for each in self._megabytes("VmHWM")],
            "API CPU s": api,
            "API requests": (await request_counts(kube) - requests).total(),
            "agents' CPU s": agents,
            "retries": after["retries"] - status["retries"],
            "failed reports": after["failedReports"] - status["failedReports"],
        }
        self._log(row)
        return row

    def _log(self, row: common.Row) -> None:
        self._progress("  " + "; ".join(f"{key} {common.text(value)}" for key, value in row.items()))

    async def _connect(self, acknowledge: bool = True) -> common.Row:
        factor, several = period_factor(self.dataset.nodes), len(self._replicas) > 1
        beat_factor = factor if several else factor * heartbeat.SOLE_BEAT_FACTOR
        crowd = {
            "replicas": [f"127.0.0.1:{replica.controller_port}" for replica in self._replicas],
            "tokens": {node: self._tokens[node] for node in map(node_name, range(self._agents))},
            "query": f"&{PARAMETER}={FORMAT}&beats=1&beatFactor={beat_factor}",
            "opening": heartbeat.OPENING * factor if several else watch.IDLE,
            "silence": heartbeat.SILENCE * factor if several else watch.IDLE,
            "spread": report.longest_delay(self.dataset.nodes),
            "statistics": PERIOD * factor,
            "acknowledge": acknowledge,
            "interval": holds.acknowledgement_interval(self.dataset.nodes),
            "routine": holds.routine_interval(self.dataset.nodes),
            "burst": holds.BURST,
            "factor": factor,
            "prefixes": {node_name(number): address_prefix(number) for number in range(self._agents)},
        }
        row = await self._synchronize(self._generator("agents", crowd=crowd))
        growth = sum(self._megabytes("VmRSS")) - self._idle_megabytes
        return row | {"KiB/agent": round(1024 * growth / self._agents)}

    async def _synchronize(self, cause: Awaitable[object]) -> common.Row:
        began = time.monotonic()
        await cause
        await self._wait_for("synced")
        seconds = time.monotonic() - began
        await self._wait_for("reported")
        await self._wait_for("opened their channels")
        return {"synced s": seconds}

    async def _wait_for(self, state: str) -> None:
        async def reached() -> bool:
            return bool((await self._generator("agent status"))[state] == self._agents)

        await eventually(
            reached, f"all agents have {state}", timeout=PATIENCE, interval=0.05, ignoring=API_ERRORS
        )

    async def _policies(self, samples: int) -> common.Row:
        """Create policies that apply to a Pod on every Node, each after the previous one is reported."""
        rule = {"name": "deny", "action": "Drop", "from": [{"ipBlock": {"cidr": "192.0.2.0/24"}}]}
        spec = {"priority": 1, "appliedTo": [{"podSelector": {"matchLabels": DAEMON}}], "ingress": [rule]}
        times = []
        for number in range(samples):
            times.append(1000 * (await self._create_policy(f"measured-{number:04}", spec))["last"])
            await self._wait_for("reported")
        await self._cluster.kube.delete(CLUSTER_POLICIES.path())
        self._progress(f"  ms to the last agent, in order: {'; '.join(map(common.text, times))}")
        return percentiles(times)

    async def _create_policy(self, name: str, spec: dict[str, Any], namespace: str = "") -> load.Answer:
        """Create a policy. If it is cluster-scoped, wait until all agents have it."""
        resource = _policies_in(namespace)
        kind = "NetworkPolicy" if namespace else "ClusterNetworkPolicy"
        policy = {"apiVersion": resource.api_version, "kind": kind, "metadata": {"name": name}, "spec": spec}
        return await self._generator(
            "change",
            target=load.administrator(self._cluster),
            seconds=PATIENCE,
            method="POST",
            path=resource.path(namespace=namespace),
            body=json.dumps(policy),
            needle=name,
            expect=-1 if namespace else self._agents,
        )


def _policies_in(namespace: str) -> Resource:
    return POLICIES if namespace else CLUSTER_POLICIES


@asynccontextmanager
async def running(nodes: int, progress: common.Progress) -> AsyncIterator[Bench]:
    """Yield a Bench for a filled cluster, with no replica running yet."""
    async with AsyncExitStack() as stack:
        scratch = Path(stack.enter_context(TemporaryDirectory(prefix="bench-scale-")))
        generator = await stack.enter_async_context(load.running())
        cluster = Cluster(scratch, controllers=(), arguments=filling.ARGUMENTS, audit=False)
        stack.push_async_callback(cluster.stop)
        await cluster.start()
        installer = InstalledPlane(scratch, cluster)
        await installer.start_api()
        await installer.bootstrap()
        etcd = await stack.enter_async_context(RestClient(Endpoint(cluster.etcd_url)))
        dataset = Dataset(cluster.kube, etcd, nodes)
        progress("filling the Kubernetes API")
        await dataset.fill()
        api = Process(cluster.processes["apiserver"].pid)
        await eventually(
            partial(api.idle, 0.1),
            "kube-apiserver is idle",
            timeout=PATIENCE,
            interval=0.05,
            ignoring=API_ERRORS,
        )
        bench = Bench(cluster, dataset, generator, progress)
        stack.push_async_callback(bench.close)
        yield bench
