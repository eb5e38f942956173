"""The agent feature for BGPPolicy. The rest of the package is imported only if the gate is on."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable

from agent.core.context import Agent
from agent.core.feature import Feature
from agent.net.wellknown import BIRD_CONFIG
from runtime.health import Finding
from runtime.tasks import Supervisor


class BGP(Feature):
    gates = ("BGPPolicy",)

    @classmethod
    async def clean_up_disabled(cls, agent: Agent) -> None:
        """Delete BIRD's configuration, which stops a remaining speaker and removes the passwords."""
        await asyncio.to_thread((agent.settings.run_dir / BIRD_CONFIG).unlink, missing_ok=True)

    def __init__(self, agent: Agent) -> None:
        from agent.features.bgp.api import BGPHandlers
        from agent.features.bgp.controller import BGPController

        super().__init__(agent)
        self._controller = BGPController(agent)
        self.api_handlers = BGPHandlers(self._controller).by_path()
        self.metric_collectors = (self._controller.sessions,)

    def start(self, supervisor: Supervisor) -> None:
        self._controller.start(supervisor)

    def findings(self) -> Iterable[Finding]:
        return self._controller.sessions.health.findings()
