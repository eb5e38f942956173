"""Forward multicast between antrea-gw0 and the Node's interfaces with nftables, and join groups there.

Streams continue while no agent runs. The kernel leaves the agent's groups when it exits, so a rule drops
those leave messages, and the interfaces are set to accept all multicast frames.

The kernel puts the leaves of many groups into one report. So a group enters the table before it is joined,
and the rules look past the records of groups that have just been removed from the table. If those would be
too many, the agent leaves them while the table still drops the reports, and repeats the leaves afterwards.
"""

from __future__ import annotations

import asyncio
import shutil
from collections.abc import Callable, Collection, Iterable
from contextlib import suppress
from pathlib import Path

from pyroute2 import IPRoute
from pyroute2.netlink.rtnl.ifinfmsg import IFF_ALLMULTI

from agent.core.context import Agent
from agent.features.multicast import igmp
from agent.features.multicast.filters import ANY_SOURCE, Filter
from agent.features.multicast.sockets import Join, MembershipSockets, filter_of, repeat_leaves
from agent.host.gateway import link_index
from agent.host.hostwatch import HostSubscription
from agent.host.netlink import Netlink
from agent.host.nft import NftError, Table
from agent.host.nft_drops import DISCARD_COPY
from agent.host.transport import transport_devices
from agent.net.model import NodeConfig, TrafficMode
from runtime.pace import paced
from runtime.tasks import Supervisor
from runtime.workqueue import ReconcileLoop

TABLE = "ip antrea-multicast"
ALLMULTI = "allmulti"  # a directory with an empty file for each interface on which the agent set the flag
_ROUTABLE = "ip daddr 224.0.1.0-239.255.255.255 ip protocol != 2"
_FIRST_ROUTABLE = 0xE0000100
# Where a record can start, in bits. Older kernels cannot match past the first 255 bytes of a report.
_RECORD_OFFSETS = range(64, 1952, 32)
_MAX_SKIPPED = 200  # bytes of records that may precede a leave which the rules must find
_EXPECTED = (LookupError, NftError, OSError)


class HostForwarding:
    """``groups`` is a live view of the groups that have local members. ``filters`` gives their sources."""

    def __init__(
        self,
        agent: Agent,
        directory: Path,
        groups: Collection[int],
        filters: Callable[[int], Iterable[Filter]] = lambda _: (ANY_SOURCE,),
    ) -> None:
        self._node = agent.node
        self._netlink = agent.host
        self._configured = agent.settings.config.multicast.multicast_interfaces
        self._encrypted = agent.settings.encryption != "none"
        self._directory = directory
        self._groups = groups
        self._filters = filters
        self._table = Table(TABLE)
        self._sockets = MembershipSockets()
        self._interfaces: dict[str, int] = {}
        self._transport = ""
        self._protected: set[tuple[int, Filter]] = set()  # the joins whose leave messages the table drops
        self._table_works = False
        self._one_at_a_time = asyncio.Lock()  # for the table and the sockets
        self._links = ReconcileLoop("multicast-interfaces", self._sync_links, expected=_EXPECTED, resync=60)
        self._joins = ReconcileLoop("multicast-joins", self._sync_joins, expected=_EXPECTED, cooldown=0.01)
        self._rules = ReconcileLoop(
            "multicast-nftables", self._sync_rules, expected=_EXPECTED, cooldown=0.1, at_start=False
        )
        self._subscription = HostSubscription(self._links.trigger_now, tables=(self._table,), addresses=True)

    def start(self, supervisor: Supervisor) -> None:
        self._netlink.watch.follow(self._subscription)
        supervisor.start("multicast-interfaces", self._links.run)
        supervisor.start("multicast-joins", self._joins.run)
        supervisor.start("multicast-nftables", self._rules.run)

    def groups_changed(self) -> None:
        self._joins.trigger()
        self._rules.trigger()

    async def _sync_links(self) -> None:
        await self._netlink.watch.start()
        self._transport, self._interfaces = await self._netlink.run(self._prepare_links)
        self._joins.trigger_now()
        self._rules.trigger_now()
        if missing := sorted(set(self._configured) - self._interfaces.keys()):
            raise LookupError(
                f"multicast.multicastInterfaces lists {', '.join(missing)}, but this Node has no such "
                "external interface: create it, or remove it from the list"
            )

    def _prepare_links(self, ipr: IPRoute) -> tuple[str, dict[str, int]]:
        gateway = link_index(ipr, self._node.gateway_name)
        transport = transport_devices(ipr, self._node.transport_ips, gateway).get(4)
        if transport is None:
            raise LookupError("no interface has this Node's IPv4 address: check transportInterface")
        indexes = {transport, *(each for name in self._configured for each in ipr.link_lookup(ifname=name))}
        self._subscription.links = frozenset((gateway, *indexes))
        links = {index: ipr.get_links(index)[0] for index in indexes - {gateway}}
        interfaces = {str(link.get("ifname")): index for index, link in links.items()}
        (self._directory / ALLMULTI).mkdir(parents=True, exist_ok=True)
        for name, index in interfaces.items():
            if not links[index]["flags"] & IFF_ALLMULTI:
                (self._directory / ALLMULTI / name).touch()
                ipr.link("set", index=index, flags=IFF_ALLMULTI, change=IFF_ALLMULTI)
        _reset_allmulti(ipr, self._directory, keep=interfaces)
        return str(links[transport].get("ifname")), interfaces

    async def _desired(self) -> set[tuple[int, Filter]]:
        routable = [group for group in self._groups if group >= _FIRST_ROUTABLE]
        return {(group, each) async for group in paced(routable) for each in self._filters(group)}

    async def _sync_joins(self) -> None:
        def update() -> None:
            joins = {(index, *each) for index in indexes for each in desired}
            try:
                self._sockets.join(joins)  # first, so that a source that moves between sockets stays joined
            finally:
                self._sockets.retain(joins)

        async with self._one_at_a_time:
            # Joins and leaves follow the table, unless it cannot be written.
            desired = self._protected if self._table_works else await self._desired() | self._protected
            indexes = list(self._interfaces.values())
            await asyncio.to_thread(update)

    async def _sync_rules(self) -> None:
        if not self._interfaces:
            return
        async with self._one_at_a_time:
            desired, works = await self._desired(), False
            groups = {group for group, _ in desired}
            leaving = {join for join in self._sockets.joins if join[1] not in groups}
            hides_others = sum(8 + 4 * len(filter_of(join).included) for join in leaving) > _MAX_SKIPPED
            try:
                if hides_others:
                    await self._write_table(desired, self._sockets.joins)
                    await asyncio.to_thread(self._sockets.retain, self._sockets.joins - leaving)
                await self._write_table(desired)
                works = True
                if hides_others:
                    await asyncio.to_thread(repeat_leaves, leaving)
            finally:
                self._protected, self._table_works = desired, works
                self._joins.trigger()

    async def _write_table(self, desired: set[tuple[int, Filter]], joins: Collection[Join] = ()) -> None:
        names, groups = sorted(self._interfaces), {group for group, _ in desired}
        held = {(join[1], filter_of(join)) for join in joins}
        sources = {(group, source) for group, each in desired | held for source in each.included}
        # With encryption, Pods' packets leave in plain text only through explicitly listed interfaces.
        outbound = [name for name in names if name in self._configured or not self._encrypted]
        text = chains(self._node, self._transport, names, outbound, groups, sources, dict(held).keys())
        try:
            await self._table.replace(text)
        except NftError as error:
            raise NftError(f"{error}; multicast needs the kernel module nft_dup_ipv4") from error


def chains(
    node: NodeConfig,
    transport: str,
    inbound: list[str],
    outbound: list[str],
    groups: Collection[int],
    sources: Collection[tuple[int, int]] = (),
    held: Collection[int] = (),
) -> str:
    """Return the table's chains. ``dup`` decrements the TTL in prerouting, and never copies a copy.

    Only IGMPv3 leaves are dropped for the groups in ``held``. An IGMPv2 leave hides no other.
    """
    pods = next(cidr for cidr in node.pod_cidrs if cidr.version == 4)
    gateway = f'"{node.gateway_name}"'
    interfaces = "{ " + ", ".join(f'"{name}"' for name in inbound) + " }"
    routed, copy = f"{_ROUTABLE} ip ttl > 1", "dup to ip daddr device"
    prerouting = [
        "type filter hook prerouting priority -440; policy accept;",  # before defragmentation
        f"{routed} iifname {interfaces} ip saddr != {pods} fib saddr type != local {copy} {gateway}",
        *(f'{routed} iifname {gateway} ip saddr {pods} {copy} "{name}"' for name in outbound),
    ]
    output = [
        "type filter hook output priority 300; policy accept;",  # after the Node's policies
        f"{routed} oifname {interfaces} ip saddr != {pods} {copy} {gateway}",
    ]
    if node.traffic_mode is TrafficMode.ENCAP:
        address = next(ip for ip in node.transport_ips if ip.version == 4)
        output.append(f'{_ROUTABLE} oifname "{transport}" ip saddr {pods} ip saddr set {address}')
    message = f"ip protocol 2 oifname {interfaces} @th,0,8"
    if groups:
        joined = "{ " + ", ".join(map(hex, sorted(groups))) + " }"
        output.append(f"{message} {igmp.LEAVE} @th,32,32 {joined} {DISCARD_COPY}")
    output.append(f"{message} {igmp.REPORT_V3} jump reports")
    # A leave is a record's header and group or, for a source-specific join, its group and first source.
    leaves = [igmp.TO_INCLUDE << 56 | group for group in sorted({*groups, *held})]
    leaves += [group << 32 | source for group, source in sorted(sources)]
    reports = []
    for offset in _RECORD_OFFSETS:
        reports += [
            f"@th,{offset},8 {igmp.TO_INCLUDE} @th,{offset},64 @leaves {DISCARD_COPY}",
            f"@th,{offset},8 {igmp.BLOCK_SOURCES} @th,{offset + 32},64 @leaves {DISCARD_COPY}",
        ]
    elements = [f"elements = {{ {', '.join(map(hex, leaves))} }}"] if leaves else []
    return "".join(
        f"  {name} {{\n" + "".join(f"    {line}\n" for line in lines) + "  }\n"
        for name, lines in (
            ("set leaves", ["typeof @th,0,64", *elements]),
            ("chain reports", reports),
            ("chain prerouting", prerouting),
            ("chain output", output),
        )
    )


def _reset_allmulti(ipr: IPRoute, directory: Path, keep: Collection[str] = ()) -> None:
    for marker in directory.glob(f"{ALLMULTI}/*"):
        if marker.name not in keep:
            for index in ipr.link_lookup(ifname=marker.name):
                ipr.link("set", index=index, flags=0, change=IFF_ALLMULTI)
            marker.unlink()


async def clean_up(netlink: Netlink, directory: Path) -> None:
    """Remove the host state of a previous agent that had multicast enabled. Raises NftError, OSError."""
    await Table(TABLE).remove()
    await netlink.run(lambda ipr: _reset_allmulti(ipr, directory))
    with suppress(FileNotFoundError):
        await asyncio.to_thread(shutil.rmtree, directory)
