"""The routes to the peers' pods, through antrea-gw0 into the tunnel or straight to a peer in the same subnet:
what is wanted against what the kernel has. Where another CNI plugin gives pods their addresses, these are the
routes to the node's own pods instead, one for each address.

Routes carry a protocol number of our own, so that the agent removes those that it made and no others.
"""

from __future__ import annotations

import ipaddress
import os
import socket
from collections.abc import Collection, Iterable, Mapping
from typing import Any

import msgspec
from pyroute2 import IPRoute
from pyroute2.netlink.exceptions import NetlinkError

from agent.hostips.dump import MAIN, read_table
from agent.model import IPAddress, IPNetwork, NodeConfig, RemoteNode
from agent.nodes.gateway import FAMILY, link_index
from agent.nodes.manyroutes import ONLINK, SCOPE_LINK, change_routes
from agent.nodes.transport import transport_devices
from agent.proxy.model import VIRTUAL_IP
from agent.traffic import Path, next_hop, path_to

PROTOCOL = 97  # rtnetlink's numbers 4–255 are for whoever takes one; iproute2 names none near this one
VIRTUAL_MAC = "aa:bb:cc:dd:ee:ff"  # Antrea's global virtual MAC: stands for every peer gateway

_PERMANENT = 0x80  # NUD_PERMANENT


class Route(msgspec.Struct, frozen=True):
    """``via`` None: the destination is on the link itself."""

    destination: IPNetwork
    via: IPAddress | None
    device: int  # its index


class RouteChanges(msgspec.Struct, frozen=True):
    added: int = 0
    removed: int = 0

    def __bool__(self) -> bool:
        return bool(self.added or self.removed)


def wanted_routes(
    node: NodeConfig, peers: Iterable[RemoteNode], gateway: int, transport: Mapping[int, int]
) -> set[Route]:
    """The node's routes to the pod CIDRs of its peers, by the ways that ``agent.traffic`` says.

    ``gateway`` is the index of antrea-gw0, ``transport`` has those of the devices that lead to peers, by
    family.

    IPv6 has no onlink routes before Linux 4.16 and upstream sets a host route to the peer's gateway first,
    which works on all. Raises LookupError where no device leads to a peer.
    """
    routes = set()
    families = {ip.version for ip in node.gateway_ips}
    for peer in peers:
        for cidr in peer.pod_cidrs:
            if cidr.version not in families:  # it has no flows either, and the host may have it switched off
                continue
            path = path_to(node, peer, cidr)
            if path is Path.TUNNEL:
                routes.add(Route(cidr, cidr[1], gateway))
                if cidr.version == 6:
                    routes.add(Route(ipaddress.ip_network(f"{cidr[1]}/128"), None, gateway))
            elif path is Path.NEIGHBOUR:
                if cidr.version not in transport:
                    raise LookupError(f"no device has this node's IPv{cidr.version} address any more")
                routes.add(Route(cidr, next_hop(node, peer, cidr), transport[cidr.version]))
    return routes


def reconcile_routes(
    ipr: IPRoute, node: NodeConfig, peers: Iterable[RemoteNode], pods: Collection[IPAddress] = ()
) -> RouteChanges:
    """Make the kernel's routes to ``peers``, and the permanent neighbours on the gateway, those of the node's
    traffic mode; what an earlier mode has left goes. ``pods``: addresses that are behind the gateway and in
    no subnet of it.

    Raises LookupError where a device is gone, OSError where the kernel refuses; a route that it refuses keeps
    no other from being made.
    """
    gateway = link_index(ipr, node.gateway_name)
    wanted = wanted_routes(node, peers, gateway, transport_devices(ipr, node.transport_ips, gateway))
    wanted |= {Route(ipaddress.ip_network(ip), None, gateway) for ip in pods}
    ours = _present(PROTOCOL)
    surplus, lacking = ours - wanted, wanted - ours
    if lacking:
        lacking -= _present()  # the same route of somebody else's will do
    # The host route to an IPv6 gateway comes before the routes that go through it.
    missing = sorted(lacking, key=lambda route: route.via is not None)
    refusal = None
    for route in surplus:  # through ``ipr``: the host's watch takes any other socket for somebody else's
        try:
            change_route(ipr, "del", route, gateway)
        except NetlinkError as error:
            refusal = refusal or OSError(error.code, f"the route to {route.destination}: {error}")
    for route, code in zip(missing, change_routes("replace", missing, gateway, PROTOCOL), strict=True):
        if code:
            refusal = refusal or OSError(code, f"the route to {route.destination}: {os.strerror(code)}")
    changes = _reconcile_neighbors(
        ipr,
        gateway,
        {route.destination[0] for route in wanted if route.via is None and route.destination.version == 6},
    )
    if refusal is not None:
        raise refusal
    return RouteChanges(len(missing) + changes.added, len(surplus) + changes.removed)


def _present(protocol: int = 0) -> set[Route]:
    """The routes of the main table that lead to one device; with ``protocol`` those that have this number."""
    found = (route for version in FAMILY for route in read_table(version, MAIN, protocol))
    return {Route(route.destination, route.via, route.device) for route in found if route.device}


def change_route(ipr: IPRoute, command: str, route: Route, gateway: int, protocol: int = PROTOCOL) -> None:
    """Add (``replace``) or ``del`` a route of the main table. Raises NetlinkError."""
    arguments: dict[str, Any] = {
        "family": FAMILY[route.destination.version],
        "dst": str(route.destination),
        "oif": route.device,
        "table": MAIN,
        "proto": protocol,
    }
    if route.via is not None:
        arguments["gateway"] = str(route.via)
        if route.destination.version == 4 and route.device == gateway:
            arguments["flags"] = ONLINK
    elif route.destination.version == 4:
        arguments["scope"] = SCOPE_LINK
    ipr.route(command, **arguments)


def _reconcile_neighbors(ipr: IPRoute, index: int, wanted: set[Any]) -> RouteChanges:
    """IPv6 peers' gateways have permanent neighbour entries; OVS answers ARP for the IPv4 ones itself."""
    present = {
        ipaddress.ip_address(message.get("dst")): message.get("lladdr")
        for message in ipr.get_neighbours(family=socket.AF_INET6, ifindex=index)
        if message["state"] & _PERMANENT and message.get("ifindex", index) == index
    }
    added = removed = 0
    for ip, mac in present.items():
        if mac == VIRTUAL_MAC and ip not in wanted and ip != VIRTUAL_IP[6]:  # that one is for Services
            ipr.neigh("del", dst=str(ip), ifindex=index, family=socket.AF_INET6)
            removed += 1
    for ip in wanted:
        if present.get(ip) != VIRTUAL_MAC:
            know_virtual_neighbor(ipr, ip, index)
            added += 1
    return RouteChanges(added, removed)


def know_virtual_neighbor(ipr: IPRoute, ip: IPAddress, index: int) -> None:
    """Packets to the address go to the bridge without a question. Raises NetlinkError."""
    ipr.neigh(
        "replace",
        dst=str(ip),
        lladdr=VIRTUAL_MAC,
        ifindex=index,
        family=FAMILY[ip.version],
        state=_PERMANENT,
    )
