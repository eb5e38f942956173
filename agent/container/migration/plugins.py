"""Remove another network plugin's devices, routes and firewall rules. Raises OSError or SubprocessError."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from ipaddress import ip_network
from typing import NamedTuple

from agent.container.clean_node import remove_links
from agent.container.links import ip, kind_of, list_links
from agent.host.firewall.chains import remove_chains
from agent.host.ipsets import remove_ipsets
from agent.host.nft_netlink import delete_table, list_tables
from agent.host.routes import PROTOCOL
from agent.net.model import IPNetwork


class Prefixes(NamedTuple):
    """The beginnings of the names that a plugin uses."""

    devices: tuple[str, ...] = ()
    chains: tuple[str, ...] = ()
    sets_and_tables: tuple[str, ...] = ()  # ipsets and nftables tables


_FLANNEL = Prefixes(("flannel",), ("FLANNEL-",), ("flannel-",))
_CALICO = Prefixes(("vxlan.calico", "vxlan-v6.calico", "wireguard.cali", "wg-v6.cali"), ("cali-",), ("cali",))
_CALICO_PROTOCOLS = ("bird", "80")  # of the routes of BIRD and of Felix
PLUGINS = {
    "Flannel": _FLANNEL,
    "Calico": _CALICO,
    "Canal": Prefixes(*(first + second for first, second in zip(_FLANNEL, _CALICO, strict=True))),
    "Cilium": Prefixes(("cilium_", "lxc_health"), ("CILIUM_", "OLD_CILIUM_"), ("cilium_",)),
    "kindnet": Prefixes(chains=("KIND-MASQ-AGENT",), sets_and_tables=("kindnet-",)),
    "Weave Net": Prefixes(("weave", "vethwe-"), ("WEAVE",), ("weave-",)),
}


def remove_bridges(pod_cidrs: Collection[IPNetwork]) -> None:
    """Delete the Linux bridges that have an address in a Pod CIDR, which the agent's gateway needs."""
    links = list_links()
    for name in {name for name, _ in _addresses_in(pod_cidrs)}:
        if kind_of(links[name]) == "bridge":
            ip("link", "delete", "dev", name)


def remove(plugin: str, pod_cidrs: Collection[IPNetwork], pools: Collection[IPNetwork], gateway: str) -> None:
    """Remove what is known of a plugin, and all addresses and routes in the Pod CIDRs but the agent's.

    ``pools`` are Calico's. They can overlap the host's networks, so only Calico's routes are removed there.
    """
    names = PLUGINS.get(plugin, Prefixes())
    remove_links([name for name in list_links() if name.startswith(names.devices)], {})
    for name, address in _addresses_in(pod_cidrs):
        if name != gateway:
            ip("address", "delete", address, "dev", name)
    for family in {f"-{cidr.version}" for cidr in pod_cidrs}:
        for route in ip(family, "-details", "route"):
            protocol = route["protocol"]
            ranges = (*pod_cidrs, *pools) if protocol in _CALICO_PROTOCOLS else pod_cidrs
            is_own = route.get("dev") == gateway or protocol == str(PROTOCOL)
            if not is_own and route["dst"] != "default" and _is_within(route["dst"], ranges):
                metric = str(route.get("metric", 0))
                ip(family, "route", "delete", route["dst"], "protocol", protocol, "metric", metric)
    remove_chains(lambda _, chain: chain.startswith(names.chains))
    remove_ipsets(names.sets_and_tables)
    for family, table in list_tables():
        if table.startswith(names.sets_and_tables):
            delete_table(family, table)


def _addresses_in(cidrs: Collection[IPNetwork]) -> Iterator[tuple[str, str]]:
    for link in ip("address"):
        for each in link.get("addr_info", ()):
            if _is_within(each["local"], cidrs):
                yield link["ifname"], f"{each['local']}/{each['prefixlen']}"


def _is_within(text: str, cidrs: Collection[IPNetwork]) -> bool:
    network = ip_network(text)
    return any(network[0] in cidr and network[-1] in cidr for cidr in cidrs)
