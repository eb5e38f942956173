"""SNAT marked packets to their Egress IP.

A dedicated nftables table runs before the Node's masquerading, even with noSNAT. It applies only to forwarded
packets, because host processes may use marks of their own. Packets with an unknown mark are dropped, so that
they never leave with the Node IP.

NAT rules see only a connection's first packet, and this Node does not know when a remote Pod changes its
Egress. So rules drop the packets whose entry has the wrong source address, and mark the entry for the
conntrack reconciler. A TCP or SCTP connection keeps an address that is no Egress IP, except with ``rebind``.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Callable, Collection, Iterator

from agent.core.conntrack.reconciler import OUTDATED, ConntrackReconciler
from agent.features.egress import replies
from agent.features.egress.connections import flush_returning
from agent.features.egress.model import LocalIP
from agent.host.localsources import local_senders
from agent.host.mac_mark import MASK, MACMark
from agent.host.netlink import Netlink
from agent.host.nft import Table
from agent.host.nft_drops import drop
from agent.net.model import IPAddress, NodeConfig
from agent.net.tunnels import source_nat
from apis.antrea.drops import DropReason
from runtime import log

logger = log.get(__name__)

TABLE = "inet antrea-egress"
HANDOVER_TABLE = "inet antrea-egress-handover"  # see ``handover.guard``
_DROP = drop(DropReason.EGRESS_NOT_READY)
PAUSES = (0.2, 0.5, 1.0, 2.0, 4.0)
"""Seconds between attempts to flush an IP's stale connections. A later flush would mostly hit new ones."""


class SourceNAT:
    """Maintains the Egress SNAT table. ``fully_random`` randomizes source ports (snatFullyRandomPorts)."""

    def __init__(
        self,
        node: NodeConfig,
        crossing: MACMark,
        netlink: Netlink,
        *,
        fully_random: bool = False,
        conntrack: ConntrackReconciler | None = None,
    ) -> None:
        self._node = node
        self._crossing = crossing
        self._fully_random = fully_random
        self._conntrack = conntrack or ConntrackReconciler()
        self.table = Table(TABLE)
        self._present: frozenset[IPAddress] | None = None  # not known before the first time
        self._unforgotten: frozenset[IPAddress] = frozenset()  # IPs that still need a conntrack flush
        self._pauses = iter(PAUSES)
        self.rebinding = self._conntrack.outdated_loop
        self.trusts_marks = True
        """False while flows of upstream's agent may set marks that stand for other Egress IPs."""
        self.again: Callable[[float], None] = lambda pause: None
        """A callback that schedules another ``apply`` after the given number of seconds."""
        self.has_imported: Callable[[IPAddress], bool] = lambda ip: False
        """Whether a new IP's conntrack entries must be kept: they were handed over, or are the host's."""
        self.guard_chains: Callable[[Collection[IPAddress]], str] = lambda ips: ""
        """Returns further chains for the table, which protect the IPs' connections during a failover."""

    async def apply(self, ips: Collection[LocalIP]) -> None:
        """Replace the SNAT rules with those for ``ips``, and flush the conntrack entries of new IPs. Raises
        NftError, OSError or TimeoutError, leaving the rules unchanged.
        """
        present = frozenset(local.ip for local in ips)
        await self.table.replace(self.chains(ips) + self.guard_chains(present))
        self._conntrack.expect_outdated(bool(ips))
        if self._present is not None and (new := present - self._present):
            self._unforgotten, self._pauses = self._unforgotten | new, iter(PAUSES)
        self._present = present
        self._unforgotten = frozenset(ip for ip in self._unforgotten & present if not self.has_imported(ip))
        if self._unforgotten:
            await self._forget(self._unforgotten)

    async def _forget(self, ips: Collection[IPAddress]) -> None:
        try:
            await flush_returning(self._conntrack, ips)
        except (OSError, TimeoutError) as error:
            logger.warning(
                "Failed to flush conntrack for %s; connections may hang: %s", ", ".join(map(str, ips)), error
            )
            if (pause := next(self._pauses, None)) is not None:
                self.again(pause)
                return
        self._unforgotten = frozenset()

    def _outdated_matches(self, ips: Collection[tuple[LocalIP, str]]) -> Iterator[str]:
        for local, family in ips if self.trusts_marks else ():
            protocols = "" if local.rebind else " meta l4proto != { tcp, sctp }"
            yield f"{self._crossing.nft_match(local.mark)}{protocols} ct reply {family} daddr != {local.ip}"
            if len(ips) > 1 and local.ip not in self._node.transport_ips:  # which masquerading uses too
                other_mark = f"meta mark and {MASK:#x} != {{ 0, {local.mark:#x} }}"
                yield f"{other_mark} ct reply {family} daddr {local.ip}"

    def chains(self, ips: Collection[LocalIP]) -> str:
        gateway = self._node.gateway_name
        families = [
            (local, "ip" if local.ip.version == 4 else "ip6")
            for local in sorted(ips, key=lambda local: (local.ip.version, int(local.ip)))
        ]
        known = [0, *(local.mark for local, _ in families)]
        lines = [
            "  chain postrouting {",
            "    type nat hook postrouting priority srcnat - 1; policy accept;",
            f'    oifname "{gateway}" accept',
            *(f"    {sender} accept" for sender in local_senders(self._node)),
        ]
        for local, _ in families:
            rules = source_nat(self._node.tunnels, local.ip, fully_random=self._fully_random)
            lines += [f"    {self._crossing.nft_match(local.mark)} {rule}" for rule in rules]
        lines += [
            "  }",
            "  chain forward {",
            "    type filter hook forward priority filter; policy accept;",
            f'    iifname != "{gateway}" accept',
            f'    oifname "{gateway}" accept',
            f"    meta mark and {MASK:#x} != {{ {', '.join(hex(mark) for mark in known)} }} {_DROP}",
        ]
        lines += [
            f"    {match} ct status confirmed ct direction original ct mark set {OUTDATED:#x} {_DROP}"
            for match in self._outdated_matches(families)
        ]
        # If a subnet's policy routes (``EgressRoutes``) are missing, drop its packets rather than use the
        # Node's default gateway.
        for local, family in families:
            if (subnet := local.subnet) is not None:
                network = ipaddress.ip_network((subnet.gateway, subnet.prefix_length), strict=False)
                match = self._crossing.nft_match(local.mark)
                lines.append(f"    {match} rt {family} nexthop != {network} {_DROP}")
        return "".join(f"{line}\n" for line in (*lines, "  }")) + (replies.chains(self._node) if ips else "")
