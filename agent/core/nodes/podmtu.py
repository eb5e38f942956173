"""Apply a changed Pod MTU to the Pods that are already running.

The MTU goes on a Pod's default routes, not on its interface, so that the Pod still receives the larger
packets of Nodes that have not changed yet. With noEncap, the same limit makes room for the Egress tunnel.
"""

from __future__ import annotations

from contextlib import suppress
from functools import partial
from typing import Any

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
    await limit_pods(bridge, netlink, mtu)


async def limit_pods(bridge: OVSBridge, netlink: Netlink, mtu: int) -> None:
    """Limit the packets that all Pods send to ``mtu``, or lift the limit where the interface implies it."""
    for port in bridge.ports():
        if (pod := pod_interface(port)) is not None:
            await limit_pod(netlink, pod, mtu)


async def limit_pod(netlink: Netlink, pod: PodInterface, mtu: int) -> None:
    """Like ``limit_pods``, for one Pod. A failure is only logged."""
    try:
        with suppress(NetworkNamespaceGone, LinkNotFound):
            if pod.netns:
                await netlink.run(partial(set_route_mtu, pod, mtu), pod.netns)
    except OSError as error:
        logger.error("Failed to set the MTU of Pod %s/%s to %d: %s. Recreate it", *pod.key, mtu, error)


async def is_limited(bridge: OVSBridge, netlink: Netlink, pod: PodInterface, mtu: int) -> bool:
    """Return whether the Pod's routes limit all of its packets for other Nodes to ``mtu``. Raises OSError."""
    port = bridge.port(pod.name)
    if pod.subnet or port is None or not (netns := port.external_ids.get("net-ns")):
        return False  # the subnet of a pool Pod spans Nodes
    try:
        return await netlink.run(partial(_has_route_mtu, pod, mtu), netns)
    except (NetworkNamespaceGone, LinkNotFound):
        return False


def set_route_mtu(pod: PodInterface, mtu: int, ipr: IPRoute) -> None:
    """Limit the default routes of one Pod. ``ipr`` must be in its network namespace."""
    (link,) = ipr.get_links(link_index(ipr, pod.ifname))
    if link.get("address") != pod.mac:  # a path in /proc can belong to another process by now
        return
    limit = {"metrics": {"mtu": mtu}} if mtu < link.get("mtu") else {}
    for route in _default_routes(pod, ipr):
        if route.get(("metrics", "mtu")) == (mtu if limit else None):
            continue
        kept = {key: route.get(key) for key in ("family", "oif", "gateway", "priority", "proto", "flags")}
        ipr.route("replace", **{key: value for key, value in kept.items() if value}, **limit)


def _has_route_mtu(pod: PodInterface, mtu: int, ipr: IPRoute) -> bool:
    limits = [route.get(("metrics", "mtu")) for route in _default_routes(pod, ipr)]
    return bool(limits) and all(limit and limit <= mtu for limit in limits)


def _default_routes(pod: PodInterface, ipr: IPRoute) -> list[Any]:
    index = link_index(ipr, pod.ifname)
    return [
        route
        for version in {ip.version for ip in pod.ips}
        for route in ipr.get_routes(family=FAMILY[version], table=MAIN)
        if not route["dst_len"] and route.get("oif") == index
    ]
