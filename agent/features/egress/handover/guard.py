"""Drop packets of connections that only the other Node knows so far, while an Egress IP moves.

The host would reset such a connection, or translate it to a different port. After a drop, the sender
retransmits. ``ResetGuard`` covers handovers. The addresses in its rules expire, so an agent that is killed
leaves nothing in effect. ``failover_chains`` are narrower and permanent, because a Node that was cut off
receives packets before its agent notices that it is back.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import AsyncIterator, Collection
from contextlib import asynccontextmanager

from agent.features.egress.handover.protocol import MOVE_TIMEOUT
from agent.features.egress.snat import HANDOVER_TABLE
from agent.host.mac_mark import MASK
from agent.host.nft import NftError, Table
from agent.host.nft_drops import drop
from agent.net.model import IPAddress
from apis.antrea.drops import DropReason
from runtime import log

logger = log.get(__name__)

RESET_DELAY = 10  # seconds for the NAT state of a connection with a wrong port to arrive
_NOT_OPENING = "tcp flags & (syn | ack) != syn"
_DROP = drop(DropReason.EGRESS_NOT_READY)


def failover_chains(ips: Collection[IPAddress], gateway: str, tunnel_port: int) -> str:
    """Return the nftables chains that keep missing or outdated NAT state from ending these IPs' connections.

    input    The host would reset a TCP connection that it does not know.
    output   It would also reject an unknown UDP datagram.
    forward  An invalid packet would skip NAT, and leave with the Pod's IP.
    resets   A connection that is picked up midstream may get a different port, which the server resets. The
             Pod receives such resets only after RESET_DELAY. A refused SYN's reset has ACK set, and passes.
    """
    text = ""
    for version in sorted({ip.version for ip in ips}):
        family, icmp = ("ip", "icmp") if version == 4 else ("ip6", "icmpv6")
        own = f"{{ {', '.join(sorted(str(ip) for ip in ips if ip.version == version))} }}"
        pod = f"{family} daddr . tcp dport"
        pods = f"typeof {pod}; size 16384; flags dynamic, timeout"
        text += f"""\
  set reset{version} {{ {pods}; timeout 5m; }}
  set delayed{version} {{ {pods}; timeout {RESET_DELAY}s; }}
  chain resets{version} {{
    ct status assured return
    {pod} != @reset{version} add @reset{version} {{ {pod} }} add @delayed{version} {{ {pod} }}
    {pod} @delayed{version} {_DROP}
  }}
  chain input{version} {{
    type filter hook input priority filter - 2; policy accept;
    ct state new,invalid {family} daddr {own} tcp dport != {tunnel_port} {_NOT_OPENING} {_DROP}
  }}
  chain output{version} {{
    type filter hook output priority filter; policy accept;
    {icmp} type destination-unreachable {icmp} code port-unreachable {family} saddr {own} {_DROP}
  }}
  chain forward{version} {{
    type filter hook forward priority filter; policy accept;
    ct state invalid meta l4proto tcp iifname "{gateway}" meta mark and {MASK:#x} != 0 {_DROP}
    tcp flags & (rst | ack) == rst ct direction reply ct reply {family} daddr {own} jump resets{version}
  }}
"""
    return text


class ResetGuard:
    """Maintains an nftables table that exists only during moves."""

    def __init__(self, tunnel_port: int) -> None:
        self._tunnel_port = tunnel_port
        self._table = Table(HANDOVER_TABLE)
        self._ips: Counter[IPAddress] = Counter()
        self._applied: set[IPAddress] = set()
        self._lock = asyncio.Lock()

    @asynccontextmanager
    async def protect(self, ips: Collection[IPAddress]) -> AsyncIterator[None]:
        """Protect the connections of these IPs within the context. Failures are only logged."""
        added = Counter(ips)
        self._ips += added
        try:
            await self._apply()
            yield
        finally:
            self._ips -= added
            await self._apply()

    async def _apply(self) -> None:
        async with self._lock:
            if (ips := set(self._ips)) == self._applied:
                return
            self._applied = ips
            try:
                await (
                    self._table.change(self._table.text(self._chains(ips))) if ips else self._table.remove()
                )
            except (NftError, OSError) as error:
                logger.warning("Failed to update the nftables table %s: %s", HANDOVER_TABLE, error)

    def _chains(self, ips: Collection[IPAddress]) -> str:
        text = ""
        for version in sorted({ip.version for ip in ips}):
            family = "ip" if version == 4 else "ip6"
            elements = ", ".join(str(ip) for ip in ips if ip.version == version)
            text += f"""\
  set moving{version} {{
    typeof {family} daddr; timeout {MOVE_TIMEOUT:.0f}s; elements = {{ {elements} }}
  }}
  chain input{version} {{
    type filter hook input priority filter - 2; policy accept;
    meta l4proto {{ tcp, udp }} th dport {self._tunnel_port} accept
    {family} daddr @moving{version} meta l4proto {{ tcp, udp }} ct state new,invalid {_DROP}
  }}
  chain postrouting{version} {{
    type filter hook postrouting priority srcnat + 1; policy accept;
    {family} saddr @moving{version} ct state new tcp flags & syn == 0 {_DROP}
  }}
"""
        return text
