"""The Traceflow agent feature, which reports a packet's path through this Node."""

from __future__ import annotations

from functools import partial

from agent.core.context import Agent
from agent.core.feature import Feature
from agent.core.providers import BridgingProvider, EgressProvider
from agent.datapath.openflow.packetins import Category
from agent.features.traceflow.controller import Traceflows
from agent.features.traceflow.deciders import RuleLookup
from agent.features.traceflow.flows import TraceflowFlows
from agent.features.traceflow.observations import Observer
from agent.features.traceflow.ports import port_fault
from agent.net.model import IPAddress
from runtime.tasks import Supervisor


class Traceflow(Feature):
    gates = ("Traceflow",)

    def __init__(self, agent: Agent) -> None:
        super().__init__(agent)
        node, switch, egress = agent.node, agent.switch, agent.find(EgressProvider)
        egresses = egress.egresses if egress is not None else None
        observer = Observer(
            node,
            switch.programmer.layout,
            agent.interfaces,
            RuleLookup(switch.ids, agent.policies),
            self._is_pod,
            egresses,
            partial(port_fault, switch.bridge, agent.interfaces, node),
        )
        self._traceflows = Traceflows(
            agent.kube,
            node,
            switch.programmer,
            TraceflowFlows(switch.programmer, node),
            agent.interfaces,
            observer,
            lambda: agent.services.cluster_ips.networks,
            egresses.caught_up if egresses is not None else None,
        )
        switch.packet_ins.on(Category.TRACEFLOW, self._traceflows.handle)

    def _is_pod(self, ip: IPAddress) -> bool:
        if (bridging := self.agent.find(BridgingProvider)) and bridging.is_pool_ip(ip.packed):
            return True
        known = (cidr for facts in (self.agent.nodes.known or {}).values() for cidr in facts.pod_cidrs)
        return any(
            ip.version == cidr.version and ip in cidr for cidr in (*self.agent.settings.pod_cidrs, *known)
        )

    def start(self, supervisor: Supervisor) -> None:
        supervisor.start("traceflows-watch", self._traceflows.reflector.run)
        supervisor.start("traceflows", self._traceflows.run)
