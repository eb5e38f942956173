"""Connect br-int to the physical network without taking the Node's interface from the kernel.

    network ─▶ eth0 ─┬▶ the Node's own stack
                     └▶ copies of ARP broadcasts and of frames for pool Pods ─▶ veth pair ─▶ br-int
    network ◀─ eth0 ◀─ veth pair ◀─ br-int

The interface only becomes promiscuous, so the Node needs neither the agent nor OVS to stay reachable
(invariant 13). Pool Pods share a MAC prefix, so the nftables rules do not change when a Pod starts.
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import Mapping

from pyroute2 import IPRoute

from agent.core.context import Agent
from agent.core.ippools import PoolAddress, PoolError
from agent.datapath.ovs import commands
from agent.datapath.ovs.database import DatabaseError
from agent.datapath.ovs.ports import TYPE, UPLINK_OFPORT
from agent.datapath.ports import close_port
from agent.features.antreaipam.flows import TAGGING_OFPORT, WIRE_OFPORT
from agent.features.antreaipam.routes import set_routes
from agent.host import veth
from agent.host.arp_probe import answers_arp
from agent.host.gateway import link_index
from agent.host.hostwatch import HostSubscription
from agent.host.nft import NftError, Table
from agent.host.nft_drops import DISCARD_COPY
from agent.host.offload import disable_checksum_offload
from agent.host.transport import transport_devices
from agent.net.model import IPAddress, IPNetwork
from agent.net.traffic import next_hop
from agent.net.wellknown import BRIDGING_PORT, POOL_MAC_PREFIX
from runtime.workqueue import ReconcileLoop

TABLE = "netdev antrea-bridging"
HOST_END = "antrea-wire-k"
UPLINK_PORT, TAGGING_PORT = "antrea-to-vlan", "antrea-vlan"
SETUP_TIMEOUT = 10.0  # seconds that a new Pod waits for the uplink
_PROMISCUOUS = 0x100  # IFF_PROMISC
_ETHERNET = 1  # ARPHRD_ETHER
_PORTS = (  # name, number, and the peer of a patch port
    (BRIDGING_PORT, WIRE_OFPORT, ""),
    (UPLINK_PORT, UPLINK_OFPORT, TAGGING_PORT),
    (TAGGING_PORT, TAGGING_OFPORT, UPLINK_PORT),
)
_NO_FLOODING = {"trunks": [4095]}  # a reserved VLAN ID, so that the NORMAL action skips the port
_EXPECTED = (DatabaseError, LookupError, NftError, OSError)


class Uplink:
    """Maintains the veth pair, its OVS ports and the nftables table."""

    def __init__(self, agent: Agent) -> None:
        self._agent = agent
        self._table = Table(TABLE)
        self._device = ""
        self._alias = ""  # of BRIDGING_PORT; kept in case the link is deleted
        self._ready = asyncio.Event()
        self._problem = "it is not set up yet"
        self.loop = ReconcileLoop(
            "bridging-uplink", self._reconcile, expected=_EXPECTED, resync=60, cooldown=0.5
        )
        self._watched = agent.host.watch.follow(
            HostSubscription(self.loop.trigger_now, addresses=True, tables=(self._table,))
        )
        agent.nodes.on_change(self.loop.trigger)
        agent.switch.database.subscribe(self._on_database)

    def _on_database(self) -> None:
        if not all(self._agent.switch.bridge.port(name) for name, _, _ in _PORTS):
            self.loop.trigger()

    async def run(self) -> None:
        await self._agent.host.watch.start()
        await self.loop.run()

    async def is_address_used(self, address: PoolAddress) -> bool:
        """Return whether a Node or another host has the address. Raises PoolError and OSError."""
        try:
            async with asyncio.timeout(SETUP_TIMEOUT):
                await self._ready.wait()
        except TimeoutError:
            raise PoolError(f"the Node's uplink for bridging mode does not work: {self._problem}") from None
        local = self._agent.local_addresses
        own = address.ip in local.assigned | local.announced
        return own or await answers_arp(self._device, address.ip, address.vlan)

    async def _reconcile(self) -> None:
        host, bridge = self._agent.host, self._agent.switch.bridge
        try:
            exists = bool(await host.run(lambda ipr: ipr.link_lookup(ifname=BRIDGING_PORT)))
            if not exists:
                await close_port(bridge, BRIDGING_PORT)
            self._device, self._watched.links = await host.run(lambda ipr: self._configure(ipr, exists))
            await self._ensure_ports()
            # Until the Nodes are listed, the previous agent's table has the better next hops.
            if self._agent.nodes.known is not None or not await self._table.exists():
                await self._table.replace(chains(self._device, await self._next_hops(), bridge.userspace))
        except _EXPECTED as error:
            self._problem = str(error)
            self._ready.clear()
            raise
        self._ready.set()

    def _configure(self, ipr: IPRoute, exists: bool) -> tuple[str, frozenset[int]]:
        """Set up the links. Return the name of the Node's interface, and the indexes of all three."""
        node = self._agent.node
        index = transport_devices(ipr, node.transport_ips, link_index(ipr, node.gateway_name)).get(4)
        device = ipr.get_links(index)[0] if index else None
        if device is None or device["ifi_type"] != _ETHERNET:
            raise LookupError("no Ethernet interface has the Node's IPv4 address: set transportInterface")
        name, indexes = str(device.get("ifname")), {device["index"]}
        if not exists:
            ipr.link("add", ifname=BRIDGING_PORT, kind="veth", peer=HOST_END)
        for end in (BRIDGING_PORT, HOST_END):
            (link,) = ipr.link("get", ifname=end)
            indexes.add(link["index"])
            if link.get("mtu") != device.get("mtu") or link["state"] != "up":
                veth.keep_kernel_out(end)
                ipr.link("set", index=link["index"], mtu=device.get("mtu"), state="up")
        if node.userspace_datapath:  # it neither completes checksums nor splits large segments
            disable_checksum_offload(HOST_END)
        # The alias records which interface to restore when bridging mode is removed.
        (port,) = ipr.link("get", ifname=BRIDGING_PORT)
        is_promiscuous = device["flags"] & _PROMISCUOUS
        self._alias = (port.get("ifalias") or self._alias) if is_promiscuous else name
        if self._alias != (port.get("ifalias") or ""):
            ipr.link("set", index=port["index"], ifalias=self._alias)
        if not is_promiscuous:
            ipr.link("set", index=index, flags=_PROMISCUOUS, change=_PROMISCUOUS)
        return name, frozenset(indexes)

    async def _ensure_ports(self) -> None:
        bridge = self._agent.switch.bridge
        for name, ofport, peer in _PORTS:
            if (port := bridge.port(name)) is None or port.ofport != ofport:
                columns: dict[str, object] = {"type": "", "ofport_request": [ofport]}
                if peer:
                    columns |= {"type": "patch", "options": {"peer": peer}}
                await bridge.database.transact(
                    commands.ensure_port(bridge.name, name, columns, {TYPE: "uplink"}, _NO_FLOODING)
                )
        await bridge.wait_ofport(BRIDGING_PORT)

    async def _next_hops(self) -> dict[IPNetwork, IPAddress]:
        return {
            cidr: hop
            for peer in (await self._agent.nodes.peers()).values()
            for cidr in peer.pod_cidrs
            if cidr.version == 4 and (hop := next_hop(self._agent.node, peer, cidr)) is not None
        }


def chains(device: str, next_hops: Mapping[IPNetwork, IPAddress], userspace: bool) -> str:
    """Return the table's chains. ``next_hops`` has the Pod CIDRs of the Nodes in this Node's subnet."""
    if re.search(r'["\\*]', device):
        raise NftError(f"nftables cannot name the interface {device!r}: rename it")
    text = _chain(
        "from-network",
        device,
        f'meta pkttype broadcast meta protocol arp dup to "{HOST_END}"',
        f'meta pkttype other @ll,0,16 0x{POOL_MAC_PREFIX.hex()} dup to "{HOST_END}"',
    )
    rules = [f'fwd to "{device}"']
    if next_hops:
        # Untagged Pods reach those CIDRs even if the router does not know them. The Node's routing cannot
        # be used: its conntrack would see only one direction, and kube-proxy drops such packets.
        hops = ", ".join(sorted(f"{cidr} : {hop}" for cidr, hop in next_hops.items()))
        text += "  map next-hops {\n    typeof ip daddr : ip daddr; flags interval;\n"
        text += f"    elements = {{ {hops} }}\n  }}\n"
        rules.insert(0, f'ether type ip fwd ip to ip daddr map @next-hops device "{device}"')
    text += _chain("to-network", HOST_END, *rules)
    if userspace:  # OVS reads copies; drop the originals
        text += _chain("copied", BRIDGING_PORT, DISCARD_COPY)
    return text


def _chain(name: str, device: str, *rules: str) -> str:
    head = f'type filter hook ingress device "{device}" priority 0; policy accept;'
    return f"  chain {name} {{\n" + "".join(f"    {line}\n" for line in (head, *rules)) + "  }\n"


async def remove_uplink(agent: Agent) -> None:
    """Remove the host state of bridging mode. BRIDGING_PORT goes last: it shows that work remains."""

    def restore_links(ipr: IPRoute) -> None:
        set_routes(ipr, agent.node.gateway_name, ())
        for index in ipr.link_lookup(ifname=BRIDGING_PORT):
            name = ipr.get_links(index)[0].get("ifalias")
            for device in ipr.link_lookup(ifname=name) if name else ():
                ipr.link("set", index=device, flags=0, change=_PROMISCUOUS)
        veth.delete(ipr, BRIDGING_PORT)

    await Table(TABLE).remove()
    await agent.host.run(restore_links)
    for port in (UPLINK_PORT, TAGGING_PORT, BRIDGING_PORT):
        await agent.switch.bridge.delete_port(port)
