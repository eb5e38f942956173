"""With noEncap, make room for the tunnel's header in the packets of the Pods that an Egress selects."""

from __future__ import annotations

import asyncio

from agent.core.context import Agent
from agent.core.nodes.podmtu import limit_pod
from runtime.tasks import Supervisor
from runtime.workqueue import ReconcileLoop


class PodMTULimits:
    """Gives the default routes of selected Pods the tunnel's MTU, and lifts that limit for the others."""

    def __init__(self, agent: Agent) -> None:
        self._agent = agent
        self._is_limited: dict[str, bool | None] = {}  # by interface; None if a previous agent has set it up
        self._one_at_a_time = asyncio.Lock()
        self._loop = ReconcileLoop("egress-pod-mtu", self.apply)
        agent.policies.on_egress_groups(self._loop.trigger)
        agent.policies.on_state(self._loop.trigger)
        agent.interfaces.subscribe(lambda _: self._loop.trigger())

    def start(self, supervisor: Supervisor) -> None:
        self._is_limited = {pod.name: None for pod in self._agent.interfaces}
        supervisor.start("egress-pod-mtu", self._loop.run)

    async def apply(self) -> None:
        agent, node, policies = self._agent, self._agent.node, self._agent.policies
        async with self._one_at_a_time:
            selected = set[tuple[str, str]]().union(*policies.egress_groups.values())
            knows_groups = policies.synced.is_set() or policies.disk.has_state
            pods = list(agent.interfaces)
            self._is_limited = {pod.name: self._is_limited.get(pod.name, False) for pod in pods}
            for pod in pods:
                limited = pod.key in selected
                if limited != self._is_limited[pod.name] and (limited or knows_groups):
                    await limit_pod(agent.host, pod, node.egress_mtu if limited else node.mtu)
                    self._is_limited[pod.name] = limited
