"""Find and remove another network plugin's devices, routes and firewall rules.

An address in a Pod CIDR does not show who owns it, because the range can overlap a network of the host. The
evidence is a name or a route protocol that only the plugin uses, its CNI configuration, or the user's word.
Functions raise OSError or SubprocessError.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from contextlib import ExitStack
from ipaddress import ip_network
from typing import Any

from agent.container.clean_node import remove_links
from agent.container.links import ip, kind_of, list_links
from agent.container.migration.undo import removals_recorded, undone_if_disconnected
from agent.host.firewall.chains import find_chains
from agent.host.ipsets import remove_ipsets
from agent.host.nft_netlink import delete_table, list_tables, set_dormant
from agent.host.routes import PROTOCOL
from agent.net.model import IPNetwork
from apis import networkplugins
from apis.networkplugins import Prefixes as Prefixes

DEFAULT_BRIDGE = "cni0"  # of the CNI plugins bridge and flannel
PLUGINS = {name: plugin.names for name, plugin in networkplugins.KNOWN.items()}
_BIRD = "bird"  # a route protocol


def devices_of(plugin: str, bridges: Collection[str], named: Collection[str]) -> set[str]:
    """Return a plugin's devices, given the bridges in its configuration and the user's names."""
    return {*_created_devices(plugin), *_borrowed_devices(plugin, named), *_pod_bridges(bridges)}


def remove_bridges(
    pod_cidrs: Collection[IPNetwork],
    bridges: Collection[str] = (DEFAULT_BRIDGE,),
    api_servers: Collection[str] = (),
) -> None:
    """Delete the plugin's Linux bridges that have an address in a Pod CIDR, which the gateway needs."""
    names = _pod_bridges(bridges) & {name for name, _ in _addressed_in(pod_cidrs)}
    with undone_if_disconnected(api_servers) as undo, removals_recorded(undo):
        _disable_devices(names)
    remove_links(names, {})


def remove(
    plugin: str,
    pod_cidrs: Collection[IPNetwork],
    pools: Collection[IPNetwork],
    gateway: str,
    devices: Collection[str] = (),
    api_servers: Collection[str] = (),
) -> None:
    """Remove a plugin's state. Changes that cannot be undone follow a check of the API servers.

    ``pools`` are Calico's. ``devices`` stay, but lose their addresses and routes in the Pod ranges.
    """
    record, created = networkplugins.named(plugin), _created_devices(plugin)
    names = record.names
    borrowed = _borrowed_devices(plugin, devices) - {gateway}
    tables = [(family, table) for family, table in list_tables() if table.startswith(names.sets_and_tables)]
    with undone_if_disconnected(api_servers) as undo:
        with removals_recorded(undo):
            _disable_devices(created)
            _clear_ranges((*pod_cidrs, *pools), borrowed, record.route_protocols)
        _disable_rules(names.chains, tables, undo)
    remove_links(created, {})
    for family, table in tables:
        delete_table(family, table)
    remove_ipsets(names.sets_and_tables)


def foreign_routes(pod_cidrs: Collection[IPNetwork], gateway: str) -> list[str]:
    """Return the destinations in the Pod CIDRs that have a route of another program than the agent."""
    return [
        route["dst"]
        for route, _ in _routes_in(pod_cidrs)
        if route.get("dev") != gateway and route["protocol"] != str(PROTOCOL)
    ]


def _created_devices(plugin: str) -> list[str]:
    return [name for name in list_links() if name.startswith(networkplugins.named(plugin).names.devices)]


def _pod_bridges(names: Collection[str]) -> set[str]:
    """A CNI configuration can also name a bridge of the host, which has an uplink or a default route."""
    links = list_links()
    bridges = {name for name in names if kind_of(links.get(name, {})) == "bridge"}
    with_uplink = {link.get("master") for link in links.values() if kind_of(link) != "veth"}
    return bridges - with_uplink - _with_default_route()


def _borrowed_devices(plugin: str, named: Collection[str]) -> set[str]:
    return {*networkplugins.named(plugin).borrowed_devices, *named} - _with_default_route()


def _with_default_route() -> set[str]:
    defaults = [route for family in ("-4", "-6") for route in ip(family, "route", "show", "default")]
    return {hop.get("dev") for route in defaults for hop in route.get("nexthops", [route])}


def _disable_devices(names: Collection[str]) -> None:
    for name in names:
        ip("link", "set", "dev", name, "down")
        ip("address", "flush", "dev", name)


def _clear_ranges(cidrs: Collection[IPNetwork], devices: Collection[str], protocols: Collection[str]) -> None:
    routes = list(_routes_in(cidrs))
    # Calico's BIRD adds a blackhole route for each of the Node's blocks. Without one, BIRD is the host's.
    if not any((each.get("type"), each["protocol"]) == ("blackhole", _BIRD) for each, _ in routes):
        protocols = set(protocols) - {_BIRD}
    selectors = {
        (cidr, "protocol", each["protocol"]) for each, cidr in routes if each["protocol"] in protocols
    }
    selectors |= {(cidr, "dev", each["dev"]) for each, cidr in routes if each.get("dev") in devices}
    for cidr, key, value in selectors:
        ip(f"-{cidr.version}", "route", "flush", "root", str(cidr), key, value)
    for name, cidr in _addressed_in(cidrs):
        if name in devices:
            ip("address", "flush", "dev", name, "to", str(cidr))


def _disable_rules(chains: tuple[str, ...], tables: Collection[tuple[str, str]], undo: ExitStack) -> None:
    for backend, table, found in find_chains(lambda _, chain: chain.startswith(chains)):
        before = backend.read(table)
        backend.remove(found, table)
        undo.callback(backend.reinsert, found, before, table)
    for family, table in tables:
        set_dormant(family, table, True)
        undo.callback(set_dormant, family, table, False)


def _routes_in(cidrs: Collection[IPNetwork]) -> Iterator[tuple[Any, IPNetwork]]:
    """Yield each route of the main table that lies in one of the ranges, with that range."""
    for family in {f"-{cidr.version}" for cidr in cidrs}:
        for route in ip(family, "-details", "route"):
            if route["dst"] != "default" and (cidr := _containing(route["dst"], cidrs)):
                yield route, cidr


def _addressed_in(cidrs: Collection[IPNetwork]) -> set[tuple[str, IPNetwork]]:
    """Return each device that has an address in one of the ranges, with that range."""
    return {
        (link["ifname"], cidr)
        for link in ip("address")
        for each in link.get("addr_info", ())
        if (cidr := _containing(each["local"], cidrs))
    }


def _containing(text: str, cidrs: Collection[IPNetwork]) -> IPNetwork | None:
    network = ip_network(text)
    return next((cidr for cidr in cidrs if network[0] in cidr and network[-1] in cidr), None)
