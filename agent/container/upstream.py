"""The steps on a Node when ``antctl migrate`` moves it from upstream Antrea, or back.

    from upstream    upstream's Pod stops ─▶ this agent starts ─▶ remove_upstream_state
    back             this agent stops ─▶ prepare_hand_back ─▶ upstream's Pod is Ready ─▶ finish_hand_back

They run in a Pod like that of clean_node: ``host`` has the host's directories, and ``devices`` are the
configured names of the gateway and the bridge. All functions block, can be repeated, and raise OSError or
SubprocessError.
"""

from __future__ import annotations

import socket
import subprocess
import time
from collections.abc import Collection
from contextlib import suppress
from pathlib import Path

from pyroute2 import IPRoute
from pyroute2.netlink.exceptions import NetlinkError

from agent.container import clean_node, upstream_ovsdb
from agent.container.clean_node import OVS_RUN_DIR, RUN_DIR, remove_paths, run
from agent.container.install_cni import BUNDLE
from agent.container.links import is_ovs_port, kind_of, list_links
from agent.core.nodepolicies.enforcement import TABLE as NODE_POLICIES
from agent.core.policies.disk import DIRECTORIES
from agent.core.policies.objects import OF_POLICIES
from agent.datapath.pipeline import registers
from agent.features.proxy.hostroutes import PROTOCOL as SERVICE_ROUTES
from agent.features.upstream.feature import ENFORCING, SOCKET
from agent.host import conntrack, routes
from agent.host.dump import MAIN, read_addresses, read_neighbors, read_table
from agent.host.files import bin_directories
from agent.host.firewall import firewalld, nftables
from agent.host.firewall.chains import find_chains
from agent.host.firewall.iptables import OWN_CHAINS
from agent.host.gateway import write_settings
from agent.host.hostrules import HOST_ENDS
from agent.host.netlink_framing import attribute
from agent.host.nft_netlink import delete_table, list_tables
from agent.host.route_batch import Route
from agent.host.upstream import ROUTE_PROTOCOL, remove_leftovers
from agent.host.vswitchd import OffloadFiles
from agent.net.model import IPAddress
from agent.net.wellknown import EGRESS_LINK, EGRESS_REPLY_MAC, VLAN_LINK
from runtime.errors import ConfigurationError

POLL = 0.1  # seconds

_FORWARD = "ANTREA-FORWARD"
# These would translate upstream's marks to the wrong Egress IPs, or redirect packets to deleted links.
_DISTURBING_TABLES = ("antrea-egress", "antrea-underlay", "antrea-bridging", "antrea-secondary")
_PERMANENT = 0x80  # NUD_PERMANENT


def release_egress_ips(addresses: Collection[IPAddress], timeout: float) -> None:
    """Wait until no Egress link has one of the addresses. Delete those that remain after the timeout."""
    deadline = time.monotonic() + timeout
    while (assigned := _assigned(addresses)) and time.monotonic() < deadline:
        time.sleep(POLL)
    for link, address in assigned:
        # Without this setting, the kernel deletes the other addresses of the subnet too.
        write_settings({f"net/ipv4/conf/{link}/promote_secondaries": "1"})
        try:
            run("ip", "address", "delete", address, "dev", link)
        except subprocess.CalledProcessError:
            if (link, address) in _assigned(addresses):  # otherwise the agent was faster
                raise


def _assigned(addresses: Collection[IPAddress]) -> list[tuple[str, str]]:
    """Return those of the addresses that are on Egress links, as the link and the address with its prefix."""
    links = {i: name for i, name in socket.if_nameindex() if name == EGRESS_LINK or VLAN_LINK.fullmatch(name)}
    found = (each for each in read_addresses() if each.device in links and each.ip in addresses)
    return [(links[each.device], f"{each.ip}/{each.prefix_length}") for each in found]


def remove_upstream_state(host: Path, timeout: float) -> None:
    """Wait until the running agent enforces its own rules, and then remove upstream's leftovers."""
    deadline = time.monotonic() + timeout
    while (state := _agent_state(host)) != ENFORCING:
        if time.monotonic() >= deadline:
            raise TimeoutError(
                f"upstream's rules stay, because antrea-agent has not replaced them after {timeout:g} s: "
                f"{state or 'it is not running, or still starting'}. Check the agent's log on this Node."
            )
        time.sleep(POLL)
    remove_leftovers(host / OVS_RUN_DIR)


def _agent_state(host: Path) -> str:
    """Return the agent's reply, or an empty string if there is none."""
    with suppress(OSError), socket.socket(socket.AF_UNIX) as connection:
        connection.settimeout(10)
        connection.connect(str(host / RUN_DIR / SOCKET))
        return connection.recv(4096).decode().strip()
    return ""


def _require_stopped_agent(host: Path) -> None:
    if _agent_state(host):
        raise OSError("antrea-py's agent is still running on this Node. Stop it first.")


def prepare_hand_back(host: Path, devices: Collection[str]) -> None:
    """Remove the state that would disturb upstream's agent. Call it once this agent and OVS have stopped.

    Node policies, masquerading and the routes to Pods and Services stay, so that traffic continues.
    """
    _require_stopped_agent(host)
    try:
        ports = upstream_ovsdb.hand_back(host / OVS_RUN_DIR / "conf.db")
    except ConfigurationError as error:
        raise OSError(
            f"cannot change OVS's database: {error}. That needs OVS to be stopped, and free space"
        ) from error
    links = list_links()
    gateways = [links[name]["ifindex"] for name in devices if name in links and is_ovs_port(name, links)]
    # Upstream would adopt an Egress IP without renewing its lifetime, so the Egress links go too.
    own = clean_node.own_links(links, ()) - ports - set(devices)
    clean_node.remove_policy_routing(links)
    clean_node.remove_links([name for name in own if kind_of(links[name]) != "openvswitch"], links)
    for family, name in list_tables():
        if name.startswith(_DISTURBING_TABLES):
            delete_table(family, name)
    _hand_back_routes(gateways)
    _remove_own_chains(OWN_CHAINS - {_FORWARD})
    _flush_connections(registers.L7_INGRESS_MARK.mask | registers.L7_EGRESS_MARK.mask)
    _remove_files(host)


def finish_hand_back(host: Path, devices: Collection[str]) -> None:
    """Remove the rest of this agent's state. Call it once upstream's agent is Ready."""
    _require_stopped_agent(host)
    _flush_connections(registers.L7_EGRESS_MARK.mask)  # cached flows may have marked more since
    if nftables.has_table(*NODE_POLICIES.split()) and not _has_upstream_policies():
        raise OSError(
            "upstream's agent does not enforce Node policies yet, so those of antrea-py stay. Enable its "
            f"feature gate NodeNetworkPolicy and try again, or run `nft delete table {NODE_POLICIES}`."
        )
    links = list_links()
    for gateway in (name for name in devices if name in links and is_ovs_port(name, links)):
        # Before the table of proxyAll goes, which keeps Pods from reaching the host's loopback addresses.
        write_settings({f"net/ipv4/conf/{gateway}/route_localnet": "0"})
        for family in ("ipv4", "ipv6"):
            defaults = {"retrans_time_ms": "1000", "mcast_solicit": "3"}
            write_settings({f"net/{family}/neigh/{gateway}/{key}": defaults[key] for key in defaults})
    clean_node.flush_routes(SERVICE_ROUTES)  # upstream has replaced those that it needs
    for family, name in list_tables():
        if name.startswith("antrea-") or (family, name) == ("inet", "antrea"):
            delete_table(family, name)
    for name in (name for name, link in links.items() if link.get("group") == str(HOST_ENDS)):
        try:
            run("ip", "link", "set", "dev", name, "group", "0")
        except subprocess.CalledProcessError:
            if name in list_links():  # otherwise its Pod has just been deleted
                raise
    _remove_own_chains({_FORWARD})
    if nftables.has_table("inet", "firewalld"):
        with firewalld.connect(host) as daemon:
            daemon.remove()
    firewalld.remove_files(host)


def _hand_back_routes(gateways: Collection[int]) -> None:
    """Give the routes to Pods upstream's protocol. In networkPolicyOnly mode, it would not add them again."""
    try:
        with IPRoute() as ipr:
            for version in (4, 6):
                for each in read_table(version, MAIN, routes.PROTOCOL):
                    route = Route(each.destination, each.via, each.device)
                    gateway = each.device if each.device in gateways else 0
                    routes.change_route(ipr, "replace", route, gateway, ROUTE_PROTOCOL)
                for gateway in gateways:
                    for ip, mac in read_neighbors(version, gateway, _PERMANENT).items():
                        if mac == EGRESS_REPLY_MAC:
                            ipr.neigh("del", dst=str(ip), ifindex=gateway)
    except NetlinkError as error:
        raise OSError(error.code, f"cannot change the routes to Pods: {error}") from error


def _remove_own_chains(names: Collection[str]) -> None:
    """Remove these chains of the filter table, unless they have upstream's rules, which have comments."""
    for backend, _, chains in find_chains(lambda table, chain: table == "filter" and chain in names):
        rules = backend.read().rules
        backend.remove(
            {name for name in chains if '--comment "Antrea: ' not in " ".join(rules.get(name, ()))}
        )


def _has_upstream_policies() -> bool:
    found = find_chains(lambda table, chain: table == "filter" and chain in OWN_CHAINS)
    return any(backend.read().upstream_policy_chains() for backend, _, _ in found)


def _flush_connections(marks: int) -> None:
    """Delete OVS's conntrack entries with one of these mark bits.

    Upstream marks connections with layer 7 rules differently, and would pass this agent's uninspected.
    """
    for version, zone in registers.ZONE.items():
        number = zone.to_bytes(2)
        entries = conntrack.connections(version, [attribute(conntrack.ZONE, number)])
        marked = (each for each in entries if int.from_bytes(each.get(conntrack.MARK, b"")) & marks)
        conntrack.forget(version, (each for each in marked if each.get(conntrack.ZONE) == number))


def _remove_files(host: Path) -> None:
    """Delete the plugin and the agent's state. The CNI configuration stays, so that the Node stays Ready."""
    for directory in bin_directories(host):
        if (directory / BUNDLE).exists():  # otherwise the plugin is upstream's
            clean_node.remove_plugin(directory)
    clean_node.remove_state(host)
    ovs, policies = host / OVS_RUN_DIR, host / RUN_DIR / "networkpolicy"
    # Upstream reads these policy files if it finds no controller, and allows all traffic if there are none.
    kept = {ovs, host / RUN_DIR / "cni", policies, *(policies / DIRECTORIES[kind] for kind in OF_POLICIES)}
    remove_paths({*(host / RUN_DIR).glob("*"), *policies.glob("*")} - kept)
    remove_paths([ovs / "start_ovs.lock", OffloadFiles(ovs).supervised, *ovs.glob("conf.db.damaged-*")])
