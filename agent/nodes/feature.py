"""The way to the pods of other nodes: routes, tunnels, flows."""

from __future__ import annotations

from agent.feature import Feature
from agent.nodes.underlay import remove_underlay
from agent.pipeline.client import Moment
from agent.shared import Agent
from client.reflector import Reflector
from client.resources import NODES
from runtime import log
from runtime.tasks import Supervisor
from runtime.timeouts import wait_for

logger = log.get("agent")

PATIENCE = 60.0  # seconds without the other nodes before it is said that nothing can be removed


class Peers(Feature):
    def __init__(self, agent: Agent) -> None:
        super().__init__(agent)
        if (underlay := agent.underlay) is not None:
            restoration = agent.switch.programmer.restoration
            restoration.on(Moment.BEFORE_FLOWS, "the tunnels' way out", underlay.restore)
            agent.api.api.health.add("tunnel", lambda: underlay.problem, live=False)

    async def restore(self) -> None:
        if self.agent.underlay is not None:
            self.agent.supervisor.start("underlay", self.agent.underlay.run)

    def start(self, supervisor: Supervisor) -> None:
        if self.agent.underlay is None:
            supervisor.start("no-underlay", lambda: remove_underlay(self.agent.switch.database))
        supervisor.start("peers-watch", Reflector(self.agent.kube, NODES.path(), self.agent.nodes).run)
        supervisor.start("peers", self.agent.nodes.run)

    async def known(self) -> None:
        """Without the Kubernetes API the peers stay unknown, and their flows stay: fail static."""
        synced = self.agent.nodes.synced
        try:
            await wait_for(synced.wait(), PATIENCE)
        except TimeoutError:
            logger.warning(
                "The peers are not known yet: what earlier agents left in the switch stays until they are"
            )
            await synced.wait()

    async def datapath_is_back(self) -> None:
        self.agent.nodes.datapath_restarted()
