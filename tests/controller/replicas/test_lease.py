"""The Lease on a real API, and that only its holder writes."""

from __future__ import annotations

import asyncio
import os
import signal
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from client import kubeconfig
from client.errors import ConnectionFailed
from client.leaderelection.election import SECONDS
from client.leaderelection.leader_tasks import LeadersClient, LeaderTasks
from client.leaderelection.lease import LEASE, Leadership
from client.resources import CONFIG_MAPS, LEASES
from client.rest import RestClient
from tests.controller.control_plane import ControlPlane
from tests.support import periods
from tests.support.waiting import API_ERRORS, eventually

pytestmark = pytest.mark.daemons

NAMESPACE = "kube-system"
MAP = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"generateName": "written-"}}


class Replica:
    """``working``: whether its duty runs."""

    def __init__(self, kube: RestClient, name: str, lease_seconds: int = periods.LEASE_SECONDS) -> None:
        self.leadership = Leadership(kube, NAMESPACE, name, lease_seconds=lease_seconds)
        self.writer = LeadersClient(kube.endpoint, name, self.leadership)
        self.working = False
        duties = LeaderTasks(self.leadership, self.writer, {"work": self._work})
        self._tasks = [asyncio.create_task(each()) for each in (self.leadership.run, duties.run)]

    async def _work(self) -> None:
        self.working = True
        try:
            await asyncio.Event().wait()
        finally:
            self.working = False

    async def write(self) -> None:
        await self.writer.create(CONFIG_MAPS.path(namespace=NAMESPACE), MAP)

    async def end(self, orderly: bool = True) -> None:
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        if orderly:
            await self.leadership.release()
        await self.writer.close()


@pytest.fixture
async def plane(tmp_path: Path) -> AsyncIterator[ControlPlane]:
    started = ControlPlane(tmp_path)
    try:
        await started.start_api()
        yield started
    finally:
        await started.end()


@pytest.mark.failover
async def test_only_the_leader_writes_and_another_replica_takes_over_when_it_ends(
    plane: ControlPlane,
) -> None:
    replicas = [Replica(plane.kube, f"replica-{number}", SECONDS) for number in range(3)]
    left = list(replicas)
    try:
        for orderly in (True, False):
            await eventually(lambda: [one for one in left if one.working], "somebody leads")
            [first] = [one for one in left if one.working]
            await first.write()
            for other in left:
                if other is not first:
                    with pytest.raises(ConnectionFailed, match="does not lead"):
                        await other.write()
            left.remove(first)
            await first.end(orderly)
        await eventually(lambda: left[0].working, "the last one leads")
        lease = await plane.json(LEASES.path(LEASE, NAMESPACE))
        assert lease["spec"]["holderIdentity"] == left[0].leadership.name
        assert lease["spec"]["leaseTransitions"] == 3
    finally:
        for one in left:
            await one.end()


@pytest.mark.failover
async def test_leader_stops_writing_during_an_api_outage_and_resumes_afterwards(plane: ControlPlane) -> None:
    one = Replica(plane.kube, "replica-0", SECONDS)
    try:
        await eventually(lambda: one.leadership.left() > 0, "it leads")
        os.kill(plane.processes["api"].pid, signal.SIGSTOP)
        try:
            await eventually(lambda: one.leadership.left() == 0, "it may write no more")
            with pytest.raises(ConnectionFailed, match="does not lead"):
                await one.write()
        finally:
            os.kill(plane.processes["api"].pid, signal.SIGCONT)
        await eventually(lambda: one.leadership.left() > 0, "it may write again")
        await one.write()
    finally:
        await one.end()


async def test_leader_recreates_a_deleted_lease(plane: ControlPlane) -> None:
    one = Replica(plane.kube, "replica-0")
    try:
        await eventually(lambda: one.working, "it leads")
        await plane.kube.delete(LEASES.path(LEASE, NAMESPACE))
        lease = await eventually(
            lambda: plane.json(LEASES.path(LEASE, NAMESPACE)), "it is there again", ignoring=API_ERRORS
        )
        assert lease["spec"]["holderIdentity"] == one.leadership.name
        assert one.working, "and the work goes on"
    finally:
        await one.end()


async def holder(plane: ControlPlane) -> str:
    return (await plane.json(LEASES.path(LEASE, NAMESPACE)))["spec"].get("holderIdentity", "")


@pytest.mark.parametrize("successor", ["", "replica-1_0"], ids=["renewed", "taken over"])
async def test_release_after_an_unseen_write_frees_only_its_own_lease(
    plane: ControlPlane, successor: str
) -> None:
    await plane.bootstrap()
    async with RestClient(await kubeconfig.load(str(await plane.account("antrea-controller")))) as client:
        one = Replica(client, "replica-0")
        try:
            await eventually(lambda: one.working, "it leads")
        finally:
            await one.end(orderly=False)
        spec = {"holderIdentity": successor or one.leadership.name, "leaseDurationSeconds": 59}
        await plane.kube.patch(LEASES.path(LEASE, NAMESPACE), {"spec": spec})
        await one.leadership.release()
    assert await holder(plane) == successor


async def test_long_lease_survives_a_pause_and_delays_no_restart_or_handover(plane: ControlPlane) -> None:
    before_expiry = periods.LEASE_SECONDS / 3
    await plane.bootstrap()
    await plane.start_controller()
    killed = await eventually(lambda: holder(plane), timeout=before_expiry, ignoring=API_ERRORS)
    await plane.kill("controller")
    await plane.start_controller()

    async def has_new_holder() -> bool:
        return await holder(plane) != killed

    await eventually(has_new_holder, timeout=before_expiry)
    restarted = await holder(plane)
    rival = Replica(plane.kube, "rival", SECONDS)
    try:
        await eventually(lambda: rival.leadership.holder, equals=restarted)
        plane.signal("controller", signal.SIGSTOP)
        await asyncio.sleep(SECONDS + 1)
        assert await holder(plane) == restarted
        plane.signal("controller", signal.SIGCONT)
        plane.signal("controller", signal.SIGTERM)
        await eventually(lambda: rival.working, "the rival leads", timeout=before_expiry)
    finally:
        await rival.end()
