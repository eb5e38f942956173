"""Find the veth pair that the primary CNI plugin created, and detach it from the host's network stack.

``find_pod_end`` and ``configure_pod_end`` run in the Pod's network namespace, the others in the Node's.
"""

from __future__ import annotations

import socket
from typing import Any

import msgspec
from pyroute2 import IPRoute

from agent.host import ipv6, veth
from agent.host.gateway import link_index
from agent.host.offload import Offloads
from agent.host.routes import VIRTUAL_MAC

_MAIN_TABLE = 254
_PERMANENT = 0x80  # NUD_PERMANENT


class PodEnd(msgspec.Struct, frozen=True):
    index: int
    peer: int  # the index of the host end
    mac: str


def find_pod_end(ipr: IPRoute, ifname: str) -> PodEnd:
    """Return the Pod end of the veth pair. Raises veth.WrongInterface."""
    found = ipr.link_lookup(ifname=ifname)
    if not found:
        raise veth.WrongInterface(f"the pod has no interface {ifname}")
    (link,) = ipr.get_links(found[0])
    kind = _kind(link)
    if kind != "veth":
        raise veth.WrongInterface(
            f"{ifname} is a device of the kind {kind or 'physical'}, and only what comes over a veth pair "
            "can be led through Open vSwitch. Configure the first plugin so that it makes one"
        )
    return PodEnd(found[0], int(link.get("link")), str(link.get("address")).lower())


def find_host_end(ipr: IPRoute, pod_end: PodEnd) -> tuple[str, str]:
    """Return the host end's name and MAC. Raises veth.WrongInterface if it is not in this namespace."""
    for link in ipr.get_links(kind="veth"):
        if link["index"] == pod_end.peer and link.get("link") == pod_end.index:
            return str(link.get("ifname")), str(link.get("address"))
    raise veth.WrongInterface("the other end of the pod's veth pair is not in the node's network namespace")


def take_host_end(ipr: IPRoute, name: str) -> None:
    """Reserve the host end for OVS: detach it from any Linux bridge and the host stack; flush its routes."""
    index = link_index(ipr, name)
    (link,) = ipr.get_links(index)
    master = link.get("master")
    if master and _kind(ipr.get_links(master)[0]) == "bridge":
        ipr.link("set", index=index, master=0)
    veth.reserve_for_ovs(ipr, name)
    for family in (socket.AF_INET, socket.AF_INET6):
        ipr.flush_routes(family=family, table=_MAIN_TABLE, oif=index)


def configure_pod_end(
    ipr: IPRoute,
    ifname: str,
    *,
    with_ipv6: bool,
    offloads: Offloads = Offloads.ALL,
    checksum_offload: bool = True,
) -> None:
    """Add static neighbors for the Pod's IPv6 next hops, since the host end no longer responds. OVS handles
    ARP. For ``offloads`` and ``checksum_offload``, see ``veth.configure``.
    """
    index = link_index(ipr, ifname)
    if with_ipv6:
        ipv6.switch_on("lo", ifname)
    (offloads if checksum_offload else Offloads.NONE).apply(ifname)
    for route in ipr.get_routes(family=socket.AF_INET6, table=_MAIN_TABLE):
        if route.get("oif") == index and route.get("gateway"):
            ipr.neigh(
                "replace",
                family=socket.AF_INET6,
                ifindex=index,
                dst=route.get("gateway"),
                lladdr=VIRTUAL_MAC,
                state=_PERMANENT,
            )


def _kind(link: Any) -> str:
    information = link.get("linkinfo")
    return str(information.get("kind") or "") if information is not None else ""
