"""Encrypt the tunnels between gateways with WireGuard.

Tunnels end at addresses of antrea-mc-wg0. Towards a translated peer, that is the network address of the
Service CIDR (Antrea v2.7). Direct peers need one address per gateway: see ``tunnel_address``.
"""

from __future__ import annotations

import socket
from collections.abc import Callable, Mapping
from ipaddress import IPv4Address, IPv4Network

from pyroute2 import IPRoute

from agent.config import AgentConfig
from agent.config.multicluster import WIREGUARD_PORT
from agent.features.multicluster.model import LocalGateway, Topology
from agent.host import wireguard
from agent.host.hostwatch import HostSubscription
from agent.host.netlink import Netlink
from agent.host.nft import Table
from agent.host.nft_drops import drop
from agent.net.model import NodeConfig
from agent.net.mtu import wireguard_mtu
from agent.net.wellknown import TUNNEL_PORTS
from apis.antrea.drops import DropReason
from apis.multicluster.tunnels import TUNNEL_RANGE, tunnel_address

DEVICE = "antrea-mc-wg0"
TABLE = "ip antrea-multicluster"
_PROTOCOL = 4  # of routes: static


def translated_address(gateway: LocalGateway) -> IPv4Address:
    """Return the tunnel endpoint and NAT source towards translated peers."""
    return gateway.service_cidr[0] if gateway.service_cidr else tunnel_address(gateway.gateway_ip)


class GatewayEncryption:
    """Maintains the device, and nftables rules that drop the tunnel packets that bypass it.

    The methods raise NetlinkError, NftError, OSError or TimeoutError.
    """

    def __init__(
        self, config: AgentConfig, node: NodeConfig, host: Netlink, on_disturbed: Callable[[], None]
    ) -> None:
        self.public_key = ""
        self._host = host
        self._port = config.multicluster.wire_guard.port or WIREGUARD_PORT
        self._mtu = wireguard_mtu(node.mtu, config.tunnel_type, node.transport_ips)
        port = TUNNEL_PORTS.get(config.tunnel_type)
        self._tunnel = f"udp dport {config.tunnel_port or port}" if port else "meta l4proto gre"
        self._table = Table(TABLE)
        self._watched = host.watch.follow(
            HostSubscription(on_disturbed, tables=(self._table,), routes=_PROTOCOL)
        )
        self._guarded: set[IPv4Address] = set()
        self._peers: dict[str, wireguard.Peer] = {}

    async def guard(self, topology: Topology) -> None:
        """Install the rules for a topology. Call it before flows use the topology's addresses."""
        if topology.own is None:
            return
        # Former addresses stay: flows may still use them.
        self._guarded |= {each.tunnel_ip for peer in topology.peers for each in peer.gateways}
        outside = sorted(ip for ip in self._guarded if ip not in TUNNEL_RANGE)
        addresses = ", ".join(map(str, (TUNNEL_RANGE, *outside)))
        await self._table.replace(
            "".join(
                f"  chain {hook} {{\n    type filter hook {hook} priority 300; policy accept;\n"
                f'    ip {address} {{ {addresses} }} {self._tunnel} {device} != "{DEVICE}" '
                f"{drop(DropReason.UNENCRYPTED)}\n  }}\n"
                for hook, address, device in (
                    ("postrouting", "daddr", "oifname"),
                    ("input", "saddr", "iifname"),
                )
            )
        )

    async def configure(self, topology: Topology) -> None:
        """Configure the device on a gateway Node. Raises ConfigurationError if the kernel lacks WireGuard."""
        if (own := topology.own) is None:
            return
        peers, routes = {}, {}
        for peer in topology.served_peers:
            source = tunnel_address(own.gateway_ip) if peer.direct else translated_address(own)
            for gateway in peer.gateways:
                allowed = frozenset({IPv4Network(gateway.tunnel_ip)})
                peers[gateway.public_key] = wireguard.Peer(gateway.gateway_ip, allowed)
                routes[gateway.tunnel_ip] = source
        await self._host.run(lambda ipr: self._configure(ipr, peers, routes))

    def _configure(
        self, ipr: IPRoute, peers: dict[str, wireguard.Peer], routes: Mapping[IPv4Address, IPv4Address]
    ) -> None:
        sources = set(routes.values())
        present = {
            IPv4Address(each.get("address"))
            for index in ipr.link_lookup(ifname=DEVICE)
            for each in ipr.get_addr(index=index, family=socket.AF_INET)
        }
        index, self.public_key = wireguard.make(ipr, sources, self._mtu, self._port, DEVICE)
        self._watched.links = frozenset({index})
        changed = [key for key, peer in peers.items() if self._peers.get(key) != peer]
        wireguard.set_peers(peers, changed, self._port, DEVICE)
        self._peers = peers
        for target, source in routes.items():
            ipr.route("replace", dst=f"{target}/32", oif=index, prefsrc=str(source), proto=_PROTOCOL)
        for route in list(ipr.get_routes(family=socket.AF_INET, oif=index, proto=_PROTOCOL)):
            if route["dst_len"] == 32 and IPv4Address(route.get("dst")) not in routes:
                ipr.route("del", dst=f"{route.get('dst')}/32", oif=index)
        for address in present - sources:
            ipr.addr("del", index=index, address=str(address), prefixlen=32)


async def remove_encryption(host: Netlink) -> None:
    """Delete the device, its routes and the rules. Call it when no flow uses them any more."""
    if await (table := Table(TABLE)).exists():
        await table.remove()
    if indexes := await host.run(lambda ipr: ipr.link_lookup(ifname=DEVICE)):
        await host.run(lambda ipr: ipr.link("del", index=indexes[0]))
