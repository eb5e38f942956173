"""Redirect an interface's packets through the bridge and back.

    wire ─▶ eth0 ingress ─▶ antrea-uplink ─▶ br-int ─▶ antrea-host ───▶ eth0 ingress ─▶ sockets
    wire ◀─ eth0 egress ◀── antrea-uplink ◀─ br-int ◀─ antrea-host ◀─── eth0 egress ◀── sockets

The interface keeps its name, addresses and routes. One nftables table does the redirect. It is atomically
added last and removed first, so killing the agent never breaks the path. Traffic that keeps the machine
reachable is not redirected, and needs neither the agent nor OVS (invariant 13).
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator

from agent.config.externalnode import BypassRule
from agent.datapath.ovs import commands
from agent.datapath.ovs.bridge import OVSBridge
from agent.datapath.ovs.ports import TYPE
from agent.datapath.ports import close_port
from agent.features.externalnode import devices
from agent.features.externalnode.devices import HOST, PAIRS, UPLINK, Device
from agent.host.hostwatch import HostSubscription
from agent.host.netlink import Netlink
from agent.host.nft import NftError, Table
from agent.host.nft_drops import DISCARD_COPY
from agent.host.nft_netlink import list_tables

TABLE = "netdev antrea-external"
BOOT_TABLE = "inet antrea-external-boot"  # see ``boot``
PASSED = 0xA7E0_0001  # the mark of a packet on its way back from the bridge

_NOT_IP = "meta protocol != { ip, ip6, 8021q, 8021ad }"
LINK_UPKEEP = (
    "icmpv6 type { nd-router-solicit, nd-router-advert, nd-neighbor-solicit, nd-neighbor-advert, "
    "mld-listener-query, mld-listener-report, mld-listener-done, mld2-listener-report, packet-too-big }",
    "icmp type destination-unreachable icmp code frag-needed",
)
DHCP = {
    "ingress": "udp sport . udp dport { 67 . 68, 547 . 546 }",
    "egress": "udp sport . udp dport { 68 . 67, 546 . 547 }",
}


class Redirect:
    """Sets up and removes the redirect. Methods raise DatabaseError, NftError, OSError or TimeoutError."""

    def __init__(self, host: Netlink, bridge: OVSBridge) -> None:
        self._host, self._bridge = host, bridge
        self._table = Table(TABLE)
        self.concern = HostSubscription(addresses=True, tables=(self._table,))

    async def attach(self, device: Device, bypass: Iterable[BypassRule]) -> None:
        """Redirect ``device`` through the bridge, whose flows must already be installed."""
        bridge = self._bridge
        if bridge.datapath_id is None:  # it was deleted, or its database
            await bridge.ensure()
        missing = await self._host.run(devices.missing)
        for pair in missing:
            await close_port(bridge, pair.port)
        links = await self._host.run(lambda ipr: devices.connect(ipr, device, missing, bridge.userspace))
        self.concern.links = links | {device.number}
        for pair in PAIRS:
            port = bridge.port(pair.port)
            if port is None or port.ofport != pair.ofport:
                columns = {"type": "", "ofport_request": [pair.ofport]}
                await bridge.database.transact(
                    commands.ensure_port(bridge.name, pair.port, columns, {TYPE: pair.kind})
                )
                await bridge.wait_ofport(pair.port)
        await self._table.replace(chains(device, list(bypass), bridge.userspace))
        await self.unblock()

    async def is_open(self) -> bool:
        """Return whether packets bypass policies, because neither the redirect nor the block exists."""
        return (await self._tables()).isdisjoint((TABLE, BOOT_TABLE))

    async def unblock(self) -> None:
        """End the block that began at the boot."""
        if BOOT_TABLE in await self._tables():
            await Table(BOOT_TABLE).remove()

    async def _tables(self) -> set[str]:
        return {" ".join(each) for each in await self._host.call(list_tables)}

    async def detach(self) -> None:
        await self._table.remove()
        for pair in PAIRS:
            await self._bridge.delete_port(pair.port)
        await self._host.run(devices.disconnect)


def check_name(name: str) -> None:
    """Raise NftError if nft cannot quote the name of an interface."""
    if re.search(r'["\\*]', name):
        raise NftError(f"nftables cannot name the interface {name!r}: rename it")


def chains(device: Device, bypass: list[BypassRule], userspace: bool) -> str:
    """Return the redirect's nftables chains. Raises NftError if nft cannot quote the device's name."""
    check_name(device.name)
    # To the veth that it has crossed, the packet was for another MAC address.
    ours = f"meta mark {PASSED:#x} ether daddr {device.mac} meta pkttype set host"
    text = _chain("arriving", "ingress", device.name, ours, *_redirect_rules("ingress", UPLINK.end, bypass))
    text += _chain("leaving", "egress", device.name, *_redirect_rules("egress", HOST.end, bypass))
    text += _chain("to-wire", "ingress", UPLINK.end, f'meta mark set {PASSED:#x} fwd to "{device.name}"')
    text += _chain("to-sockets", "egress", HOST.port, f"meta mark set {PASSED:#x}")
    if userspace:  # OVS reads copies; drop the originals
        text += "".join(_chain(f"copied-{pair.kind}", "ingress", pair.port, DISCARD_COPY) for pair in PAIRS)
    return text


def _redirect_rules(hook: str, end: str, bypass: Iterable[BypassRule]) -> Iterator[str]:
    yield f"meta mark {PASSED:#x} meta mark set 0 accept"
    for match in (_NOT_IP, *LINK_UPKEEP, DHCP[hook]):
        yield f"{match} accept"
    # These hooks have no conntrack, and only TCP flags reveal the initiator without it.
    for rule in bypass:
        if rule.protocol == "tcp":
            family = "ip" if rule.network.version == 4 else "ip6"
            peer = f"{family} {'saddr' if hook == 'ingress' else 'daddr'} {rule.network}"
            if rule.direction == hook:
                yield f"{peer} tcp dport {rule.port} accept"
            else:
                yield f"{peer} tcp sport {rule.port} tcp flags & (syn | ack) != syn accept"
    yield f'fwd to "{end}"'


def _chain(name: str, hook: str, device: str, *rules: str) -> str:
    head = f'type filter hook {hook} device "{device}" priority 0; policy accept;'
    return f"  chain {name} {{\n" + "".join(f"    {line}\n" for line in (head, *rules)) + "  }\n"
