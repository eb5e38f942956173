"""The flow export agent feature. Its components are imported only if the feature gate is enabled."""

from __future__ import annotations

import asyncio
import shutil
from collections.abc import Iterable

from agent.config import Settings
from agent.core.context import Agent
from agent.core.feature import Feature
from agent.core.suricata import links
from agent.features.flowexport import CHECKPOINTS, metrics  # noqa: F401 - exported with the gate off too
from agent.features.flowexport.http import DIRECTORY, LINKS
from runtime.health import Finding
from runtime.tasks import Supervisor


class FlowExporter(Feature):
    gates = ("FlowExporter", "L7FlowExporter")

    @classmethod
    def is_enabled(cls, settings: Settings) -> bool:
        return settings.gates.enabled("FlowExporter")

    @classmethod
    async def clean_up_disabled(cls, agent: Agent) -> None:
        await asyncio.to_thread(shutil.rmtree, agent.settings.run_dir / CHECKPOINTS, ignore_errors=True)
        await cls._remove_suricata(agent)

    @staticmethod
    async def _remove_suricata(agent: Agent) -> None:
        await links.remove(agent.switch.bridge, agent.host, LINKS)
        await asyncio.to_thread(shutil.rmtree, agent.settings.run_dir / DIRECTORY, ignore_errors=True)

    def __init__(self, agent: Agent) -> None:
        from agent.features.flowexport.exporter import Exporter

        super().__init__(agent)
        self._exporter = Exporter(agent)

    def start(self, supervisor: Supervisor) -> None:
        own = supervisor.child("flow-exporter")
        self._exporter.start(own)
        if not self.agent.settings.gates.enabled("L7FlowExporter"):
            own.start("no-suricata", lambda: self._remove_suricata(self.agent))

    def findings(self) -> Iterable[Finding]:
        return self._exporter.outage.findings()

    async def wait_synced(self) -> None:
        await self._exporter.known()
