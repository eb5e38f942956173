"""The agent feature that reports repaired bridges, and an ovsdb-server that does not respond."""

from __future__ import annotations

from collections.abc import Collection, Iterable

from agent.core.context import Agent
from agent.core.feature import Feature
from agent.core.problems import Problem, ProblemReporter
from agent.features.ovshealth.ovsdb import OVSDBProbe
from runtime import health
from runtime.tasks import Supervisor
from runtime.text import abbreviate
from runtime.workqueue import ReconcileLoop

EVENT_INTERVAL = 60.0  # seconds; the next Event of a bridge covers all repairs in this time


class OVSHealth(Feature):
    """Writes an Event for repairs, reports repeated ones as a finding, and probes ovsdb-server."""

    on_external_nodes = True

    def __init__(self, agent: Agent) -> None:
        super().__init__(agent)
        self._probe = OVSDBProbe(agent.switch.database.run_dir / "db.sock")
        agent.conditions.append(self._probe.condition)
        self._bridges = [agent.switch.programmer.repairs]
        if agent.underlay is not None:
            self._bridges.append(agent.underlay.repairs)
        self._unreported: dict[str, set[str]] = {}  # repaired parts, by bridge
        self._events = ProblemReporter(agent.kube, agent.node.name, "repair-events", "v1", "Node")
        self._loop = ReconcileLoop("repair-reports", self._report, at_start=False)
        for repairs in self._bridges:
            repairs.listeners.append(self._on_repair)

    def start(self, supervisor: Supervisor) -> None:
        supervisor.start("ovsdb-probe", self._probe.run)
        if not self.agent.node.external:  # it has no Node object
            supervisor.start("repair-reports", self._loop.run)
            supervisor.start("repair-events", self._events.run)

    def findings(self) -> Iterable[health.Finding]:
        return (finding for repairs in self._bridges for finding in repairs.findings())

    def _on_repair(self, bridge: str, parts: Collection[str]) -> None:
        self._unreported.setdefault(bridge, set()).update(parts)
        self._loop.trigger()

    async def _report(self) -> float | None:
        node = self.agent.node.name
        repaired, self._unreported = self._unreported, {}
        notes = [
            f"Another program changed the bridge {bridge} ({abbreviate(sorted(parts))}). "
            "The agent undid the change."
            for bridge, parts in repaired.items()
        ]
        self._events.update(set())  # so that the same repair is a new Event
        self._events.update({Problem(node, node, "OpenFlowStateRepaired", note) for note in notes})
        self._loop.cooldown = EVENT_INTERVAL if notes else 0
        return 0 if notes else None  # the next run withdraws the problems, so that no Event is repeated
