"""Layer 7 rules: HTTP by host, method and path, TLS by server name."""

from __future__ import annotations

from agent.feature import Feature
from agent.layer7 import links
from agent.shared import Agent
from runtime.tasks import Supervisor


class Layer7(Feature):
    gates = ("L7NetworkPolicy",)

    @classmethod
    async def tidy(cls, agent: Agent) -> None:
        await links.remove(agent.switch.bridge, agent.host)

    def __init__(self, agent: Agent) -> None:
        from agent.layer7.engine import Engine
        from agent.layer7.inspection import Inspection, VlanIds
        from agent.layer7.settings import EventLog

        super().__init__(agent)
        settings, switch = agent.settings, agent.switch
        self._engine = Engine(
            settings.run_dir / "suricata",
            EventLog(settings.audit_log.parent / "l7engine"),
            prepare=lambda: links.ensure(switch.bridge, agent.host, agent.node.mtu),
            intact=lambda: links.intact(switch.bridge, agent.host),
            on_change=agent.policies.reconsider,
        )
        vlans = VlanIds(settings.run_dir / "layer7-vlans")
        self._inspection = Inspection(switch.programmer, switch.ids, vlans, self._engine)
        agent.interfaces.subscribe(self._inspection.follow_pod)
        switch.policies.on_layer7 = self._inspection.follow_rule
        agent.policies.reconciler.uninspected = self._inspection.trouble

    def start(self, supervisor: Supervisor) -> None:
        supervisor.start("suricata", self._engine.run)

    def forget(self) -> None:
        self._inspection.forget_unused()
