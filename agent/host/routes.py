"""Reconcile the routes to other Nodes' Pods: through antrea-gw0 and the tunnel, or directly to an on-link
peer. If another CNI plugin assigns Pod IPs, reconcile a host route to each local Pod IP instead.

The routes carry their own protocol number, so that the agent removes only those that it added. The exception
is a stale tunnel route left by upstream's agent, which is recognized by its form.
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

from agent.host.dump import MAIN, read_neighbors, read_table
from agent.host.gateway import FAMILY, LinkNotFound, link_index
from agent.host.proberules import probe_routes
from agent.host.route_batch import ONLINK, SCOPE_LINK, Route, change_routes
from agent.host.transport import transport_devices
from agent.net.model import IPAddress, IPNetwork, NodeConfig, RemoteNode
from agent.net.traffic import Path, next_hop, path_to
from agent.net.wellknown import VIRTUAL_IP

PROTOCOL = 97  # route protocols 4–255 are free to use; iproute2 names none near this one
VIRTUAL_MAC = "aa:bb:cc:dd:ee:ff"  # Antrea's global virtual MAC: stands for every peer gateway

_BOOT = 3  # RTPROT_BOOT: the protocol of upstream's routes, and of `ip route add`
_PERMANENT = 0x80  # NUD_PERMANENT


class RouteChanges(msgspec.Struct, frozen=True):
    added: int = 0
    removed: int = 0

    def __bool__(self) -> bool:
        return bool(self.added or self.removed)


def desired_routes(
    node: NodeConfig, peers: Iterable[RemoteNode], gateway: int, transport: Mapping[int, int]
) -> set[Route]:
    """Return the desired routes to the peers' Pod CIDRs, using the paths chosen by ``agent.net.traffic``.

    ``gateway`` is the index of antrea-gw0; ``transport`` maps IP versions to transport device indexes. IPv6
    has no onlink routes before Linux 4.16, so, like upstream, add a host route to the peer's gateway. Raises
    LookupError if the transport device is missing.
    """
    routes: set[Route] = set()
    families = {ip.version for ip in node.gateway_ips}
    for peer in peers:
        for cidr in peer.pod_cidrs:
            if cidr.version not in families:  # this family has no flows, and may be disabled on the host
                continue
            path = path_to(node, peer, cidr)
            # Routes to the two halves override another plugin's route without replacing it.
            destinations: list[IPNetwork] = [*cidr.subnets()] if peer.shared_route else [cidr]
            if path is Path.TUNNEL:
                routes.update(Route(each, cidr[1], gateway) for each in destinations)
                if cidr.version == 6:
                    routes.add(Route(ipaddress.ip_network(f"{cidr[1]}/128"), None, gateway))
            elif path is Path.NEIGHBOUR:
                if cidr.version not in transport:
                    raise LinkNotFound(f"no device has this node's IPv{cidr.version} address any more")
                via, device = next_hop(node, peer, cidr), transport[cidr.version]
                routes.update(Route(each, via, device) for each in destinations)
    return routes


def reconcile_routes(
    ipr: IPRoute, node: NodeConfig, peers: Iterable[RemoteNode], pods: Collection[IPAddress] = ()
) -> RouteChanges:
    """Reconcile the routes to ``peers`` and the gateway's permanent neighbors, removing those of an earlier
    traffic mode. ``pods``: addresses behind the gateway but outside its subnets.

    Raises LookupError if a device is missing, and OSError if the kernel rejects a route. The other routes are
    still applied.
    """
    gateway = link_index(ipr, node.gateway_name)
    peers = list(peers)
    wanted = desired_routes(node, peers, gateway, transport_devices(ipr, node.transport_ips, gateway))
    wanted |= {Route(ipaddress.ip_network(ip), None, gateway) for ip in pods}
    if any(not peer.unmoved for peer in peers):
        wanted.update(probe_routes(node, gateway))
    ours = _present(PROTOCOL)
    surplus = [(route, _BOOT) for route in _inherited_routes(gateway) if route not in wanted]
    surplus += [(route, PROTOCOL) for route in ours - wanted]
    lacking = wanted - ours
    if lacking:
        # An identical route from another process is sufficient, but upstream's must become the agent's own.
        lacking -= _present() - _present(_BOOT)
    # The host route to an IPv6 gateway comes before the routes that go through it.
    missing = sorted(lacking, key=lambda route: route.via is not None)
    refusal = None
    # Delete through ``ipr``: the host watch attributes changes on any other socket to another process.
    for route, protocol in surplus:
        try:
            change_route(ipr, "del", route, gateway, protocol)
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


def _inherited_routes(gateway: int) -> list[Route]:
    """Return tunnel routes that this agent did not add: to a subnet via its first address, on the gateway.

    The IPv6 host routes to those first addresses follow them in the list.
    """
    routes = [route for route in _present(_BOOT) if route.device == gateway]
    tunnels = [r for r in routes if r.destination.num_addresses > 1 and r.via == r.destination[1]]
    hosts = {ipaddress.ip_network(route.destination[1]) for route in tunnels}
    return tunnels + [route for route in routes if route.via is None and route.destination in hosts]


def _present(protocol: int = 0) -> set[Route]:
    """Return the main table's single-device routes, optionally only those of ``protocol``."""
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
    """Reconcile the permanent neighbor entries of IPv6 peer gateways. For IPv4, OVS replies to ARP."""
    present = read_neighbors(6, index, _PERMANENT)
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
    """Add a permanent neighbor entry that maps the IP to the virtual MAC. Raises NetlinkError."""
    ipr.neigh(
        "replace",
        dst=str(ip),
        lladdr=VIRTUAL_MAC,
        ifindex=index,
        family=FAMILY[ip.version],
        state=_PERMANENT,
    )
