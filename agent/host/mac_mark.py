"""Pass a packet's Egress mark, which identifies its Egress IP, from OVS to the host.

OVS encodes the mark in an unused destination MAC address, so the host would normally discard the packet. One
nftables rule on antrea-gw0 accepts it and sets the packet mark. SNAT and policy routing therefore work the
same on both datapaths, and a new Egress IP needs no device, port or rule of its own.

This fails closed: if another process flushes nftables, the packets are dropped. With a mark set directly by
the kernel datapath, they would leave with the Node's address.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Any

from agent.host.nft import Table
from agent.net.model import NodeConfig
from agent.net.wellknown import EGRESS_MARKS

MASK = 0xFF
TABLE = "netdev antrea-egress-marks"
EARLIER_TABLE = "inet antrea-egress-marks"  # for packets whose source MAC address had the mark
CARRIERS, CARRIERS_MASK = 0x0A6567727300, 0xFFFFFFFFFF00  # the MAC addresses that carry a mark


def carrier(mark: int) -> str:
    """Return the destination MAC address that encodes an Egress packet mark."""
    return (CARRIERS | mark).to_bytes(6, "big").hex(":")


class MACMark:
    """Installs the rule that turns destination MACs into Egress marks, and builds matches for the marks."""

    def __init__(self, node: NodeConfig) -> None:
        self.table = Table(TABLE)
        self._gateway = node.gateway_name

    def nft_match(self, mark: int) -> str:
        """Return the nftables match for an Egress mark."""
        return f"meta mark and {MASK:#x} == {mark:#x}"

    def rule_match(self, mark: int) -> dict[str, Any]:
        """Return the policy routing match for an Egress mark, as arguments of pyroute2's ``ipr.rule``."""
        return {"fwmark": mark, "fwmask": MASK}

    async def apply(self, marks: Collection[int]) -> None:
        """Install or repair the rule, which covers all marks, or remove it if no ``marks`` are in use. Call
        this after SNAT is set up. Raises NftError.
        """
        if not marks:
            if await self.table.exists():
                await self.table.remove()
            return
        known = ", ".join(f"{carrier(mark)} : {mark:#x}" for mark in EGRESS_MARKS)
        await self.table.replace(
            f"  map marks {{ typeof ether daddr : meta mark; elements = {{ {known} }}; }}\n"
            "  chain ingress {\n"
            f'    type filter hook ingress device "{self._gateway}" priority filter; policy accept;\n'
            "    meta mark set ether daddr map @marks meta pkttype set host\n"
            "  }\n"
        )
