"""Keep packets for other members off the Node's default route.

Drop flows rank just below the routes to each member, so they take effect as soon as a route goes. The host's
own packets do not pass through the bridge, so an nftables table drops those.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from ipaddress import collapse_addresses
from urllib.parse import urlsplit

from agent.core.context import Agent
from agent.features.multicluster.flows import GatewayFlows
from agent.features.multicluster.model import Topology
from agent.features.multicluster.owners import KeyedFlows
from agent.features.multicluster.wireguard import DEVICE
from agent.host.hostwatch import HostSubscription
from agent.host.nft import NftError, Table
from agent.host.nft_drops import drop
from apis.antrea.drops import DropReason
from apis.multicluster.guarded import API_PORTS
from runtime.pace import paced
from runtime.workqueue import ReconcileLoop

TABLE = "ip antrea-clusterset"


class RangeGuard:
    """The previous agent's flows and rules stay in effect until the first ``set_topology``."""

    def __init__(self, agent: Agent, flows: GatewayFlows) -> None:
        self.loop = ReconcileLoop(
            "multicluster-guard", self._sync, expected=(NftError, OSError), at_start=False
        )
        self._agent = agent
        self._drops = KeyedFlows(agent.switch.programmer, "guard", flows.guard)
        self._table = Table(TABLE)
        self._topology: Topology | None = None
        agent.host.watch.follow(HostSubscription(self.loop.trigger_now, tables=(self._table,)))

    async def set_topology(self, topology: Topology) -> None:
        """Declare the flows, which the caller commits, and update the table in the background."""
        if topology != self._topology:
            self._topology = topology
            self.loop.trigger_now()
        await self._drops.replace(
            {peer.cluster_id: (topology.guarded_ranges(peer),) async for peer in paced(topology.peers)}
        )

    async def _sync(self) -> None:
        if self._topology is None:
            return
        agent = self._agent
        encrypted = agent.settings.config.multicluster.encrypted
        ports = {*API_PORTS, urlsplit(agent.kube.endpoint.url).port or API_PORTS[0]}
        if rules := await asyncio.to_thread(
            chains, self._topology, encrypted, agent.node.gateway_name, ports
        ):
            await self._table.replace(rules)
        elif await self._table.exists():
            await self._table.remove()


def chains(topology: Topology, encrypted: bool, gateway: str, api_ports: Iterable[int]) -> str:
    """Return the table's chains, or "" if the host needs none.

    Without encryption, the host may reach a connected member over a network that routes its Pods. A range can
    contain gateways or an API server. Those stay reachable, or the Node could never learn of a new path.
    """
    peers = [peer for peer in topology.peers if encrypted or not topology.reaches(peer)]
    ranges = collapse_addresses(each for peer in peers for each in topology.guarded_ranges(peer))
    if not (dropped := ", ".join(map(str, ranges))):
        return ""
    gateways = ", ".join(sorted({str(each.gateway_ip) for peer in peers for each in peer.gateways}))
    lines = (
        "type filter hook postrouting priority 300; policy accept;",
        f"ip daddr != {{ {dropped} }} accept",
        *([f"ip daddr {{ {gateways} }} accept"] if gateways else ()),
        f"tcp dport {{ {', '.join(map(str, sorted(api_ports)))} }} accept",
        f'oifname != {{ "lo", "{gateway}", "{DEVICE}" }} {drop(DropReason.UNREACHABLE_CLUSTER)}',
    )
    return "\n    ".join(("  chain leaving {", *lines)) + "\n  }\n"


async def remove_guard() -> None:
    if await (table := Table(TABLE)).exists():
        await table.remove()
