"""Receive Nodes from the controller's stream, or watch them at kube-apiserver while it sends none.

Only one source is active at a time, and each starts with a full list. If all agents of a large cluster listed
Nodes whenever the controller restarts, kube-apiserver would be overloaded. So an agent that already knows the
Nodes waits for the controller, and waits longer in a larger cluster.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable

from agent.core.policies.stream import Expired, NodeUpdate
from client.reflector import Handler, Reflector
from client.resources import NODES
from client.rest import RestClient
from client.watch import WatchFrame
from runtime import log
from runtime.loopclock import loop_time
from runtime.timeouts import wait_for_event

logger = log.get(__name__)

STARTUP_WAIT = 2.0  # seconds that a starting agent waits for a controller that does not respond
MIN_WAIT = 1.0  # seconds; enough to switch to another replica
WAIT_PER_NODE = 0.015  # further seconds for each Node, at least; a random factor of up to 2 spreads the lists


class NodeSource:
    """Delivers Nodes to ``handler`` while `run` runs. ``cluster_size`` returns 0 before the first list."""

    def __init__(self, kube: RestClient, handler: Handler, cluster_size: Callable[[], int]) -> None:
        self._kube = kube
        self._handler = handler
        self._cluster_size = cluster_size
        self._updates: list[NodeUpdate] = []  # not delivered yet
        self._changed = asyncio.Event()
        self._sent = False  # whether the controller's latest stream includes Nodes
        self._watching = False
        self._deadline: float | None = None  # when to start watching; None while the controller sends Nodes
        self.digest = ""  # of the received Nodes; empty if the handler may have others

    # Called by the watch on the controller.

    def receive(self, update: NodeUpdate) -> None:
        self._sent = update.nodes is not None
        if not self._sent:
            self.disconnected()
            return
        if update.complete:
            self._updates.clear()
            self._watching = False
        self.resumed()  # a new stream starts with a patch if the digest was current
        if update.complete or self.digest:
            self.digest = update.digest
        self._updates.append(update)

    def resumed(self) -> None:
        """Continue with a resumed stream. Raises Expired if its patches cannot be used."""
        if not self._sent:
            return
        if self._watching:
            raise Expired("The agent has watched Nodes itself, and needs the controller's full list.")
        self._deadline = None
        self._changed.set()

    def disconnected(self) -> None:
        if not (nodes := self._cluster_size()):
            self._deadline = loop_time()
        elif self._deadline is None:
            self._deadline = loop_time() + MIN_WAIT + WAIT_PER_NODE * nodes * random.uniform(1, 2)
        self._changed.set()

    async def run(self) -> None:
        if not self._sent and self._deadline is None:
            self._deadline = loop_time() + STARTUP_WAIT
        while True:
            self._changed.clear()
            if self._updates:
                try:
                    await self._deliver(self._updates.pop(0))
                except Exception:
                    self.digest = ""
                    raise
            elif self._deadline is not None and loop_time() >= self._deadline:
                await self._watch()
            else:
                await wait_for_event(self._changed, self._deadline)

    async def _deliver(self, update: NodeUpdate) -> None:
        if update.complete:
            await self._handler.list_started()
            await self._handler.list_page(update.nodes or ())
            await self._handler.list_finished()
        else:
            events = [WatchFrame("DELETED", bytes(node)) for node in update.deleted]
            events += [WatchFrame("MODIFIED", bytes(node)) for node in update.nodes or ()]
            await self._handler.events(events)

    async def _watch(self) -> None:
        """Watch Nodes at kube-apiserver until the controller sends a full list."""
        logger.info("Watching Nodes at the Kubernetes API, because no controller sends them")
        self._watching, self.digest = True, ""
        async with asyncio.TaskGroup() as tasks:
            watch = tasks.create_task(Reflector(self._kube, NODES.path(), self._handler).run())
            while self._watching:
                self._changed.clear()
                await self._changed.wait()
            watch.cancel()
        logger.info("The controller sends Nodes; the watch at the Kubernetes API has ended")
