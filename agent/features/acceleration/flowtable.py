"""Offload established connections between local and remote Pods to an nftables flowtable.

Their packets go straight from the transport device to the gateway and back, skipping the host's routing and
netfilter hooks. They still pass through OVS, which enforces policies and counts them for flow export.
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Collection, Iterable

from pyroute2 import IPRoute

from agent.core.nodes.controller import NodeController
from agent.host.gateway import link_index
from agent.host.hostwatch import HostSubscription
from agent.host.netlink import Netlink
from agent.host.nft import NftError, Table
from agent.host.transport import transport_devices
from agent.net.model import NodeConfig, RemoteNode
from agent.net.traffic import Path, path_to
from agent.net.wellknown import FLOWTABLE
from runtime import log
from runtime.health import Severity
from runtime.workqueue import ReconcileLoop

logger = log.get(__name__)

RESYNC = 60.0  # seconds
COOLDOWN = 1.0  # minimum seconds between passes
_PROBE = """\
  flowtable probe { hook ingress priority 0; devices = { lo }; }
  chain probe { type filter hook forward priority 0; meta l4proto tcp flow add @probe; }
"""


class Flowtable:
    """Maintains the flowtable in a table of its own, so that a kernel without one loses no other rule."""

    def __init__(self, node: NodeConfig, nodes: NodeController, netlink: Netlink) -> None:
        self._node = node
        self._nodes = nodes
        self._netlink = netlink
        self._table = Table(FLOWTABLE)
        self._loop = ReconcileLoop(
            "flowtable",
            self._reconcile,
            expected=(LookupError, NftError, OSError),
            resync=RESYNC,
            cooldown=COOLDOWN,
            severity=Severity.WARNING,
        )
        self._watch = netlink.watch.follow(HostSubscription(self._loop.trigger, tables=(self._table,)))
        nodes.on_change(self._loop.trigger)

    async def run(self) -> None:
        """Reconcile until cancelled. Return at once if the kernel has no flowtables."""
        try:
            await Table(f"{FLOWTABLE}-probe").check(_PROBE)
        except NftError as error:
            logger.info(
                "hostNetworkAcceleration has no effect: it needs the kernel modules nf_flow_table_inet and "
                "nft_flow_offload (%s)",
                error,
            )
            return
        await self._nodes.synced.wait()
        await self._loop.run()

    async def _reconcile(self) -> None:
        devices = await self._netlink.run(self._find_devices)
        peers = await self._nodes.peers()
        await self._table.replace(await asyncio.to_thread(chains, self._node, devices, peers.values()))

    def _find_devices(self, ipr: IPRoute) -> set[str]:
        """Return the transport devices' names. Raises LookupError."""
        gateway = link_index(ipr, self._node.gateway_name)
        indexes = transport_devices(ipr, self._node.transport_ips, gateway).values()
        if not indexes:
            raise LookupError("no network device has the Node's transport address")
        self._watch.links = frozenset((gateway, *indexes))
        return {socket.if_indextoname(index) for index in indexes}


def chains(node: NodeConfig, devices: Collection[str], peers: Iterable[RemoteNode]) -> str:
    """Return the table's content. Both hooks run late, so that other tables can drop or redirect first."""
    routed = [
        cidr for peer in peers for cidr in peer.pod_cidrs if path_to(node, peer, cidr) is not Path.TUNNEL
    ]
    gateway, uplinks = f'"{node.gateway_name}"', ", ".join(f'"{name}"' for name in sorted(devices))
    lines = [
        f"  flowtable pods {{ hook ingress priority 100; devices = {{ {gateway}, {uplinks} }}; }}",
        "  chain forward {",
        "    type filter hook forward priority 400; policy accept;",
        "    meta l4proto != { tcp, udp } accept",
        # Later hooks label translated packets for policies (``agent.host.hostrules``).
        "    ct status snat,dnat accept",
    ]
    for local in node.pod_cidrs:
        family = "ip" if local.version == 4 else "ip6"
        if remote := ", ".join(sorted(str(cidr) for cidr in routed if cidr.version == local.version)):
            for match in (
                f"iifname {gateway} oifname {{ {uplinks} }} {family} saddr {local} {family} daddr",
                f"oifname {gateway} iifname {{ {uplinks} }} {family} daddr {local} {family} saddr",
            ):
                lines.append(f"    {match} {{ {remote} }} ct state established counter flow add @pods")
    return "".join(f"{line}\n" for line in (*lines, "  }"))
