"""Tunnels of Open vSwitch's userspace datapath, over a network that stays the kernel's.

    pod ─▶ br-int ─▶ tunnel ─▶ antrea-underlay ─▶ the kernel's routes ─▶ eth0 ─▶ other nodes
    pod ◀─ br-int ◀─ tunnel ◀─ antrea-underlay ◀─ nftables at eth0's ingress ◀──┘

The userspace datapath sends a tunnel's packets only through a bridge of its own. With the node's address and
interface on such a bridge, a node without vswitchd would be a node without network. So the bridge has nothing
but the device through which it reaches the kernel, and the kernel does what it does for everybody: it finds
routes and neighbours. Packets leave with the node's address and arrive as they came, so that peers see no
difference.

    leaving     OVS sends from one end of the device to the other, which is the kernel. A flow gives packets
                the node's address; ``accept_local`` lets the kernel forward what seems to come from itself
    arriving    the kernel would keep what is for the node's address. A rule at the ingress of the device that
                has it hands tunnels' packets to OVS, which knows addresses and MACs of all the node's devices
"""

from __future__ import annotations

import asyncio
import contextlib
import ipaddress
from collections.abc import Collection, Iterable
from pathlib import Path

from pyroute2 import IPRoute

from agent.model import IPAddress, NodeConfig
from agent.nodes.gateway import configure_gateway, link_index
from agent.nodes.hostrules import UNDERLAY as DEVICE
from agent.nodes.hostwatch import Concern
from agent.nodes.netlink import Netlink
from agent.nodes.nft import NftError, Table
from agent.nodes.transport import transport_devices
from agent.openflow.codec import actions as a
from agent.openflow.codec import descriptions
from agent.openflow.codec import fields as f
from agent.openflow.codec import match as m
from agent.openflow.codec.flow import Flow
from agent.openflow.codec.messages import FlowCommand, flow_desc_request, flow_mod
from agent.openflow.connection import Connection, OpenFlowError
from agent.ovs import commands
from agent.ovs.bridge import PROTOCOLS, OVSBridge
from agent.ovs.database import Database, DatabaseError
from agent.pipeline import unixctl
from runtime import log
from runtime.backoff import Backoff

logger = log.get(__name__)

TABLE = f"netdev {DEVICE}"
MAC = "aa:bb:cc:dd:ee:f0"  # nobody but Open vSwitch and this node's kernel sees it
# Both ends have an address on the device, by IP version: Open vSwitch the first, the kernel the second.
ENDS = {
    4: (ipaddress.ip_interface("169.254.0.245/30"), ipaddress.ip_interface("169.254.0.246/30")),
    6: (ipaddress.ip_interface("fe80::a:245/64"), ipaddress.ip_interface("fe80::a:246/64")),
}
_SYSCTLS = {
    4: (("accept_local", "1"), ("rp_filter", "2"), ("forwarding", "1")),
    6: (("disable_ipv6", "0"), ("accept_ra", "0"), ("forwarding", "1")),
}
# To OVS a route of ours counts as if it were 32 bits longer: these come before all of the kernel's. With IPv6
# that takes a route for each address.
_EVERYWHERE = ("0.0.0.0/1", "128.0.0.0/1")
_REFUSALS = (
    DatabaseError, LookupError, NftError, OpenFlowError, OSError, TimeoutError, unixctl.UnixctlError,
)  # fmt: skip
_MAC_LENGTH = len("00:00:00:00:00:00")
PORTS = {"geneve": 6081, "vxlan": 4789}
RESYNC = 60.0  # seconds between looks without any event
PACE = 0.1  # seconds between two looks, at least


class Underlay:
    """``run`` it where the userspace datapath has a tunnel. ``problem`` says why no packet can cross one."""

    def __init__(
        self,
        node: NodeConfig,
        database: Database,
        netlink: Netlink,
        tunnel_type: str = "geneve",
        tunnel_port: int = 0,
    ) -> None:
        self._node = node
        self._database = database
        self._bridge = OVSBridge(database, DEVICE, datapath_type="netdev")
        self._netlink = netlink
        self._kind = tunnel_type, tunnel_port
        self._table = Table(TABLE)
        self._addresses: set[IPAddress] = set()  # that need a route of their own
        self._peers: set[IPAddress] = set()  # those of them that are other nodes'
        self._others: set[IPAddress] = set()  # and those that are Egress IPs
        self._given_up: set[IPAddress] = set()  # that may still have one
        # Changes of the rules, devices and addresses that tunnels need.
        self._host = netlink.watch.follow(Concern(addresses=True, tables=(self._table,)))
        self._reached = asyncio.Event()
        self._one_at_a_time = asyncio.Lock()
        self.problem: str | None = "the way between Open vSwitch and the node's network is not made yet"

    # Who is at the other end.

    def follow(self, ips: Collection[IPAddress]) -> None:
        """Tunnels lead to these addresses, too, and no longer to those of the last call."""
        self._others = {ip for ip in ips if ip.version == 6}
        self._lead_to(self._peers | self._others)

    def follow_peers(self, ips: Collection[IPAddress]) -> None:
        """Those of all other nodes. Nodes come and go without end, so earlier ones are forgotten."""
        self._peers = {ip for ip in ips if ip.version == 6}
        self._lead_to(self._peers | self._others)

    def _lead_to(self, addresses: set[IPAddress]) -> None:
        if addresses != self._addresses:
            self._given_up = (self._given_up | self._addresses) - addresses
            self._addresses = addresses
            self._reached.clear()
            self._host.notify()

    async def found(self, timeout: float = 1.0) -> None:
        """Waits until packets find their way to all of them, but not for long."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(timeout):
                await self._reached.wait()

    # Keeping it.

    async def run(self) -> None:
        """Never returns; cancel it."""
        await self._netlink.watch.start()
        backoff = Backoff(initial=0.1, maximum=5.0)
        while True:
            complete = await self.reconcile()
            if complete:
                backoff.reset()
            await asyncio.sleep(PACE)
            await self._host.wait(RESYNC if complete else backoff.next())

    async def reconcile(self) -> bool:
        """Makes what is missing. Never raises: whether tunnels work is the result, and why not is
        ``problem``."""
        async with self._one_at_a_time:
            problem = None
            try:
                wanted = self._addresses
                devices = await self._netlink.run(self._find_devices)
                await self._make_device(min(devices.values()))
                await self._table.replace(self._rules(devices))
                await self._tell_vswitchd(wanted)
                await self._remove_routes()
            except _REFUSALS as error:
                problem = str(error) or type(error).__name__
            if problem is not None and problem != self.problem:
                logger.error("No packet can cross a tunnel to another node: %s", problem)
            elif problem is None:
                if self.problem is not None:
                    logger.info("Tunnels reach other nodes through %s", ", ".join(sorted(devices)))
                if wanted is self._addresses:  # each change makes a new set
                    self._reached.set()
            self.problem = problem
            return problem is None

    def _find_devices(self, ipr: IPRoute) -> dict[str, int]:
        """In the netlink thread: the devices that lead to other nodes, and their MTU. Raises LookupError."""
        found = transport_devices(ipr, self._node.transport_ips, link_index(ipr, self._node.gateway_name))
        self._host.links = frozenset((*found.values(), *ipr.link_lookup(ifname=DEVICE)))
        if missing := [str(ip) for ip in self._node.transport_ips if ip.version not in found]:
            raise LookupError(f"no network device has the node's address {' or '.join(missing)}")
        devices = {}
        for index in found.values():
            (link,) = ipr.get_links(index)
            name = str(link.get("ifname"))
            if len(link.get("address") or "") != _MAC_LENGTH:
                raise LookupError(
                    f"the device {name} has no MAC address, and Open vSwitch's userspace datapath needs "
                    "Ethernet: name another one in transportInterface"
                )
            devices[name] = int(link.get("mtu"))
        return devices

    async def _make_device(self, mtu: int) -> None:
        """Raises DatabaseError, LookupError, OSError."""
        bridge = {
            "datapath_type": "netdev",
            "protocols": PROTOCOLS,
            "fail_mode": "secure",
            "other_config": {"hwaddr": MAC},
        }
        port = {"type": "internal", "mtu_request": [mtu]}
        await self._database.transact(commands.ensure_bridge(DEVICE, bridge))
        await self._database.transact(commands.ensure_port(DEVICE, DEVICE, port, {}))
        await self._bridge.wait_ofport(DEVICE)
        await self._netlink.run(lambda ipr: self._configure(ipr, mtu))

    def _configure(self, ipr: IPRoute, mtu: int) -> None:
        link_index(ipr, DEVICE)  # or it is not there yet
        for version in self._versions:
            for key, value in _SYSCTLS[version]:
                path = Path(f"/proc/sys/net/ipv{version}/conf/{DEVICE}/{key}")
                if path.read_text().strip() != value:
                    path.write_text(value)
        configure_gateway(ipr, DEVICE, [end for version in self._versions for end in ENDS[version]], mtu)

    @property
    def _versions(self) -> list[int]:
        return sorted({ip.version for ip in self._node.transport_ips})

    def _rules(self, devices: Iterable[str]) -> str:
        """Egress IPs are addresses of this node as well, on whichever device."""
        kind, port = self._kind
        packets = "meta l4proto gre" if kind == "gre" else f"udp dport {port or PORTS[kind]}"
        return "".join(
            f"  chain ingress{number} {{\n"
            f'    type filter hook ingress device "{device}" priority 0; policy accept;\n'
            f'    fib daddr type local {packets} fwd to "{DEVICE}"\n'
            "  }\n"
            for number, device in enumerate(sorted(devices))
        )

    async def restore(self) -> None:
        """vswitchd was restarted: what it needs for tunnels to work once br-int has its flows. OVSDB may be
        away for a moment longer. Raises where all has to be made anew, which ``run`` does."""
        self._host.notify()
        await self._tell_vswitchd(set(self._addresses))

    async def _tell_vswitchd(self, addresses: Iterable[IPAddress]) -> None:
        """What it does not keep in its database."""
        control = unixctl.socket_of_vswitchd(self._database.run_dir)
        if control is None:
            raise unixctl.UnixctlError(f"no vswitchd runs in {self._database.run_dir}")
        connection = await Connection.open(self._bridge.management_socket)
        try:
            xid = connection.next_xid()
            parts = await connection.collect(xid, flow_desc_request(xid))
            there = {flow.key: flow for part in parts for flow in descriptions.flows(part)}
            for flow in flows(self._node.transport_ips):
                if flow.key not in there or not flow.same_as(there[flow.key]):
                    connection.send(flow_mod(connection.next_xid(), FlowCommand.ADD, flow.key, flow.body))
            await connection.barrier()
        finally:
            await connection.close()
        for version in self._versions:
            kernel = str(ENDS[version][1].ip)
            await unixctl.call(control, "tnl/neigh/set", DEVICE, kernel, MAC)
            routes = _EVERYWHERE if version == 4 else [f"{ip}/128" for ip in addresses]
            for route in routes:
                await unixctl.call(control, "ovs/route/add", route, DEVICE, kernel)

    async def _remove_routes(self) -> None:
        """One that is wanted again meanwhile comes back with the next look, which ``_lead_to`` asks for."""
        control = unixctl.socket_of_vswitchd(self._database.run_dir)
        while control is not None and self._given_up:
            ip = self._given_up.pop()
            with contextlib.suppress(unixctl.Refusal):  # it has none
                await unixctl.call(control, "ovs/route/del", f"{ip}/128")


def flows(node_ips: Iterable[IPAddress]) -> list[Flow]:
    """All of the bridge: it has one port, and everything goes back through it. A tunnel's
    packets that leave go to the device's own MAC address, those that arrive have another device's."""
    back = a.output(a.IN_PORT)
    found = [Flow.of(0, 30, m.match(m.arp()), a.instructions(back))]
    found += [Flow.of(0, 30, m.match(m.icmp(kind, version=6)), a.instructions(back)) for kind in (135, 136)]
    for ip in node_ips:
        source = f.IPV4_SRC if ip.version == 4 else f.IPV6_SRC
        leaving = m.match(m.dl_dst(MAC), m.ip(ip.version))
        found.append(Flow.of(0, 20, leaving, a.instructions(a.set_address(source, ip), back)))
        unicast = m.masked(f.ETH_DST, 0, 1 << 40)
        found.append(Flow.of(0, 10, m.match(unicast, m.ip(ip.version)), a.instructions(back)))
    return found


async def remove_underlay(database: Database) -> None:
    """There are no tunnels, or the kernel's datapath has them: take away what an earlier agent had. Raises
    DatabaseError, NftError, OSError, TimeoutError; then call it again."""
    if database.find("Bridge", DEVICE) is not None:
        # The bridge is how the table is remembered, and without it the table swallows tunnels' packets.
        await Table(TABLE).remove()
        await database.transact(commands.delete_bridge(DEVICE))
