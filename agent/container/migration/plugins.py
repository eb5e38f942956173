"""Find and remove another network plugin's devices, routes and firewall rules.

An address in a Pod CIDR does not show who owns it, because the range can overlap a network of the host. The
evidence is a name or a route protocol that only the plugin uses, its CNI configuration, or the user's word.
Functions raise OSError or SubprocessError.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from contextlib import ExitStack
from ipaddress import ip_network
from typing import Any, NamedTuple

from agent.container.clean_node import remove_links
from agent.container.links import ip, kind_of, list_links
from agent.container.migration.undo import removals_recorded, undone_if_disconnected
from agent.host.firewall.chains import find_chains
from agent.host.ipsets import remove_ipsets
from agent.host.nft_netlink import delete_table, list_tables, set_dormant
from agent.host.routes import PROTOCOL
from agent.net.model import IPNetwork


class Prefixes(NamedTuple):
    """The beginnings of the names that a plugin uses."""

    devices: tuple[str, ...] = ()
    chains: tuple[str, ...] = ()
    sets_and_tables: tuple[str, ...] = ()  # ipsets and nftables tables


DEFAULT_BRIDGE = "cni0"  # of the CNI plugins bridge and flannel
_FLANNEL = Prefixes(("flannel",), ("FLANNEL-",), ("flannel-",))
_CALICO = Prefixes(("vxlan.calico", "vxlan-v6.calico", "wireguard.cali", "wg-v6.cali"), ("cali-",), ("cali",))
_CILIUM = Prefixes(("cilium_", "lxc_health"), ("CILIUM_", "OLD_CILIUM_"), ("cilium_",))
PLUGINS = {
    "Flannel": _FLANNEL,
    "Calico": _CALICO,
    "Canal": Prefixes(*(first + second for first, second in zip(_FLANNEL, _CALICO, strict=True))),
    "Cilium": _CILIUM,
    "GKE Dataplane V2": _CILIUM,
    "kindnet": Prefixes(chains=("KIND-MASQ-AGENT",), sets_and_tables=("kindnet-",)),
    "Weave Net": Prefixes(("weave", "vethwe-"), ("WEAVE",), ("weave-",)),
}
# These devices belong to the kernel or to Open vSwitch, so they only lose addresses and routes.
_BORROWED_DEVICES = {"Calico": ("tunl0",), "Kube-OVN": ("ovn0",), "OVN-Kubernetes": ("ovn-k8s-mp0",)}
_ROUTE_PROTOCOLS = dict.fromkeys(("Calico", "Canal"), ("bird", "80"))  # of BIRD and of Felix


def devices_of(plugin: str, bridges: Collection[str]) -> set[str]:
    """Return the devices on which a plugin has addresses. ``bridges`` are those of its CNI configuration."""
    return {*_created_devices(plugin), *_BORROWED_DEVICES.get(plugin, ()), *_pod_bridges(bridges)}


def remove_bridges(
    pod_cidrs: Collection[IPNetwork],
    bridges: Collection[str] = (DEFAULT_BRIDGE,),
    api_servers: Collection[str] = (),
) -> None:
    """Delete the plugin's Linux bridges that have an address in a Pod CIDR, which the gateway needs."""
    names = _pod_bridges(bridges) & {name for name, _ in _addresses_in(pod_cidrs)}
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
    names, created = PLUGINS.get(plugin, Prefixes()), _created_devices(plugin)
    borrowed = {*_BORROWED_DEVICES.get(plugin, ()), *devices} - {gateway}
    tables = [(family, table) for family, table in list_tables() if table.startswith(names.sets_and_tables)]
    with undone_if_disconnected(api_servers) as undo:
        with removals_recorded(undo):
            _disable_devices(created)
            _clear_ranges((*pod_cidrs, *pools), borrowed, _ROUTE_PROTOCOLS.get(plugin, ()))
        _disable_rules(names.chains, tables, undo)
    remove_links(created, {})
    for family, table in tables:
        delete_table(family, table)
    remove_ipsets(names.sets_and_tables)


def foreign_routes(pod_cidrs: Collection[IPNetwork], gateway: str) -> list[str]:
    """Return the destinations in the Pod CIDRs that have a route of another program than the agent."""
    return [
        route["dst"]
        for _, route in _routes_in(pod_cidrs)
        if route.get("dev") != gateway and route["protocol"] != str(PROTOCOL)
    ]


def _created_devices(plugin: str) -> list[str]:
    return [name for name in list_links() if name.startswith(PLUGINS.get(plugin, Prefixes()).devices)]


def _pod_bridges(names: Collection[str]) -> set[str]:
    """A CNI configuration can also name a bridge of the host, which has an uplink or a default route."""
    links = list_links()
    bridges = {name for name in names if kind_of(links.get(name, {})) == "bridge"}
    with_uplink = {link.get("master") for link in links.values() if kind_of(link) != "veth"}
    defaults = [route for family in ("-4", "-6") for route in ip(family, "route", "show", "default")]
    with_default_route = {hop.get("dev") for route in defaults for hop in route.get("nexthops", [route])}
    return bridges - with_uplink - with_default_route


def _disable_devices(names: Collection[str]) -> None:
    for name in names:
        ip("link", "set", "dev", name, "down")
        ip("address", "flush", "dev", name)


def _clear_ranges(cidrs: Collection[IPNetwork], devices: Collection[str], protocols: Collection[str]) -> None:
    for family, route in _routes_in(cidrs):
        if route["protocol"] in protocols or route.get("dev") in devices:
            _delete_route(family, route)
    for name, address in _addresses_in(cidrs):
        if name in devices:
            ip("address", "delete", address, "dev", name)


def _disable_rules(chains: tuple[str, ...], tables: Collection[tuple[str, str]], undo: ExitStack) -> None:
    for backend, table, found in find_chains(lambda _, chain: chain.startswith(chains)):
        before = backend.read(table)
        backend.remove(found, table)
        undo.callback(backend.reinsert, found, before, table)
    for family, table in tables:
        set_dormant(family, table, True)
        undo.callback(set_dormant, family, table, False)


def _routes_in(cidrs: Collection[IPNetwork]) -> Iterator[tuple[str, Any]]:
    for family in {f"-{cidr.version}" for cidr in cidrs}:
        for route in ip(family, "-details", "route"):
            if route["dst"] != "default" and _is_within(route["dst"], cidrs):
                yield family, route


def _delete_route(family: str, route: Any) -> None:
    device = ("dev", route["dev"]) if "dev" in route else ()
    metric = str(route.get("metric", 0))
    ip(family, "route", "delete", route["dst"], *device, "protocol", route["protocol"], "metric", metric)


def _addresses_in(cidrs: Collection[IPNetwork]) -> Iterator[tuple[str, str]]:
    for link in ip("address"):
        for each in link.get("addr_info", ()):
            if _is_within(each["local"], cidrs):
                yield link["ifname"], f"{each['local']}/{each['prefixlen']}"


def _is_within(text: str, cidrs: Collection[IPNetwork]) -> bool:
    network = ip_network(text)
    return any(network[0] in cidr and network[-1] in cidr for cidr in cidrs)
