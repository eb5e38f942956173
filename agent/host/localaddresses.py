"""Decide which IP addresses are local to the host. Features ask here instead of assuming the Node's IP."""

from __future__ import annotations

import enum
import socket
from collections.abc import Callable, Collection, Iterable

from agent.host.dump import HostAddress, read_addresses
from agent.host.hostwatch import HostSubscription
from agent.host.netlink import Netlink
from agent.net.model import IPAddress
from agent.net.wellknown import EGRESS_LINK, IPVS_LINK, VLAN_LINK
from runtime.workqueue import ReconcileLoop

COOLDOWN = 0.5  # seconds; kube-proxy in IPVS mode changes an address for each Service


class Role(enum.Flag):
    """The reason why the host has an address."""

    NODE = enum.auto()  # any interface not listed below, including that of NodeLocal DNSCache
    GATEWAY = enum.auto()
    EGRESS = enum.auto()  # the agent has assigned it, and it can move to another Node
    SERVICE = enum.auto()  # kube-proxy assigns the addresses of all Services on every Node
    LOOPBACK = enum.auto()
    IPV6_LINK_LOCAL = enum.auto()
    ANY = NODE | GATEWAY | EGRESS | SERVICE | LOOPBACK | IPV6_LINK_LOCAL


def local_addresses(
    roles: Role, gateway: str = "", addresses: Iterable[HostAddress] | None = None
) -> list[HostAddress]:
    """Return the host's addresses that have one of the roles. Blocks, and raises OSError.

    Without the name of the ``gateway``, its addresses have the role NODE. Pass ``addresses`` to reuse a dump.
    """
    by_name = {
        gateway: Role.GATEWAY,
        EGRESS_LINK: Role.EGRESS,
        IPVS_LINK: Role.SERVICE,
        "antrea-ingress0": Role.SERVICE,  # left by upstream's ServiceExternalIP
    }
    addresses = read_addresses() if addresses is None else addresses
    by_device = {
        index: Role.EGRESS if VLAN_LINK.fullmatch(name) else by_name.get(name, Role.NODE)
        for index, name in socket.if_nameindex()
    }

    def role(address: HostAddress) -> Role:
        if address.ip.is_loopback:
            return Role.LOOPBACK
        if address.ip.version == 6 and address.ip.is_link_local:
            return Role.IPV6_LINK_LOCAL
        return by_device[address.device]

    return [each for each in addresses if each.device in by_device and role(each) in roles]


class LocalAddresses:
    """Follows the addresses at which Pods reach this host, for features that declare flows from them."""

    def __init__(self, netlink: Netlink, gateway: str) -> None:
        self.assigned: frozenset[IPAddress] = frozenset()  # those with the role NODE
        self.announced: frozenset[IPAddress] = frozenset()  # on no interface, but the agent answers ARP
        self._netlink = netlink
        self._gateway = gateway
        self._listeners: list[Callable[[], None]] = []
        self._loop = ReconcileLoop(
            "local-addresses", self.refresh, expected=(OSError,), resync=60, cooldown=COOLDOWN
        )
        netlink.watch.follow(HostSubscription(self._loop.trigger_now, addresses=True))

    def on_change(self, listener: Callable[[], None]) -> None:
        """Call ``listener`` when either set changes. It must not block or raise."""
        self._listeners.append(listener)

    def set_announced(self, ips: Collection[IPAddress]) -> None:
        self._update(self.assigned, frozenset(ips))

    async def refresh(self) -> None:
        """Read the addresses now. Raises OSError."""
        found = await self._netlink.call(lambda: local_addresses(Role.NODE, self._gateway))
        self._update(frozenset(each.ip for each in found), self.announced)

    async def run(self) -> None:
        await self._netlink.watch.start()
        await self._loop.run()

    def _update(self, assigned: frozenset[IPAddress], announced: frozenset[IPAddress]) -> None:
        if (assigned, announced) != (self.assigned, self.announced):
            self.assigned, self.announced = assigned, announced
            for listener in self._listeners:
                listener()
