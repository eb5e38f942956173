"""With noEncap and hybrid, return Egress replies through the tunnel on which the connection arrived.

The main routing table would send them to the Pod's Node without a tunnel. That Node's host has never seen
the connection, so kube-proxy, a firewall or strict reverse path filtering would drop them.

    reply ─▶ mark ─▶ routing table 141 ─▶ a virtual next hop on antrea-gw0 ─▶ OVS: tunnel to the Pod's Node

Replies include the packets that this Node itself sends for a connection, such as ICMP errors and resets.

With noEncap, the gateway's MTU leaves no room for the tunnel's header, so the route has the tunnel's MTU.
"""

from __future__ import annotations

import errno
import socket
from ipaddress import ip_address, ip_network

from pyroute2 import IPRoute
from pyroute2.netlink.exceptions import NetlinkError

from agent.host.dump import TableRoute, read_neighbors, read_route_mtus, read_table
from agent.host.gateway import FAMILY
from agent.host.mac_mark import MASK
from agent.host.route_batch import ONLINK
from agent.net.model import NodeConfig
from agent.net.traffic import tunnels_egress_replies
from agent.net.wellknown import EGRESS_REPLY_MAC

ROUTING_TABLE = 141
MARK = 0x20000000  # of packets and of connections

_RULE = {"table": ROUTING_TABLE, "priority": 32000, "fwmark": MARK, "fwmask": MARK}
_NEXT_HOP = {4: ip_address("169.254.0.251"), 6: ip_address("fe80::a:251")}
_DEFAULT = {4: ip_network("0.0.0.0/0"), 6: ip_network("::/0")}
_TCP_IP_HEADERS = {4: 40, 6: 60}  # bytes
_PERMANENT = 0x80  # NUD_PERMANENT
_LOCK_MTU = 1 << 2  # RTAX_MTU; older kernels apply only a locked MTU to forwarded packets


def chains(node: NodeConfig) -> str:
    """Return the nftables chains that mark the replies to other Nodes' Pods.

    Requests have the mark only while they pass firewalld's reverse path filter, and replies only while they
    are routed: the tunnel packet would inherit it.
    """
    if not tunnels_egress_replies(node):
        return ""
    mark, unmark = (
        f"meta mark set meta mark or {MARK:#x}",
        f"meta mark set meta mark and {MARK ^ 0xFFFFFFFF:#x}",
    )
    marked = f"ct mark and {MARK:#x} != 0"
    requests = "".join(
        f'    iifname "{node.gateway_name}" meta mark and {MASK:#x} != 0 ct direction original '
        f"{'ip' if cidr.version == 4 else 'ip6'} saddr != {cidr} ct mark set ct mark or {MARK:#x} {mark}\n"
        for cidr in node.pod_cidrs
    )
    # A handover marks all connections that it imports, including those of this Node's Pods.
    replies = "".join(
        f"    {marked} ct direction reply {'ip' if cidr.version == 4 else 'ip6'} daddr != {cidr} {mark}\n"
        for cidr in node.pod_cidrs
    )
    # The host's own errors may still be addressed to the Egress IP, so only conntrack knows the Pod.
    own = "".join(
        f"    {marked} ct direction reply "
        f"ct original {'ip' if cidr.version == 4 else 'ip6'} saddr != {cidr} {mark}\n"
        for cidr in node.pod_cidrs
    )
    # For Pods whose routes the agent cannot limit, such as those with a network stack of their own.
    clamps = "".join(
        f"    {marked} meta nfproto ipv{version} tcp flags & syn != 0 "
        f"tcp option maxseg size set {node.egress_mtu - headers}\n"
        for version, headers in _TCP_IP_HEADERS.items()
        if node.egress_mtu
    )
    return f"""\
  chain mark_requests {{
    type filter hook prerouting priority mangle; policy accept;
{requests}  }}
  chain mark_replies {{
    type filter hook prerouting priority 100; policy accept;
    {marked} ct direction original {unmark}
{replies}  }}
  chain mark_own_replies {{
    type route hook output priority mangle; policy accept;
{own}  }}
  chain unmark_replies {{
    type filter hook postrouting priority mangle; policy accept;
    {marked} {unmark}
{clamps}  }}
"""


def reconcile_routes(ipr: IPRoute, node: NodeConfig, has_egress_ips: bool) -> None:
    """Add or remove the rule, the route and its next hop. Raises NetlinkError or OSError."""
    needed = has_egress_ips and tunnels_egress_replies(node)
    for version, family in FAMILY.items():
        hop, present = _NEXT_HOP[version], read_table(version, ROUTING_TABLE)
        route = {"family": family, "table": ROUTING_TABLE, "dst": str(_DEFAULT[version]), "gateway": str(hop)}
        neighbor = {"family": family, "dst": str(hop)}
        if needed and any(cidr.version == version for cidr in node.pod_cidrs):
            gateway = socket.if_nametoindex(node.gateway_name)
            if (
                read_neighbors(version, gateway, _PERMANENT).get(hop) != EGRESS_REPLY_MAC
            ):  # upstream's differs
                ipr.neigh("replace", ifindex=gateway, lladdr=EGRESS_REPLY_MAC, state=_PERMANENT, **neighbor)
            has_mtu = node.egress_mtu in read_route_mtus(version, ROUTING_TABLE)
            if TableRoute(_DEFAULT[version], hop, gateway) not in present or not has_mtu:
                limit = {"metrics": {"mtu": node.egress_mtu, "lock": _LOCK_MTU}} if node.egress_mtu else {}
                ipr.route("replace", oif=gateway, flags=ONLINK if version == 4 else 0, **route, **limit)
            _change_rule(ipr, "add", family)
        elif stale := next((each for each in present if each.via == hop), None):
            _change_rule(ipr, "del", family)
            ipr.route("del", oif=stale.device, **route)
            if hop in read_neighbors(version, stale.device, _PERMANENT):
                ipr.neigh("del", ifindex=stale.device, **neighbor)


def _change_rule(ipr: IPRoute, command: str, family: int) -> None:
    try:
        ipr.rule(command, family=family, **_RULE)
    except NetlinkError as error:
        if error.code not in (errno.EEXIST, errno.ENOENT):
            raise
