"""Egress is off: what an agent that had it on has left in the host goes."""

from __future__ import annotations

import socket

from pyroute2 import IPRoute

from agent.egress import crossing, snat
from agent.hostips import EgressRoutes
from agent.hostips.devices import EGRESS_LINK
from agent.hostips.egress_vlans import VLAN_LINK
from agent.model import NodeConfig
from agent.nodes.netlink import Netlink
from agent.nodes.nft import Table
from runtime import log

logger = log.get(__name__)


async def remove(netlink: Netlink, node: NodeConfig) -> None:
    """Raises NftError, OSError, TimeoutError; then call it again."""
    # Each such agent makes this link, and it goes last. Without it the routing tables may be anybody's.
    if EGRESS_LINK not in await netlink.run(lambda _: _links()):
        return
    for name in (snat.TABLE, crossing.TABLE, crossing.EARLIER_TABLE):
        if await (table := Table(name)).exists():
            await table.remove()
    await EgressRoutes(netlink, node, crossing.Crossing(node).rule_match).apply(())
    await netlink.run(_remove_links)
    logger.info("Egress is off: its addresses, rules and routes have been removed")


def _links() -> dict[str, int]:
    return {name: index for index, name in socket.if_nameindex()}


def _remove_links(ipr: IPRoute) -> None:
    links = _links()
    for name in (*filter(VLAN_LINK.fullmatch, links), EGRESS_LINK):
        ipr.link("del", index=links[name])
