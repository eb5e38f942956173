"""Host routes to Services, through a virtual next hop on antrea-gw0 (Antrea v2.7 with proxyAll).

    169.254.0.253 dev antrea-gw0          with the bridge's virtual MAC address
    169.254.0.252 via 169.254.0.253       the DNAT target of NodePorts
    SERVICE CIDR  via 169.254.0.253
    each external address likewise

A dedicated route protocol number lets the agent remove only its own routes.
"""

from __future__ import annotations

import errno
import ipaddress
import os
from collections.abc import Iterable, Iterator, Mapping, Sequence, Set
from functools import partial
from itertools import islice

from pyroute2 import IPRoute
from pyroute2.netlink.exceptions import NetlinkError

from agent.host.dump import MAIN, TableRoute, read_table
from agent.host.gateway import link_index
from agent.host.netlink import Netlink
from agent.host.route_batch import Route, change_routes
from agent.host.routes import change_route, know_virtual_neighbor
from agent.net.model import IPNetwork, NodeConfig
from agent.net.wellknown import VIRTUAL_IP, VIRTUAL_NODE_IP

PROTOCOL = 98  # next to that of the routes to pods
AT_ONCE = 500  # routes; pods that start wait for the same thread

Destinations = Mapping[int, Set[str]]  # by IP version, as "10.96.0.0/12" or "192.0.2.7"


class HostRoutes:
    """Maintains the Service routes incrementally."""

    def __init__(self, netlink: Netlink, node: NodeConfig) -> None:
        self.gateway = 0  # the index of antrea-gw0, as it was
        self._netlink = netlink
        self._node = node
        self._present: dict[int, set[str]] | None = None  # None: not known

    def forget(self) -> None:
        """Invalidate the cache, so that the next ``apply`` rereads the kernel's routes."""
        self._present = None

    async def apply(self, wanted: Destinations) -> list[str]:
        """Install routes to exactly these destinations, and return an error message for each that failed.
        Raises OSError, TimeoutError, or LookupError if antrea-gw0 is missing.
        """
        present, self._present = self._present, None
        if present is None:
            present = await self._netlink.run(self._look)
        problems: list[str] = []
        for version, there in present.items():
            destinations = wanted[version] | {str(VIRTUAL_NODE_IP[version])}
            # Add the wider prefix before deleting the narrower one.
            for few in _batches(destinations - there):
                there |= await self._netlink.run(partial(self._change, "replace", version, few, problems))
            for few in _batches(there - destinations):
                there -= await self._netlink.run(partial(self._change, "del", version, few, problems))
        self._present = present
        return problems

    def _look(self, ipr: IPRoute) -> dict[int, set[str]]:
        """Set up the next hop, delete incorrect routes and return the rest. Runs in the netlink thread."""
        self.gateway = link_index(ipr, self._node.gateway_name)
        found: dict[int, set[str]] = {}
        for version in sorted({ip.version for ip in self._node.gateway_ips}):
            hop = VIRTUAL_IP[version]
            know_virtual_neighbor(ipr, hop, self.gateway)
            to_hop = Route(ipaddress.ip_network(hop), None, self.gateway)
            change_route(ipr, "replace", to_hop, self.gateway, PROTOCOL)
            found[version] = set()
            for route in read_table(version, MAIN, PROTOCOL):
                if (route.via, route.device) == (hop, self.gateway):
                    found[version].add(_text(route.destination))
                elif route != TableRoute(to_hop.destination, None, self.gateway):
                    _remove(ipr, route)
        return found

    def _change(
        self, command: str, version: int, destinations: Sequence[str], problems: list[str], _: IPRoute
    ) -> set[str]:
        """Add or delete routes, and return the destinations that succeeded. Runs in the netlink thread."""
        hop = VIRTUAL_IP[version]
        routes = [Route(ipaddress.ip_network(text), hop, self.gateway) for text in destinations]
        done = set()
        for text, code in zip(
            destinations, change_routes(command, routes, self.gateway, PROTOCOL), strict=True
        ):
            if code and not (command == "del" and code == errno.ESRCH):
                what = "removed" if command == "del" else "made"
                problems.append(f"The route to {text} cannot be {what}: {os.strerror(code)}.")
            else:
                done.add(text)
        return done


def remove_routes(ipr: IPRoute, gateway_name: str) -> int:
    """Delete all Service routes and next hops, and return the number of routes. Runs in the netlink thread.
    Raises OSError.
    """
    routes = [route for version in VIRTUAL_IP for route in read_table(version, MAIN, PROTOCOL)]
    for route in sorted(routes, key=lambda route: route.via is None):
        _remove(ipr, route)
    for index in ipr.link_lookup(ifname=gateway_name):
        for hop in VIRTUAL_IP.values():
            try:
                ipr.neigh("del", dst=str(hop), ifindex=index)
            except NetlinkError as error:
                if error.code not in (errno.ENOENT, errno.EINVAL):
                    raise
    return len(routes)


def _remove(ipr: IPRoute, route: TableRoute) -> None:
    try:
        change_route(ipr, "del", Route(route.destination, route.via, route.device), route.device, PROTOCOL)
    except NetlinkError as error:
        if error.code != errno.ESRCH:
            raise


def _text(destination: IPNetwork) -> str:
    single = destination.prefixlen == destination.max_prefixlen
    return str(destination.network_address if single else destination)


def _batches(some: Iterable[str]) -> Iterator[list[str]]:
    rest = iter(some)
    while few := list(islice(rest, AT_ONCE)):
        yield few
