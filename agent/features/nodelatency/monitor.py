"""Probe all other Nodes while the NodeLatencyMonitor exists, and report the results to the controller."""

from __future__ import annotations

import asyncio
import random
from typing import Annotated

import msgspec

from agent.core.context import Agent
from agent.core.probing.peers import peer_addresses
from agent.features.nodelatency.prober import TICK, Prober
from agent.features.nodelatency.report import build_report
from apis.stats.latency import MONITOR_NAME, report_interval
from client.errors import ApiError, ConnectionFailed
from client.informer import Informer
from client.reflector import Reflector
from client.resources import NODE_LATENCY_MONITORS, NODE_LATENCY_STATS
from runtime.backoff import Backoff
from runtime.health import Severity
from runtime.tasks import Supervisor
from runtime.workqueue import ReconcileLoop


class _Spec(msgspec.Struct, rename="camel"):
    ping_interval_seconds: Annotated[int, msgspec.Meta(ge=1)] = 60


class _Monitor(msgspec.Struct):
    spec: _Spec = msgspec.field(default_factory=_Spec)


def _read_interval(raw: bytes | msgspec.Raw) -> int:
    return msgspec.json.decode(raw, type=_Monitor).spec.ping_interval_seconds


class Monitor:
    def __init__(self, agent: Agent) -> None:
        self.prober = Prober()
        self._agent = agent
        self._monitors = Informer("NodeLatencyMonitor", _read_interval)
        self._inputs_changed = asyncio.Event()
        self._reports = ReconcileLoop(
            "node-latency-report",
            self._report,
            expected=(ApiError, ConnectionFailed),
            backoff=Backoff(initial=1, maximum=30),
            at_start=False,
            severity=Severity.WARNING,
        )

    def start(self, supervisor: Supervisor) -> None:
        agent = self._agent
        self._monitors.on_change(self._inputs_changed.set)
        agent.nodes.on_change(self._inputs_changed.set)
        agent.policies.on_state(self._controller_changed)
        supervisor.start("objects", Reflector(agent.kube, NODE_LATENCY_MONITORS.path(), self._monitors).run)
        supervisor.start("probes", self._probe)
        supervisor.start("reports", self._reports.run)

    @property
    def _interval(self) -> int:
        """The seconds between probes, or 0 if there is no monitor."""
        return self._monitors.objects.get(MONITOR_NAME, 0)

    async def _probe(self) -> None:
        interval = 0
        await self._agent.nodes.synced.wait()
        try:
            while True:
                if self._inputs_changed.is_set():
                    self._inputs_changed.clear()
                    previous, interval = interval, self._interval
                    nodes = list((self._agent.nodes.known or {}).values()) if interval else []
                    removed = await self.prober.configure(peer_addresses(self._agent.node, nodes), interval)
                    # The first results trigger the first report, unless there are no peers.
                    if removed or (interval != previous and (previous or not self.prober.targets)):
                        self._report_soon()
                if await self.prober.tick():
                    self._report_soon()
                await (asyncio.sleep(TICK) if self.prober.targets else self._inputs_changed.wait())
        finally:
            self.prober.close()

    def _controller_changed(self) -> None:
        if self._interval:  # a restarted controller has no reports
            self._report_soon()

    def _report_soon(self) -> None:
        """Schedule a report. All Nodes see a change together, so larger clusters spread reports more."""
        self._reports.trigger_after(random.uniform(0.5, 1) * len(self.prober.targets) / 10)

    async def _report(self) -> float | None:
        agent = self._agent
        if agent.node.name in (agent.nodes.known or ()):
            report = await build_report(agent.node.name, self.prober.targets.values())
            await (await agent.controller.current()).create(NODE_LATENCY_STATS.path(), report)
        return report_interval(self._interval) if self._interval else None
