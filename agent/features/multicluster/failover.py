"""Send the traffic for direct peers through the gateways that answer probes.

A plain Node chooses among this cluster's gateways, and a gateway among each peer's. A gateway that is cut off
from a peer sends the traffic through local gateways that still reach it. If nothing answers, all are tried.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator, Sequence
from ipaddress import IPv4Address

from agent.datapath.openflow.codec import fields as f
from agent.datapath.pipeline.client import FlowProgrammer, ProgrammerError
from agent.features.multicluster.flows import GatewayFlows
from agent.features.multicluster.model import Peer, Topology
from agent.features.multicluster.owners import KeyedFlows
from agent.features.multicluster.probes import FAILURE_TIMEOUT, Prober, Target
from runtime import log
from runtime.workqueue import ReconcileLoop

logger = log.get(__name__)


class Failover:
    def __init__(
        self,
        programmer: FlowProgrammer,
        flows: GatewayFlows,
        on_change: Callable[[], None],
        failure_timeout: float = FAILURE_TIMEOUT,
    ) -> None:
        self.topology = Topology(programmer.node.name)
        self.loop = ReconcileLoop(
            "multicluster-failover", self._sync, expected=(ProgrammerError,), at_start=False
        )
        self.prober = Prober(programmer, self.loop.trigger_now, failure_timeout)
        self.settled = asyncio.Event()  # until then, the previous agent's choice stays in effect
        self._programmer = programmer
        self._on_change = on_change
        self._flows = flows
        self._choices = KeyedFlows(programmer, "choice", flows.choice)
        self._silent: set[IPv4Address] = set()

    def set_topology(self, topology: Topology) -> None:
        self.topology = topology
        self.prober.set_targets(list(self._targets()))
        self.loop.trigger_now()

    def _usable(self, targets: Sequence[Target]) -> tuple[IPv4Address, ...]:
        return tuple(sorted(target.address for target in targets if self.prober.is_usable(target)))

    def _detours(self, peer: Peer) -> list[Target]:
        return [Target(each.internal_ip, peer.gateways[0].tunnel_ip) for each in self.topology.other_gateways]

    def _targets(self) -> Iterator[Target]:
        topology = self.topology
        if topology.own or (len(topology.gateways) > 1 and any(peer.direct for peer in topology.peers)):
            yield from (Target(gateway.internal_ip) for gateway in topology.other_gateways)
        for peer in topology.served_peers:
            if peer.answers_probes and peer.gateways:
                yield from _gateways(peer)
                if peer.direct and not self._usable(_gateways(peer)):
                    yield from self._detours(peer)

    async def _sync(self) -> None:
        self.prober.set_targets(list(self._targets()))
        if self.settled.is_set() or all(health.known for health in self.prober.health.values()):
            await self._declare()
            self.settled.set()
            self._log_changes()
            self._on_change()
            await self._programmer.commit()

    async def _declare(self) -> None:
        topology = self.topology
        peers = [peer for peer in topology.peers if peer.direct and peer.gateways]
        choices: list[tuple[IPv4Address, Sequence[IPv4Address], f.Field]] = []
        responders = []
        if topology.own:
            for peer in peers:
                remote = tuple(gateway.tunnel_ip for gateway in peer.gateways)
                usable = self._usable(_gateways(peer))
                responders.append(self._flows.probe_responder(remote[0], answer=bool(usable)))
                choices.append((remote[0], usable or self._usable(self._detours(peer)) or remote, f.IPV4_DST))
        elif peers and topology.gateways:
            local = tuple(gateway.internal_ip for gateway in topology.gateways)
            choices.append((local[0], self._usable([Target(ip) for ip in local]) or local, f.IPV4_SRC))
        self._programmer.set_flows("multicluster/responders", responders)
        await self._choices.replace({choice[0]: choice for choice in choices})

    def _log_changes(self) -> None:
        probed = {
            target.address: health
            for target, health in self.prober.health.items()
            if target == Target(target.address) and health.known
        }
        silent = {address for address, health in probed.items() if not health.usable}
        for address in sorted(silent - self._silent):
            logger.warning("Gateway %s does not answer probes", address)
        for address in sorted((self._silent - silent) & probed.keys()):
            logger.info("Gateway %s answers probes again", address)
        self._silent = silent


def _gateways(peer: Peer) -> list[Target]:
    return [Target(gateway.tunnel_ip) for gateway in peer.gateways]
