"""Packets that carry a mark leave with its Egress IP, in the place of the node's address.

A table of nftables of our own decides before the node's masquerading does, and also where noSNAT leaves that
out. It concerns what the host forwards: a program of the host may mark its packets for purposes of its own.
A packet whose mark stands for no address (any more) is dropped: pods that were given an address must not be
seen with the node's.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Callable, Collection

from agent.egress.connections import forget_connections
from agent.egress.crossing import MASK, Crossing
from agent.egress.model import LocalIP
from agent.model import IPAddress, NodeConfig
from agent.nodes.netlink import Netlink
from agent.nodes.nft import Table
from runtime import log

logger = log.get(__name__)

TABLE = "inet antrea-egress"
PAUSES = (0.2, 0.5, 1.0, 2.0, 4.0)
"""Seconds between attempts to forget an address's earlier connections. Later it would disturb more new ones
than it mends."""


class SourceNAT:
    """Keeps the table. ``fully_random``: connections get source ports that nobody can guess, in the place of
    the pods' own (snatFullyRandomPorts)."""

    def __init__(
        self, node: NodeConfig, crossing: Crossing, netlink: Netlink, *, fully_random: bool = False
    ) -> None:
        self._node = node
        self._crossing = crossing
        self._fully_random = fully_random
        self._netlink = netlink
        self.table = Table(TABLE)
        self._present: frozenset[IPAddress] | None = None  # not known before the first time
        self._unforgotten: frozenset[IPAddress] = frozenset()  # whose earlier connections may still be there
        self._pauses = iter(PAUSES)
        self.again: Callable[[float], None] = lambda pause: None
        """Asks for another ``apply`` after so many seconds."""

    async def apply(self, ips: Collection[LocalIP]) -> None:
        """From now on these addresses are given to the packets with their marks. Raises NftError, OSError,
        TimeoutError; the rules are then as they were. An address that was not here the last time is new."""
        await self.table.replace(self.chains(ips))
        present = frozenset(local.ip for local in ips)
        if self._present is not None and (new := present - self._present):
            self._unforgotten, self._pauses = self._unforgotten | new, iter(PAUSES)
        self._present = present
        self._unforgotten &= present
        if self._unforgotten:
            await self._forget(self._unforgotten)

    async def _forget(self, ips: Collection[IPAddress]) -> None:
        try:
            count = await self._netlink.run(lambda _: forget_connections(ips))
        except (OSError, TimeoutError) as error:
            logger.warning(
                "Connections that left with %s before may hang: %s", ", ".join(map(str, ips)), error
            )
            if (pause := next(self._pauses, None)) is not None:
                self.again(pause)
                return
        else:
            if count:
                logger.info("%d connections are back with their addresses and picked up anew", count)
        self._unforgotten = frozenset()

    def chains(self, ips: Collection[LocalIP]) -> str:
        gateway, random = self._node.gateway_name, " fully-random" if self._fully_random else ""
        families = [
            (local, "ip" if local.ip.version == 4 else "ip6")
            for local in sorted(ips, key=lambda local: local.mark)
        ]
        known = [0, *(local.mark for local, _ in families)]
        lines = [
            "  chain postrouting {",
            "    type nat hook postrouting priority srcnat - 1; policy accept;",
            f'    oifname "{gateway}" accept',
            "    fib saddr type local accept",
        ]
        for local, family in families:
            lines.append(f"    {self._crossing.nft_match(local.mark)} snat {family} to {local.ip}{random}")
        lines += [
            "  }",
            "  chain forward {",
            "    type filter hook forward priority filter; policy accept;",
            f'    iifname != "{gateway}" accept',
            f'    oifname "{gateway}" accept',
            f"    meta mark and {MASK:#x} != {{ {', '.join(hex(mark) for mark in known)} }} drop",
        ]
        # Without the policy routes of its subnet (``EgressRoutes``), which somebody may have taken away, a
        # packet would go to the node's own gateway.
        for local, family in families:
            if (subnet := local.subnet) is not None:
                network = ipaddress.ip_network((subnet.gateway, subnet.prefix_length), strict=False)
                match = self._crossing.nft_match(local.mark)
                lines.append(f"    {match} rt {family} nexthop != {network} drop")
        return "".join(f"{line}\n" for line in (*lines, "  }"))
