"""Network policies: the rules of this node's pods and of the node itself, and the packets that they stop."""

from __future__ import annotations

from agent.config import Settings
from agent.feature import Feature
from agent.figures import AgentCollector
from agent.packets import resolver
from agent.packets.handling import PacketHandling, audit_file
from agent.packets.podnames import PodNames
from agent.shared import Agent
from runtime.tasks import Supervisor


class NetworkPolicies(Feature):
    """Kubernetes' policies are enforced whatever the gates say."""

    gates = ("AntreaPolicy", "NodeNetworkPolicy")
    on_external_nodes = True

    @classmethod
    def wanted(cls, settings: Settings) -> bool:
        return True

    def __init__(self, agent: Agent) -> None:
        super().__init__(agent)
        self._policies, self._switch = agent.policies, agent.switch
        self._names = PodNames(agent.kube, lambda: (agent.nodes.known or {}).values())
        self._packets = PacketHandling(
            agent.switch.packet_ins,
            agent.switch.programmer,
            agent.interfaces,
            agent.switch.policies.told,
            agent.policies,
            audit_file(agent.settings),
            resolver.server(agent.settings.config.dns_server_override),
            self._names.get,
        )
        self.figures = [
            AgentCollector(agent.interfaces, agent.policies, agent.switch.programmer, self._packets)
        ]
        agent.api.api.health.add(
            "watcher",
            lambda: None if agent.policies.connected else "the controller is not connected",
            live=False,
        )

    async def restore(self) -> None:
        self._packets.start(self.agent.supervisor)
        await self._policies.restore()
        self._policies.start(self.agent.supervisor)
        await self._policies.wait_for_state()

    def start(self, supervisor: Supervisor) -> None:
        supervisor.start("pod-names", self._names.run)
        self._policies.start_reconciling(supervisor)
        self.agent.rules.start(supervisor, self.agent.host, self._policies.reconsider)

    async def known(self) -> None:
        if not self._policies.disk.has_state:
            await self._policies.synced.wait()  # nobody here knows what the rules in the switch are good for

    def forget(self) -> None:
        self._switch.ids.retain({rule.id for rule in self._policies.reconciler.installed})
        self._switch.priorities.forget_unused()
