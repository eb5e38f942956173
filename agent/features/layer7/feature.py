"""Layer 7 rules: HTTP by host, method and path, TLS by server name."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable

from agent.config.limits import SHARED_RESOURCES
from agent.core.context import Agent
from agent.core.feature import Feature
from agent.core.providers import DropCounter
from agent.core.suricata import links
from apis.antrea.drops import DropReason
from runtime.health import Finding
from runtime.tasks import Supervisor


class Layer7(Feature, DropCounter):
    gates = ("L7NetworkPolicy",)

    @classmethod
    async def clean_up_disabled(cls, agent: Agent) -> None:
        await links.remove(agent.switch.bridge, agent.host)

    def __init__(self, agent: Agent) -> None:
        from agent.core.suricata.settings import EventLog
        from agent.features.layer7.engine import Engine
        from agent.features.layer7.inspection import Inspection, VlanIds
        from agent.features.layer7.remote import RemoteSuricata

        super().__init__(agent)
        settings, switch = agent.settings, agent.switch
        directory, logs = settings.run_dir / "suricata", settings.audit_log.parent / "l7engine"
        remote = RemoteSuricata(directory, logs, settings.cni_socket, agent.node.mtu)
        agent.supervisor.start("suricata-lock", remote.claim)  # before the CNI server starts
        self._engine = Engine(
            directory,
            EventLog(logs),
            prepare=lambda: links.ensure(switch.bridge, agent.host, agent.node.mtu),
            intact=lambda: links.intact(switch.bridge, agent.host),
            on_change=agent.policies.reconsider,
            remote=remote,
        )
        vlans = VlanIds(settings.run_dir / "layer7-vlans")
        self._previous_vlans = {vlan for _, vlan in vlans.items()}
        limits = settings.config.namespace_limits
        self._inspection = Inspection(switch.programmer, switch.ids, vlans, self._engine, limits)
        SHARED_RESOURCES.track("layer7_rules", self._inspection.quota.usage)
        agent.interfaces.subscribe(self._inspection.follow_pod)
        switch.policies.on_layer7 = self._inspection.follow_rule
        agent.policies.reconciler.uninspected = self._inspection.trouble

    async def restore(self) -> None:
        await self._engine.inherit(self._previous_vlans)

    def start(self, supervisor: Supervisor) -> None:
        supervisor.start("suricata", self._engine.run)

    def findings(self) -> Iterable[Finding]:
        return self._engine.findings()

    def dropped(self) -> Counter[DropReason]:
        return self._engine.drops.totals

    def drop_stale_state(self) -> None:
        self._inspection.forget_unused()
        self._engine.release_inherited()
