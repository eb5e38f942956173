"""The NodeLatencyMonitor agent feature."""

from __future__ import annotations

from agent.core.context import Agent
from agent.core.feature import Feature
from runtime.tasks import Supervisor


class NodeLatencyMonitor(Feature):
    gates = ("NodeLatencyMonitor",)

    def __init__(self, agent: Agent) -> None:
        from agent.features.nodelatency.metrics import LatencyCollector
        from agent.features.nodelatency.monitor import Monitor

        super().__init__(agent)
        self._monitor = Monitor(agent)
        self.metric_collectors = [LatencyCollector(self._monitor.prober)]

    def start(self, supervisor: Supervisor) -> None:
        self._monitor.start(supervisor.child("node-latency"))
