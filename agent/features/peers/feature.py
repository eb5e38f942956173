"""The agent feature that maintains routes, tunnels and flows to other Nodes' Pods."""

from __future__ import annotations

from agent.core.context import Agent
from agent.core.feature import Feature
from agent.core.nodes.source import NodeSource
from agent.datapath.pipeline.client import Moment
from agent.datapath.underlay import remove_underlay
from agent.features.peers import restored
from agent.features.peers.masquerading import MasqueradedConnections
from agent.features.peers.released import ReleasedPodCIDRs
from agent.host import hostrules
from runtime import log
from runtime.health import Finding
from runtime.tasks import OnCrash, Supervisor
from runtime.timeouts import wait_for

logger = log.get("agent")

PATIENCE = 60.0  # seconds before warning that Nodes have not synced


class Peers(Feature):
    starts_early = True
    host_tables = (hostrules.TABLE,)

    def __init__(self, agent: Agent) -> None:
        super().__init__(agent)
        self._source = NodeSource(agent.kube, agent.nodes, agent.nodes.cluster_size)
        agent.policies.watcher.nodes = self._source
        connections = MasqueradedConnections(
            agent.conntrack, agent.node, lambda: agent.local_addresses.assigned
        )
        agent.nodes.host_rules.on_masquerading = connections.note_change
        if (underlay := agent.underlay) is not None:
            restoration = agent.switch.programmer.restoration
            restoration.on(Moment.BEFORE_FLOWS, "the tunnels' way out", underlay.restore)
            if agent.needs_underlay:
                agent.api.api.health.add("tunnel", lambda: underlay.problem, live=False)

    def findings(self) -> list[Finding]:
        return self.agent.nodes.host_rules.table.gaps.findings()

    async def restore(self) -> None:
        if self.agent.underlay is not None:
            self.agent.supervisor.start("underlay", self.agent.underlay.run)

    def switch_is_empty(self) -> None:
        programmer, synced = self.agent.switch.programmer, self.agent.nodes.synced
        if programmer.restoration.restored and not synced.is_set():
            restored.pause(programmer)

    def start(self, supervisor: Supervisor) -> None:
        if self.agent.underlay is None:
            supervisor.start("no-underlay", lambda: remove_underlay(self.agent.switch.database))
        if not self.agent.node.no_snat:
            released = ReleasedPodCIDRs(self.agent.switch.programmer)
            self.agent.nodes.on_released = released.hold
            supervisor.start("released-pod-cidrs", released.expiry.run)
        supervisor.start("peers-watch", self._source.run)
        supervisor.start("peers", self.agent.nodes.run)
        programmer, synced = self.agent.switch.programmer, self.agent.nodes.synced
        supervisor.start("restored-connections", lambda: restored.resume(programmer, synced), OnCrash.REPORT)

    async def wait_synced(self) -> None:
        """Wait indefinitely for Nodes to sync, so that existing flows survive an API outage."""
        synced = self.agent.nodes.synced
        try:
            await wait_for(synced.wait(), PATIENCE)
        except TimeoutError:
            logger.warning("Nodes have not synced yet; keeping the previous agent's flows until they have")
            await synced.wait()

    async def on_ovs_restart(self) -> None:
        self.agent.nodes.datapath_restarted()
