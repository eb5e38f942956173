"""Carry the userspace datapath's tunnel traffic over the kernel's network stack.

    pod ─▶ br-int ─▶ tunnel ─▶ antrea-underlay ─▶ the kernel's routes ─▶ eth0 ─▶ other nodes
    pod ◀─ br-int ◀─ tunnel ◀─ antrea-underlay ◀─ nftables at eth0's ingress ◀──┘

The userspace datapath can send tunnel packets only through an OVS bridge. Moving the Node's interface and IP
to that bridge would cut the Node off whenever vswitchd is down. The bridge therefore has only an internal
port, and the kernel does the routing and neighbor resolution. Peers see no difference.

- Outbound: a flow sets the source to the Node's IP, and ``accept_local`` lets the kernel forward the packet.
- Inbound: an ingress rule on the transport device redirects tunnel packets to OVS before local delivery. OVS
  knows the IPs and MACs of all the Node's devices.

With AF_XDP, both directions use a veth pair (``uplink.py``) in place of the internal port.
"""

from __future__ import annotations

import asyncio
import contextlib
import ipaddress
from collections.abc import Collection, Iterable
from typing import Any

from pyroute2 import IPRoute

from agent.datapath import fixed_flows, uplink
from agent.datapath.openflow.codec import actions as a
from agent.datapath.openflow.codec import fields as f
from agent.datapath.openflow.codec import match as m
from agent.datapath.openflow.codec.flow import Flow
from agent.datapath.openflow.connection import Connection, OpenFlowError
from agent.datapath.ovs import commands
from agent.datapath.ovs.bridge import PROTOCOLS, OVSBridge
from agent.datapath.ovs.database import Database, DatabaseError
from agent.datapath.ovs.ports import UPLINK_OFPORT
from agent.datapath.pipeline import unixctl
from agent.datapath.ports import close_port
from agent.datapath.repairs import Repairs
from agent.host.gateway import configure_gateway, link_index, write_settings
from agent.host.hostrules import UNDERLAY as DEVICE
from agent.host.hostrules import underlay_device
from agent.host.hostwatch import HostSubscription
from agent.host.linkstates import link_states
from agent.host.netlink import Netlink
from agent.host.nft import NftError, Table
from agent.host.transport import transport_devices
from agent.net.model import IPAddress, NodeConfig
from agent.net.tunnels import Tunnels
from runtime import log
from runtime.backoff import Backoff
from runtime.workqueue import ReconcileLoop, Retry

logger = log.get(__name__)

TABLE = f"netdev {DEVICE}"
MAC = "aa:bb:cc:dd:ee:f0"  # seen only by OVS and the local kernel
# Both ends have an address on the device, by IP version: Open vSwitch the first, the kernel the second.
ENDS = {
    4: (ipaddress.ip_interface("169.254.0.245/30"), ipaddress.ip_interface("169.254.0.246/30")),
    6: (ipaddress.ip_interface("fe80::a:245/64"), ipaddress.ip_interface("fe80::a:246/64")),
}
_SYSCTLS = {
    4: (("accept_local", "1"), ("rp_filter", "2"), ("forwarding", "1")),
    6: (("disable_ipv6", "0"), ("accept_ra", "0"), ("forwarding", "1")),
}
# OVS ranks manually added routes as if their prefixes were 32 bits longer, so these override all kernel
# routes. IPv6 needs a route per address instead.
_EVERYWHERE = ("0.0.0.0/1", "128.0.0.0/1")
_REFUSALS = (
    DatabaseError, LookupError, NftError, OpenFlowError, OSError, TimeoutError, unixctl.UnixctlError,
)  # fmt: skip
_MAC_LENGTH = len("00:00:00:00:00:00")
RESYNC = 60.0  # seconds between periodic resyncs
PACE = 0.1  # minimum seconds between reconciliations


class Underlay:
    """Maintains the bridge, rules and routes for userspace tunnels. ``problem`` says why they are down."""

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
        self.repairs = Repairs(DEVICE)
        self._netlink = netlink
        self._tunnels = Tunnels(tunnel_type, tunnel_port)
        self._table = Table(TABLE)
        self._kernel_end = underlay_device(node)
        self._has_uplink = self._kernel_end != DEVICE
        self._flows = flows(node.transport_ips, has_uplink=self._has_uplink)
        self._addresses: set[IPAddress] = set()  # tunnel endpoints that need their own route
        self._peers: set[IPAddress] = set()  # the subset that are Node IPs
        self._others: set[IPAddress] = set()  # the subset that are Egress IPs
        self._extra: set[IPAddress] = set()  # the subset for TrafficControl
        self._inbound: set[tuple[IPAddress, int]] = set()
        self._given_up: set[IPAddress] = set()  # former endpoints whose routes may remain
        self._loop = ReconcileLoop(
            "underlay", self._sync, backoff=Backoff(0.1, 5), resync=RESYNC, cooldown=PACE
        )
        # Changes of the rules, devices and addresses that tunnels need.
        self._host = netlink.watch.follow(
            HostSubscription(self._loop.trigger_now, addresses=True, tables=(self._table,))
        )
        self._reached = asyncio.Event()
        self._one_at_a_time = asyncio.Lock()
        self.problem: str | None = "the bridge between Open vSwitch and the node's network is not set up yet"

    # Tunnel endpoints.

    def follow(self, ips: Collection[IPAddress]) -> None:
        """Replace the set of additional tunnel endpoints (Egress IPs)."""
        self._others = {ip for ip in ips if ip.version == 6}
        self._lead_to(self._peers | self._others | self._extra)

    def follow_peers(self, ips: Collection[IPAddress]) -> None:
        """Replace the set of peer Nodes' tunnel endpoints."""
        self._peers = {ip for ip in ips if ip.version == 6}
        self._lead_to(self._peers | self._others | self._extra)

    def set_extra_tunnels(self, remotes: Collection[IPAddress], inbound: set[tuple[IPAddress, int]]) -> None:
        """Replace TrafficControl's tunnels. ``inbound`` has each sender with its UDP port, or 0 for GRE."""
        self._extra = {ip for ip in remotes if ip.version == 6}
        self._lead_to(self._peers | self._others | self._extra)
        if inbound != self._inbound:
            self._inbound = inbound
            self._host.notify()

    def _lead_to(self, addresses: set[IPAddress]) -> None:
        if addresses != self._addresses:
            self._given_up = (self._given_up | self._addresses) - addresses
            self._addresses = addresses
            self._reached.clear()
            self._host.notify()

    async def found(self, timeout: float = 1.0) -> None:
        """Wait up to ``timeout`` seconds until all tunnel endpoints have routes."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(timeout):
                await self._reached.wait()

    # Reconciliation.

    async def run(self) -> None:
        """Run the reconcile loop, and repair the bridge's flows, until cancelled."""
        await self._netlink.watch.start()
        socket = self._bridge.management_socket
        if self._has_uplink:
            self._database.subscribe(self._check_uplink)
        async with asyncio.TaskGroup() as group:
            group.create_task(self._loop.run())
            group.create_task(fixed_flows.keep_installed(socket, self._flows, self.repairs))

    def _check_uplink(self) -> None:
        if (port := self._bridge.port(uplink.PORT)) is None or port.ofport != UPLINK_OFPORT:
            self._loop.trigger()

    async def _sync(self) -> None:
        if not await self.reconcile():
            raise Retry(cause=f"no packet can cross a tunnel to another Node: {self.problem}")

    async def reconcile(self) -> bool:
        """Reconcile the underlay and return whether tunnels work. Errors are stored in ``problem``."""
        async with self._one_at_a_time:
            problem = None
            try:
                wanted = self._addresses
                devices = await self._netlink.run(self._find_devices)
                await self._make_device(min(devices.values()))
                await self._table.replace(self._rules(devices))
                await self._configure_vswitchd(wanted)
                await self._remove_routes()
                if not self._has_uplink:
                    await uplink.remove_uplink(self._bridge, self._netlink)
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
        """Return the transport devices' MTUs by name. Runs in the netlink thread. Raises LookupError."""
        found = transport_devices(ipr, self._node.transport_ips, link_index(ipr, self._node.gateway_name))
        own = link_states([DEVICE, uplink.PORT, uplink.KERNEL_END]).values()
        self._host.links = frozenset((*found.values(), *(link.ifindex for link in own)))
        if missing := [str(ip) for ip in self._node.transport_ips if ip.version not in found]:
            raise LookupError(f"no network device has the node's address {' or '.join(missing)}")
        devices = {}
        for index in found.values():
            (link,) = ipr.get_links(index)
            require_ethernet(link)
            devices[str(link.get("ifname"))] = int(link.get("mtu"))
        return devices

    async def _make_device(self, mtu: int) -> None:
        """Ensure the underlay bridge and its port. Raises DatabaseError, LookupError, OSError."""
        bridge = {
            "datapath_type": "netdev",
            "protocols": PROTOCOLS,
            "fail_mode": "secure",
            "other_config": {"hwaddr": MAC},
        }
        port = {"type": "internal", "mtu_request": [mtu]}
        if not await self._netlink.call(lambda: link_states([DEVICE])):
            await close_port(self._bridge, DEVICE)  # vswitchd does not recreate a deleted device
        await self._database.transact(commands.ensure_bridge(DEVICE, bridge))
        await self._database.transact(commands.ensure_port(DEVICE, DEVICE, port, {}))
        await self._bridge.wait_ofport(DEVICE)
        if self._has_uplink:
            await uplink.ensure_uplink(self._bridge, self._netlink, MAC, mtu)
        index = await self._netlink.run(lambda ipr: self._configure(ipr, mtu))
        if self._has_uplink and index not in self._host.links:  # watch the new pair
            self._host.notify()

    def _configure(self, ipr: IPRoute, mtu: int) -> int:
        """Configure the devices, and return the index of the kernel's end. Runs in the netlink thread."""
        link_index(ipr, DEVICE)  # raises if the device does not exist yet
        settings = {
            f"net/ipv{version}/conf/{device}/{key}": value
            for device in {DEVICE, self._kernel_end}
            for version in self._versions
            for key, value in _SYSCTLS[version]
        }
        if problems := write_settings(settings):
            raise OSError("; ".join(problems.values()))
        self._host.settings = settings  # systemd-sysctl overwrites them, also when the device is new
        ends = [end for version in self._versions for end in ENDS[version]]
        index = configure_gateway(ipr, DEVICE, ends, mtu)
        if self._has_uplink:  # rp_filter drops all packets of a device without an IPv4 address
            address = [ipaddress.ip_interface(ENDS[4][1].ip)] if 4 in self._versions else []
            index = configure_gateway(ipr, self._kernel_end, address, mtu)
        return index

    @property
    def _versions(self) -> list[int]:
        return sorted({ip.version for ip in self._node.transport_ips})

    def _rules(self, devices: Iterable[str]) -> str:
        """Return the chains that redirect tunnel packets for any local IP, including Egress IPs, to OVS."""
        matches = [self._tunnels.match]
        matches += sorted(
            f"{'ip' if ip.version == 4 else 'ip6'} saddr {ip} {_tunnel_match(udp_port)}"
            for ip, udp_port in self._inbound
        )
        rules = "".join(
            f'    fib daddr type local {match} fwd to "{self._kernel_end}"\n' for match in matches
        )
        return "".join(
            f"  chain ingress{number} {{\n"
            f'    type filter hook ingress device "{device}" priority 0; policy accept;\n'
            f"{rules}  }}\n"
            for number, device in enumerate(sorted(devices))
        )

    async def restore(self) -> None:
        """Restore vswitchd's tunnel state after its restart, without OVSDB, which may still be down. Raises
        if the underlay must be recreated, which ``run`` then does.
        """
        self._host.notify()
        await self._configure_vswitchd(set(self._addresses))

    async def _configure_vswitchd(self, addresses: Iterable[IPAddress]) -> None:
        """Install the flows, tunnel neighbors and routes, which OVSDB does not persist."""
        control = unixctl.socket_of_vswitchd(self._database.run_dir)
        if control is None:
            raise unixctl.UnixctlError(f"no vswitchd runs in {self._database.run_dir}")
        connection = await Connection.open(self._bridge.management_socket)
        try:
            await fixed_flows.install(connection, self._flows)
        finally:
            await connection.close()
        for version in self._versions:
            kernel = str(ENDS[version][1].ip)
            await unixctl.call(control, "tnl/neigh/set", DEVICE, kernel, MAC)
            routes = _EVERYWHERE if version == 4 else [f"{ip}/128" for ip in addresses]
            for route in routes:
                await unixctl.call(control, "ovs/route/add", route, DEVICE, kernel)

    async def _remove_routes(self) -> None:
        """Delete the routes to former endpoints. The next reconciliation restores any that are
        needed again.
        """
        control = unixctl.socket_of_vswitchd(self._database.run_dir)
        while control is not None and self._given_up:
            ip = self._given_up.pop()
            with contextlib.suppress(unixctl.Refusal):  # no such route
                await unixctl.call(control, "ovs/route/del", f"{ip}/128")


def require_ethernet(link: Any) -> None:
    """Raise LookupError if a transport device, given as pyroute2's link message, cannot carry tunnels."""
    if len(link.get("address") or "") != _MAC_LENGTH:
        raise LookupError(
            f"the device {link.get('ifname')} has no MAC address, and Open vSwitch's userspace datapath "
            "needs Ethernet: name another one in transportInterface"
        )


def _tunnel_match(udp_port: int) -> str:
    return f"udp dport {udp_port}" if udp_port else "meta l4proto gre"


def flows(node_ips: Iterable[IPAddress], *, has_uplink: bool = False) -> list[Flow]:
    """Return the underlay bridge's flows, which send packets back out of its only port, or between that and
    the uplink. Outbound tunnel packets are addressed to the bridge's MAC; inbound ones to another device's.
    """
    back = a.output(a.IN_PORT)
    out = a.output(UPLINK_OFPORT) if has_uplink else back
    found = [Flow.of(0, 30, m.match(m.arp()), a.instructions(back))]
    found += [Flow.of(0, 30, m.match(m.icmp(kind, version=6)), a.instructions(back)) for kind in (135, 136)]
    for ip in node_ips:
        source = f.IPV4_SRC if ip.version == 4 else f.IPV6_SRC
        leaving = m.match(m.dl_dst(MAC), m.ip(ip.version))
        found.append(Flow.of(0, 20, leaving, a.instructions(a.set_address(source, ip), out)))
        unicast = m.masked(f.ETH_DST, 0, 1 << 40)
        found.append(Flow.of(0, 10, m.match(unicast, m.ip(ip.version)), a.instructions(back)))
        if has_uplink:
            arriving = m.match(m.in_port(UPLINK_OFPORT), unicast, m.ip(ip.version))
            found.append(Flow.of(0, 40, arriving, a.instructions(a.output(a.LOCAL))))
    return found


async def remove_underlay(database: Database) -> None:
    """Remove the underlay left by an earlier agent, when userspace tunnels are no longer in use. Raises
    DatabaseError, NftError, OSError or TimeoutError; the caller should retry.
    """
    if database.find("Bridge", DEVICE) is not None:
        # Delete the table first: the bridge is its only record, and a leftover table drops tunnel packets.
        await Table(TABLE).remove()
        await asyncio.to_thread(uplink.delete_pair)
        await database.transact(commands.delete_bridge(DEVICE))
