"""Apply a changed Pod MTU to the Pods that are already running.

The MTU goes on a Pod's default routes, not on its interface, so that the Pod still receives the larger
packets of Nodes that have not changed yet.
"""

from __future__ import annotations

from contextlib import suppress
from functools import partial

from pyroute2 import IPRoute

from agent.datapath.ovs.bridge import OVSBridge
from agent.datapath.ovs.ports import pod_interface
from agent.host.dump import MAIN
from agent.host.gateway import FAMILY, LinkNotFound, link_index
from agent.host.netlink import Netlink, NetworkNamespaceGone
from agent.net.model import PodInterface
from runtime import log

logger = log.get(__name__)


async def update_pod_mtu(bridge: OVSBridge, netlink: Netlink, gateway: str, mtu: int) -> None:
    """Limit the packets of all Pods to ``mtu``, unless the gateway already has that MTU."""
    with suppress(LinkNotFound):
        if await netlink.run(lambda ipr: ipr.get_links(link_index(ipr, gateway))[0].get("mtu")) == mtu:
            return
    for port in bridge.ports():
        if (pod := pod_interface(port)) is None or not (netns := port.external_ids.get("net-ns")):
            continue
        try:
            await netlink.run(partial(set_route_mtu, pod, mtu), netns)
        except (NetworkNamespaceGone, LinkNotFound):
            continue
        except OSError as error:
            logger.error("Failed to set the MTU of Pod %s/%s to %d: %s. Recreate it", *pod.key, mtu, error)


def set_route_mtu(pod: PodInterface, mtu: int, ipr: IPRoute) -> None:
    """Limit the default routes of one Pod. ``ipr`` must be in its network namespace."""
    (link,) = ipr.get_links(link_index(ipr, pod.ifname))
    if link.get("address") != pod.mac:  # a path in /proc can belong to another process by now
        return
    limit = {"metrics": {"mtu": mtu}} if mtu < link.get("mtu") else {}
    for family in {FAMILY[ip.version] for ip in pod.ips}:
        for route in list(ipr.get_routes(family=family, table=MAIN)):
            if not route["dst_len"] and route.get("oif") == link["index"]:
                kept = {key: route.get(key) for key in ("oif", "gateway", "priority", "proto", "flags")}
                ipr.route("replace", family=family, **{k: v for k, v in kept.items() if v}, **limit)
