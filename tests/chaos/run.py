"""Run episodes of faults against a cluster with traffic and churn."""

from __future__ import annotations

import asyncio
import math
import time
from collections.abc import Iterable
from contextlib import AsyncExitStack, ExitStack, suppress
from functools import partial

from client.errors import ApiError, ConnectionFailed
from client.rest import RestClient
from lab.errors import LabError
from tests.chaos import faults, resources, status
from tests.chaos.churn import Churn
from tests.chaos.cluster import STORE_MIB, Cluster
from tests.chaos.recovery import Recovery, require
from tests.chaos.replicas import probe_readiness
from tests.chaos.report import PERIODIC, RECOVERY_LIMIT, Report
from tests.chaos.schedule import AGGREGATOR, CONTROLLERS, Episode
from tests.chaos.stages import Stage
from tests.chaos.traffic import Traffic
from tests.chaos.verdicts import expected_restarts
from tests.chaos.workload import Workload, apply_manifest
from tests.support.patience import stretched

# The checks during a fault prolong it, so shorter episodes have none.
MIN_CHECKED_SECONDS = 10
# A replica that has lost the Kubernetes API sends its agents away after about 25 s, and then turns unready.
REPLICA_FAILOVER = 35


async def run(
    cluster: Cluster, episodes: Iterable[Episode], seconds: float, report: Report, lasting_outages: bool
) -> None:
    """Start episodes for ``seconds``. A violation is recorded, and does not end the run."""
    async with AsyncExitStack() as stack:
        client = await stack.enter_async_context(cluster.lab.client())
        workload = Workload(cluster.lab, client, cluster.mode)
        await workload.create()
        await stack.enter_async_context(workload.clients.running())
        tasks = await stack.enter_async_context(asyncio.TaskGroup())
        traffic, churn = Traffic(workload.paths), Churn(client)
        runner = _Runner(cluster, client, workload, traffic, churn, report)
        sending = tasks.create_task(traffic.run())
        probing = tasks.create_task(probe_readiness(cluster.lab, client))
        await runner.enforce_policies()
        churning = tasks.create_task(churn.run())
        deadline = time.monotonic() + seconds
        for number, episode in enumerate(episodes, 1):
            report.episode = f"episode {number} {episode}"
            report.log(report.episode)
            await runner.play(episode)
            if time.monotonic() > deadline:
                break
        report.log(
            f"{traffic.denied_attempts} denied probes, {traffic.allowed_attempts} allowed connections, "
            f"{churn.created} objects of churn"
        )
        sending.cancel()
        churning.cancel()
        if lasting_outages:
            await status.check_lasting_outages(cluster, report)
        probing.cancel()


class _Runner:
    def __init__(
        self,
        cluster: Cluster,
        client: RestClient,
        workload: Workload,
        traffic: Traffic,
        churn: Churn,
        report: Report,
    ) -> None:
        self._cluster, self._lab, self._client = cluster, cluster.lab, client
        self._traffic, self._churn, self._report = traffic, churn, report
        self._workload, self._clients = workload, workload.clients
        self._stage = Stage.ABSENT  # the clients enter it during the current episode's faults

    async def enforce_policies(self) -> None:
        """Show that every denied path works without policies, so that silence has a meaning. Apply them."""
        await _wait_for_progress(self._traffic.last_passed)
        self._report.log("all paths work without policies")
        await apply_manifest(self._client, "policies.yaml")

        async def is_quiet() -> bool:
            await asyncio.sleep(5)
            await self._traffic.finish_attempts()
            if found := self._traffic.take_observations():
                raise LabError(f"{found[-1].path.name}: {found[-1].symptom}")
            return True

        await require("the policies", is_quiet)
        self._traffic.policies_enforced.set()
        self._report.log("the policies are enforced")
        await self._check_clients(Stage.ABSENT)
        await self.play(Episode((), 0))

    async def play(self, episode: Episode) -> None:
        before = await asyncio.to_thread(self._lab.status)
        recovered = enforced = math.inf
        self._stage = self._stage.after()
        try:
            with self._traffic.outage():
                await self._apply_faults(episode)
            limit = stretched(RECOVERY_LIMIT)
            ended, seconds = time.time(), await self._recover()
            self._report.add_recovery(seconds, max(limit, stretched(RECOVERY_LIMIT)))
            enforced = ended + max(
                (took for name, took in seconds.items() if name not in PERIODIC), default=0
            )
            await self._traffic.finish_attempts()
            recovered = time.time()
            await _wait_for_progress(self._traffic.last_answered)
            await self._check_clients(self._stage)
            if self._stage is not Stage.ABSENT:  # every sample has the same objects
                await self._check_clients(Stage.ABSENT)
            await self._sample()
            await self._check_clients(self._stage)
        except LabError as error:
            self._report.add_violation(str(error))
        self._report.add_observations(self._traffic.take_observations(), episode.faults, recovered, enforced)
        after = await asyncio.to_thread(self._lab.status)
        for old, new in zip(before["processes"], after["processes"], strict=True):
            if new["restarts"] - old["restarts"] > sum(
                expected_restarts(each, new["name"]) for each in episode.faults
            ):
                self._report.add_violation(f"{new['name']} exited by itself: {new['lastExit']}")

    async def _apply_faults(self, episode: Episode) -> None:
        repairs, loop = ExitStack(), asyncio.get_running_loop()

        def wait_until_serving() -> None:
            asyncio.run_coroutine_threadsafe(self._recover(" (during the rollback)"), loop).result()

        try:
            for fault in episode.faults:
                await asyncio.to_thread(faults.inject, self._cluster, fault, repairs, wait_until_serving)
            await asyncio.gather(
                asyncio.sleep(episode.seconds),
                self._try_stage(episode.seconds),
                self._check_unaffected_nodes(episode),
            )
            if {fault.kind for fault in episode.faults} == {"cordon"}:  # all features must work meanwhile
                await self._recover()
        finally:
            await asyncio.to_thread(repairs.close)
        self._report.log("  faults ended")

    async def _check_unaffected_nodes(self, episode: Episode) -> None:
        if episode.seconds < MIN_CHECKED_SECONDS or not episode.unaffected_nodes:
            return
        recovery = Recovery(self._lab, self._client, self._traffic, self._workload.restore_pods)
        await recovery.measure_changes(episode.unaffected_nodes)
        for failure in recovery.failures:
            self._report.add_violation(failure)
        failover = REPLICA_FAILOVER if any(fault.target in CONTROLLERS for fault in episode.faults) else 0
        self._report.add_recovery(recovery.seconds, stretched(RECOVERY_LIMIT) + failover)

    async def _try_stage(self, seconds: float) -> None:
        """Change the clients' objects. If the faults prevent that, it is done after the recovery."""
        with suppress(ApiError, ConnectionFailed, LabError, TimeoutError):
            async with asyncio.timeout(seconds):
                await self._clients.enter(self._stage)

    async def _check_clients(self, stage: Stage) -> None:
        await require("the long-lived clients", self._clients.create)
        await require(f"the stage {stage}", partial(self._clients.enter, stage))
        for violation in await self._clients.violations(RECOVERY_LIMIT):
            self._report.add_violation(violation)

    async def _recover(self, context: str = "") -> dict[str, float]:
        recovery = Recovery(self._lab, self._client, self._traffic, self._workload.restore_pods)
        await recovery.measure()
        for failure in recovery.failures:
            self._report.add_violation(failure + context)
        return recovery.seconds

    async def _sample(self) -> None:
        """Measure resources while only the permanent objects exist."""
        async with self._churn.paused:
            await require("the deletion of the churn's objects", self._churn.shrink)
            await require("the release of addresses", self._workload.check_addresses)
            await asyncio.gather(
                require("antctl status to pass", partial(status.passes, self._lab)),
                asyncio.sleep(4),  # the counter flows of deleted rules stay for up to 3 s
            )
            role = await resources.controller_role(self._client)
            self._report.add_sample(await asyncio.to_thread(resources.sample, self._lab, role))
        stored = resources.disk_use(self._cluster.disks[AGGREGATOR][0].path) // 1024
        if stored > STORE_MIB:
            self._report.add_violation(f"the flow store uses {stored} MiB; its limit is {STORE_MIB} MiB")


async def _wait_for_progress(times: dict[str, float]) -> None:
    """Wait until each path has a time later than now."""
    now = time.monotonic()

    async def check() -> bool:
        if silent := [name for name, last in times.items() if last < now]:
            raise LabError(f"no response on {', '.join(silent)}")
        return True

    await require("traffic", check)
