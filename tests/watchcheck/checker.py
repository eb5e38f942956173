"""Run rounds of writes, faults and watcher moves against real controller processes."""

from __future__ import annotations

import asyncio
import random
import signal
import time
from collections import Counter
from contextlib import AsyncExitStack

from tests.controller import objects
from tests.controller.control_plane import ControlPlane
from tests.support.waiting import API_ERRORS, eventually
from tests.watchcheck.model import KINDS, NAMESPACES, NODES, Model, Violation
from tests.watchcheck.watchers import RESOURCES, Watcher, value_of
from tests.watchcheck.workload import Barrier, Workload

ROUNDS_PER_FAULT = 20
PAUSE = 0.3  # seconds between rounds
PATIENCE = 60.0  # seconds; a controller backs off while the Kubernetes API is away


class Checker:
    def __init__(self, plane, replicas, seed):
        self.counts = Counter()
        self._plane, self._replicas = plane, replicas
        self._serving = list(replicas)  # these have computed every round separately since they were added
        self._chance = random.Random(seed)
        self._model = Model()
        self._workloads = [
            Workload(plane.kube, namespace, random.Random(f"{seed}/{namespace.name}"))
            for namespace in self._model.namespaces[:-1]
        ]
        self._barrier = Barrier(plane.kube, self._model.namespaces[-1], random.Random(seed))
        scopes = [(node, KINDS) for node in NODES] + [
            (node, (kind,)) for node in ("", "n1") for kind in KINDS
        ]
        self.watchers = [  # in pairs, because the server shares work between identical watches
            Watcher(self._model, node, kinds, protobuf, self.counts)
            for node, kinds in scopes
            for protobuf in (False, True) * 2
        ]

    async def run(self, seconds, rounds_per_fault=ROUNDS_PER_FAULT):
        """Run until each fault has occurred and the time has passed. Raises Violation."""
        faults = [self._kill_replica, self._terminate_replica, self._pause_replica, self._restart_api]
        deadline, upcoming = time.monotonic() + seconds, self._chance.sample(faults, len(faults))
        while upcoming or time.monotonic() < deadline:
            await self.rounds(rounds_per_fault)
            fault = upcoming.pop() if upcoming else self._chance.choice(faults)
            await fault(self._chance.choice(self._replicas))
            self.counts["faults"] += 1
            await self._catch_up()

    async def rounds(self, count):
        for _ in range(count):
            await self._disturb_watchers()
            await self._write()
            await self._wait_computed()
            await asyncio.sleep(PAUSE)

    async def _write(self):
        await asyncio.gather(*(workload.write() for workload in self._workloads))
        await self._barrier.write()
        self._model.commit()
        self.counts["writes"] += len(self._workloads)

    async def _wait_computed(self):
        async def lists_the_model(replica):
            listed = {}
            for kind, resource in RESOURCES.items():
                for item in (await replica.json(resource.path(), replica.direct))["items"]:
                    listed[kind, item["metadata"]["name"]] = value_of(kind, item)
            return listed == self._model.state("")

        for replica in self._serving:
            await eventually(
                lambda replica=replica: lists_the_model(replica),
                "lists equal the model",
                timeout=PATIENCE,
                ignoring=API_ERRORS,
            )

    async def _disturb_watchers(self):
        for watcher in self.watchers:
            watcher.check()
            # Draw the same numbers whatever the timing, so that a seed determines the faults.
            roll, replica = self._chance.random(), self._chance.choice(self._serving)
            if roll < 0.04:
                watcher.reading.clear()
                self.counts["stalls"] += 1
            elif roll < 0.06:
                await watcher.disconnect()
            elif roll < 0.10 or (roll > 0.7 and not watcher.connected):
                await watcher.connect(replica, resume=roll > 0.08)
            elif roll > 0.85:
                watcher.reading.set()
        self._model.forget_before(min(watcher.oldest_round for watcher in self.watchers))

    async def _catch_up(self):
        """Wait until every watcher has the model's state, without reconnecting an open watch."""

        async def is_current(watcher):
            watcher.reading.set()
            watcher.check()
            if not watcher.connected:
                await watcher.connect(self._serving[0], resume=True)
            return watcher.position is not None and watcher.position.is_current()

        for watcher in self.watchers:
            await eventually(
                lambda watcher=watcher: is_current(watcher),
                f"{watcher} has all events",
                timeout=PATIENCE,
                ignoring=API_ERRORS,
            )
            expected = {
                key: value
                for key, value in self._model.state(watcher.node).items()
                if key[0] in watcher.kinds
            }
            if watcher.position.state != expected:
                raise Violation(f"{watcher} ends with {watcher.position.state}, not {expected}")

    async def _terminate_replica(self, replica):
        await self._kill_replica(replica, signal.SIGTERM)

    async def _kill_replica(self, replica, number=signal.SIGKILL):
        await self._write()  # so that events are in flight
        await asyncio.to_thread(replica.signal("controller", number).wait)
        self._serving.remove(replica)
        await self._wait_computed()
        for watcher in self.watchers:
            if watcher.replica is replica:
                watcher.check()
                await watcher.disconnect()
        await replica.direct.close()
        await asyncio.gather(self.rounds(5), replica.start_controller())
        self._serving.append(replica)
        await self._wait_computed()

    async def _pause_replica(self, replica):
        replica.signal("controller", signal.SIGSTOP)
        await self._disturb_watchers()
        await self._write()
        await asyncio.sleep(self._chance.uniform(0.5, 3))
        replica.signal("controller", signal.SIGCONT)
        await self._wait_computed()

    async def _restart_api(self, replica):
        replica.signal("controller", signal.SIGSTOP)  # it sees this write only after the outage begins
        await self._write()
        await self._plane.kill("api")
        replica.signal("controller", signal.SIGCONT)
        await asyncio.sleep(self._chance.uniform(0.5, 3))
        await self._plane.start_api()
        await self._wait_computed()


async def start(stack: AsyncExitStack, directory, seed, replicas=2, stores="correct"):
    """Start the Kubernetes API and the replicas, which ``stack`` stops."""
    plane = ControlPlane(directory)
    stack.push_async_callback(plane.end)
    await plane.start_api()
    await plane.bootstrap()
    await plane.create(*map(objects.namespace, NAMESPACES), *map(objects.node, NODES))
    started = [ControlPlane(directory / f"replica-{number}", cluster=plane) for number in range(replicas)]
    for replica in started:
        stack.push_async_callback(replica.end)
        replica.directory.mkdir()
        replica.program = ("-m", "tests.watchcheck.replica", stores)
        await replica.start_controller()
    checker = Checker(plane, started, seed)
    for watcher in checker.watchers:
        stack.push_async_callback(watcher.disconnect)
    return checker
