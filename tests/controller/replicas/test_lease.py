"""The Lease on a real API, and that only its holder writes."""

from __future__ import annotations

import asyncio
import os
import signal
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from client.errors import ConnectionFailed
from client.resources import CONFIG_MAPS, LEASES
from client.rest import RestClient
from controller.replicas.leader_tasks import LeadersClient, LeaderTasks
from controller.replicas.lease import LEASE, Leadership
from tests.controller.control_plane import ControlPlane
from tests.support.waiting import API_ERRORS, eventually

NAMESPACE = "default"
MAP = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"generateName": "written-"}}


class Replica:
    """``working``: whether its duty runs."""

    def __init__(self, kube: RestClient, name: str) -> None:
        self.leadership = Leadership(kube, NAMESPACE, name)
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


async def test_one_leads_and_writes_and_the_next_takes_over(plane: ControlPlane) -> None:
    replicas = [Replica(plane.kube, f"replica-{number}") for number in range(3)]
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


async def test_without_the_api_nobody_writes_and_with_it_the_same_one_does(plane: ControlPlane) -> None:
    one = Replica(plane.kube, "replica-0")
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


async def test_a_lease_that_somebody_deletes_is_made_again(plane: ControlPlane) -> None:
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
