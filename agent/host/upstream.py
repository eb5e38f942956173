"""Find and remove the host state that upstream Antrea's agent leaves and this agent does not replace.

All functions block, act on the calling thread's network namespace, and raise OSError.
"""

from __future__ import annotations

import errno
import os
import re
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from ipaddress import ip_address, ip_network
from pathlib import Path

from pyroute2 import IPRoute
from pyroute2.netlink.exceptions import NetlinkError

from agent.host import ipsets
from agent.host import netlink_framing as framing
from agent.host.dump import MAIN, TableRoute, read_messages, read_table
from agent.host.firewall.chains import find_chains, remove_chains
from agent.host.firewall.iptables import OWN_CHAINS
from agent.host.gateway import FAMILY
from agent.host.nft_netlink import delete_table, list_tables
from agent.net.wellknown import VIRTUAL_IP
from runtime.text import abbreviate

# All names and numbers are those of Antrea v2.7.
ROUTE_PROTOCOL = 3  # RTPROT_BOOT
_IPSETS = ("ANTREA-", "CLUSTER-NODE-IP", "LOCAL-FLEXIBLE-IPAM-POD-IP")
_NFTABLES = {("ip", "antrea"), ("ip6", "antrea")}
# Egress replies in hybrid mode. This agent uses the same routing table and IPv4 next hop, with another mark.
_REPLY_TABLE, _REPLY_MARK = 141, 1 << 30
_REPLY_HOP = ip_address("fc01::aabb:ccdd:eefd")
# In OVS's run directory: the database from before a conversion, and the IPsec certificate and key.
_FILES = re.compile(r"conf\.db\.backup.*|.+-[0-9a-f]{10}\.(crt|key)")

_GET_RULES, _RULE_PRIORITY, _RULE_MARK = 34, 6, 10  # RTM_GETRULE, FRA_PRIORITY, FRA_FWMARK
_ANY_SCOPE = 255  # RT_SCOPE_NOWHERE


def find_leftovers(ovs_run_dir: Path) -> list[str]:
    """Return a short description of each kind of leftover on this Node."""
    found = {
        "iptables chains": {chain for _, _, chains in find_chains(_is_leftover) for chain in chains},
        "IP sets": set(ipsets.find_ipsets(_IPSETS)),
        "nftables tables": {" ".join(table) for table in _NFTABLES.intersection(list_tables())},
        "routes to": {str(route.destination) for _, route in _routes()},
        "IP rules for table": {str(_REPLY_TABLE) for _ in _rules()},
        "files": {path.name for path in _files(ovs_run_dir)},
    }
    return [f"{kind} {abbreviate(sorted(names), 3)}" for kind, names in found.items() if names]


def remove_leftovers(ovs_run_dir: Path) -> None:
    """Remove the leftovers. They include upstream's Node policies, so this agent's must be enforced first."""
    # Upstream adds these chains to every host, and this agent only to those whose firewall needs them.
    # They go first: once they stop leading to upstream's policies, a running agent rewrites them.
    for backend, _, _ in find_chains(lambda table, chain: table == "filter" and chain in OWN_CHAINS):
        if unneeded := backend.read().unneeded_chains():
            backend.remove(unneeded)
    remove_chains(_is_leftover)
    for table in _NFTABLES.intersection(list_tables()):
        delete_table(*table)
    _remove_routing()
    for path in _files(ovs_run_dir):
        path.unlink(missing_ok=True)
    ipsets.remove_ipsets(_IPSETS)


def _is_leftover(table: str, chain: str) -> bool:
    return chain.startswith("ANTREA-") and not (table == "filter" and chain in OWN_CHAINS)


def _routes() -> Iterator[tuple[int, TableRoute]]:
    """Yield upstream's routes for Services and Egress replies, with their routing tables."""
    for version, hop in VIRTUAL_IP.items():
        routes = read_table(version, MAIN, ROUTE_PROTOCOL)
        yield from ((MAIN, route) for route in routes if route.via == hop)
        yield from ((MAIN, route) for route in routes if route.destination == ip_network(hop))
    yield from ((_REPLY_TABLE, route) for route in read_table(6, _REPLY_TABLE) if route.via == _REPLY_HOP)


def _rules() -> list[tuple[int, int]]:
    """Return the address family and the priority of each of upstream's rules for Egress replies."""
    size = framing.ROUTE.size  # a rule's header has the family and the table in the same places
    return [
        (header[0], int.from_bytes(attributes.get(_RULE_PRIORITY, b""), sys.byteorder))
        for header, attributes in read_messages(_GET_RULES, bytes(size), size)
        if header[4] == _REPLY_TABLE and attributes.get(_RULE_MARK) == _REPLY_MARK.to_bytes(4, sys.byteorder)
    ]


def _remove_routing() -> None:
    with IPRoute() as ipr:
        for family, priority in _rules():
            with _deleting(f"the IP rule for table {_REPLY_TABLE}"):
                match = {"fwmark": _REPLY_MARK, "fwmask": _REPLY_MARK}
                ipr.rule("del", family=family, table=_REPLY_TABLE, priority=priority, **match)
        for table, route in _routes():
            with _deleting(f"the route to {route.destination}"):
                ipr.route(
                    "del", family=FAMILY[route.destination.version], table=table, dst=str(route.destination),
                    oif=route.device, proto=ROUTE_PROTOCOL, scope=_ANY_SCOPE,
                )  # fmt: skip
            if route.via == _REPLY_HOP:
                with _deleting(f"the neighbor {route.via}"):
                    ipr.neigh("del", dst=str(route.via), ifindex=route.device)


@contextmanager
def _deleting(subject: str) -> Iterator[None]:
    try:
        yield
    except NetlinkError as error:
        if error.code not in (errno.ENOENT, errno.ESRCH):  # the agent has just replaced it
            raise OSError(error.code, f"cannot delete {subject}: {os.strerror(error.code)}") from error


def _files(ovs_run_dir: Path) -> list[Path]:
    return [path for path in ovs_run_dir.glob("*") if _FILES.fullmatch(path.name)]
