"""Remove the host state that a previous agent created for Egress, when the feature is disabled."""

from __future__ import annotations

import socket

from pyroute2 import IPRoute

from agent.features.egress import snat
from agent.features.egress.hostips import EgressRoutes
from agent.host import mac_mark
from agent.host.netlink import Netlink
from agent.host.nft import Table
from agent.net.model import NodeConfig
from agent.net.wellknown import EGRESS_LINK, VLAN_LINK
from runtime import log

logger = log.get(__name__)


async def remove(netlink: Netlink, node: NodeConfig) -> bool:
    """Remove Egress links, routes and nftables tables, and return whether there were any.

    Retry on NftError, OSError or TimeoutError.
    """
    # Egress always creates this link, and it is deleted last. Without it, the routing tables are not ours.
    if EGRESS_LINK not in await netlink.run(lambda _: _links()):
        return False
    for name in (snat.TABLE, snat.HANDOVER_TABLE, mac_mark.TABLE, mac_mark.EARLIER_TABLE):
        if await (table := Table(name)).exists():
            await table.remove()
    await EgressRoutes(netlink, node, mac_mark.MACMark(node).rule_match).apply(())
    await netlink.run(_remove_links)
    logger.info("Egress is off: its addresses, rules and routes have been removed")
    return True


def _links() -> dict[str, int]:
    return {name: index for index, name in socket.if_nameindex()}


def _remove_links(ipr: IPRoute) -> None:
    links = _links()
    for name in (*filter(VLAN_LINK.fullmatch, links), EGRESS_LINK):
        ipr.link("del", index=links[name])
