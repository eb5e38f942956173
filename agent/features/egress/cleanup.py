"""Remove the host state that a previous agent created for Egress, when the feature is disabled."""

from __future__ import annotations

import socket

from agent.features.egress import snat
from agent.features.egress.hostips import EgressRoutes
from agent.host import links, mac_mark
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
    if EGRESS_LINK not in await netlink.call(_link_names):
        return False
    for name in (snat.TABLE, snat.HANDOVER_TABLE, mac_mark.TABLE, mac_mark.EARLIER_TABLE):
        if await (table := Table(name)).exists():
            await table.remove()
    await EgressRoutes(netlink, node, mac_mark.MACMark(node).rule_match).apply(())
    await netlink.call(_remove_links)
    logger.info("Egress is off: its addresses, rules and routes have been removed")
    return True


def _link_names() -> list[str]:
    return [name for _, name in socket.if_nameindex()]


def _remove_links() -> None:
    for name in (*filter(VLAN_LINK.fullmatch, _link_names()), EGRESS_LINK):
        links.delete(name)
