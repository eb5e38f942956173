"""Flow export. The parts are imported only where the gate is on."""

from __future__ import annotations

import asyncio
import shutil

from agent.config import Settings
from agent.feature import Feature
from agent.flowexport.http import DIRECTORY, LINKS
from agent.layer7 import links
from agent.shared import Agent
from runtime.tasks import Supervisor


class FlowExporter(Feature):
    gates = ("FlowExporter", "L7FlowExporter")

    @classmethod
    def wanted(cls, settings: Settings) -> bool:
        return settings.gates.enabled("FlowExporter")

    @classmethod
    async def tidy(cls, agent: Agent) -> None:
        await links.remove(agent.switch.bridge, agent.host, LINKS)
        await asyncio.to_thread(shutil.rmtree, agent.settings.run_dir / DIRECTORY, ignore_errors=True)

    def __init__(self, agent: Agent) -> None:
        from agent.flowexport.exporter import Exporter

        super().__init__(agent)
        self._exporter = Exporter(agent)

    def start(self, supervisor: Supervisor) -> None:
        own = supervisor.child("flow-exporter")
        self._exporter.start(own)
        if not self.agent.settings.gates.enabled("L7FlowExporter"):
            own.start("no-suricata", lambda: self.tidy(self.agent))

    async def known(self) -> None:
        await self._exporter.known()
