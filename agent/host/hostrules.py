"""The Node's nftables rules for traffic that leaves the Pod network, or enters it from the host.

The table (inet antrea) is replaced in one transaction whenever its text changes:

- Pod traffic to addresses outside all Pod CIDRs is masqueraded (Antrea v2.7), unless noSNAT is set.
- A packet that has an Egress mark but was not translated to the Egress IP is dropped.
- On the kernel datapath, packets from the host to its Pods get mark bit 31, which exempts kubelet's probes
  from policies. The userspace datapath does not see marks and matches the gateway's address instead.
  Forwarded packets with that address get a fixed TTL, so that policies still apply. The host's own packets
  with any other source get another one, which exempts them.
- The userspace datapath only taps the host ends of veth pairs, so packets arriving there are dropped before
  the host stack handles them (see also veth.py). Its tunnel packets are forwarded without connection tracking
  (agent.datapath.underlay).
- Tunnel packets that Pods send are dropped, and those of Nodes are not tracked (tunnelrules.py).
- Probes between Nodes are forwarded like Pod traffic (proberules.py).
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Iterable

from agent.host.deprecated_conntrack import flush_unmasqueraded
from agent.host.localsources import local_sources
from agent.host.mac_mark import MASK
from agent.host.nft import NftError, Table
from agent.host.nft_drops import DISCARD_COPY, drop
from agent.host.proberules import probe_chains
from agent.host.tunnelrules import guard_chains, notrack_chains
from agent.net.model import Acceleration, IPNetwork, NodeConfig, RemoteNode, TunnelUse
from agent.net.tunnels import source_nat
from agent.net.wellknown import HOST_LOCAL_TTL, MASQUERADED_TTL, UNTRACKED_MAC
from apis.antrea.drops import DropReason
from runtime import log

logger = log.get(__name__)

TABLE = "inet antrea"
HOST_LOCAL_MARK = 0x80000000
UNDERLAY = "antrea-underlay"
UNDERLAY_UPLINK = "antrea-xdp-k"  # the kernel's end of agent.datapath.uplink
HOST_ENDS = 0x616E  # the link group of the pods' host ends


class HostRules:
    """Maintains the nftables table. If nothing has changed, ``reconcile`` costs one listing."""

    def __init__(self, config: NodeConfig) -> None:
        self._config = config
        self.table = Table(TABLE, "tunnel packets that Pods forge" if guard_chains(config) else "")
        self.track_tunnels = True  # until the host's firewall is known to accept untracked packets
        self._complaint = ""
        self._known = False  # whether the table has been set
        self._missed = False  # whether connections may have begun with another masquerade rule, or none
        self.on_masquerading: Callable[[Collection[IPNetwork]], None] | None = None
        """Called with all Pod CIDRs after the masquerade rule has appeared or gone, in place of a flush."""
        self.failed = False  # the last ``reconcile`` failed and should be retried soon

    async def reconcile(self, peers: Iterable[RemoteNode]) -> None:
        """Update the table. A failure is logged once, not raised: Pod-to-Pod traffic works without it."""
        outside = [cidr for peer in peers for cidr in peer.pod_cidrs]
        try:
            masquerades = not self._config.no_snat
            if self.table.disturbed() and masquerades:
                self._missed = True
            elif not self._known:
                self._missed |= await self.table.has_chain("translate") != masquerades
            await self.table.replace(
                await asyncio.to_thread(chains, self._config, outside, self.track_tunnels)
            )
            self._known = True
            inside = [*self._config.pod_cidrs, *outside]
            if self._missed and self.on_masquerading is not None:
                self.on_masquerading(inside)
            elif self._missed and masquerades:
                await asyncio.to_thread(flush_unmasqueraded, self._config.pod_cidrs, inside)
        except (NftError, OSError, RuntimeError, TimeoutError) as error:
            self.failed = True
            if str(error) != self._complaint:
                self._complaint = str(error)
                logger.error(
                    "The rules of nftables table %s cannot be set: %s; %s", TABLE, error, self._lost()
                )
            return
        self._complaint, self._missed, self.failed = "", False, False

    def _lost(self) -> str:
        lost = [] if self._config.no_snat else ["pods do not reach addresses outside the cluster"]
        if not self._config.userspace_datapath:
            lost.append("policies apply to kubelet's probes as well")
        else:
            lost.append("connections that the node masquerades to its pods skip ingress policies")
        return ", and ".join(lost)


def underlay_device(config: NodeConfig) -> str:
    """Return the device through which the userspace datapath's tunnel packets enter and leave the kernel."""
    has_uplink = config.acceleration is Acceleration.AF_XDP and config.tunnel_use is TunnelUse.PODS
    return UNDERLAY_UPLINK if has_uplink else UNDERLAY


def _order(cidr: IPNetwork) -> tuple[int, int, int]:
    return cidr.version, int(cidr.network_address), cidr.prefixlen


def _mark_local(config: NodeConfig, match: str = "") -> list[str]:
    return [
        f'    oifname "{config.gateway_name}" {match}{source} meta mark set meta mark or {HOST_LOCAL_MARK:#x}'
        for source in local_sources(config)
    ]


def _label_origin(config: NodeConfig) -> list[str]:
    """Return chains that set a packet's TTL if its source address does not show whether the host sent it.

    The origin is known only before source NAT and the address only after it, so a mark links the two chains.
    A MAC address cannot be the label: setting one needs the egress hook of Linux 5.16.
    """
    gateway = f'"{config.gateway_name}"'
    own, forwarded = (f"meta mark and {HOST_LOCAL_MARK:#x} {operator} 0" for operator in ("!=", "=="))
    lines = [
        "  chain before_snat {",
        "    type filter hook postrouting priority mangle; policy accept;",
        f"    oifname {gateway} meta mark set meta mark and {HOST_LOCAL_MARK - 1:#x}",
        # IPv6 forwards packets from elsewhere that claim one of the host's addresses.
        *_mark_local(config, "meta iif 0 "),
        "  }",
        "  chain after_snat {",
        "    type filter hook postrouting priority 200; policy accept;",
        f"    oifname != {gateway} accept",
        # Their TTL has a meaning, and they do not reach the ingress rules.
        "    ip daddr 224.0.0.0/4 accept",
        "    ip6 daddr ff00::/8 accept",
        "    icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert, nd-redirect } accept",
    ]
    for address in config.gateway_ips:
        family, ttl = ("ip", "ip ttl") if address.version == 4 else ("ip6", "ip6 hoplimit")
        lines += [
            f"    {forwarded} {ttl} {HOST_LOCAL_TTL} {ttl} set {HOST_LOCAL_TTL - 1}",  # a firewall has set it
            f"    {forwarded} {family} saddr {address} {ttl} set {MASQUERADED_TTL}",
            f"    {own} {family} saddr {address} {ttl} {MASQUERADED_TTL} {ttl} set {MASQUERADED_TTL + 1}",
            f"    {own} {family} saddr != {address} {ttl} set {HOST_LOCAL_TTL}",
        ]
    return [*lines, "  }"]


def _skip_conntrack(config: NodeConfig) -> list[str]:
    """Return a chain for the connections of pool Pods of which the host sees one direction only.

    Conntrack would mark their packets as invalid, and kube-proxy and firewalls drop those.
    """
    if not config.uplink_ofport:
        return []
    return [
        "  chain one_way {",
        "    type filter hook prerouting priority raw; policy accept;",
        *([f"    {config.tunnels.match} return"] if config.tunnels else []),  # for guard_chains
        f'    iifname "{config.gateway_name}" ether saddr {UNTRACKED_MAC} notrack',
        "  }",
    ]


def ruleset(config: NodeConfig, peer_cidrs: Iterable[IPNetwork]) -> str:
    """Return the nft script that replaces the table."""
    return Table(TABLE).text(chains(config, peer_cidrs))


def chains(config: NodeConfig, peer_cidrs: Iterable[IPNetwork], track_tunnels: bool = True) -> str:
    """Return the table's chains as deterministic text."""
    everything = sorted({*config.pod_cidrs, *peer_cidrs}, key=_order)
    lines = []
    if not config.userspace_datapath:
        lines += [
            "  chain output {",
            "    type filter hook output priority mangle; policy accept;",
            *_mark_local(config),
            "  }",
        ]
    else:
        lines += [
            "  chain pods {",
            "    type filter hook prerouting priority -450; policy accept;",
            f"    iifgroup {HOST_ENDS} {DISCARD_COPY}",
            f'    iifname "{underlay_device(config)}" notrack',
            "  }",
            *_label_origin(config),
        ]
    lines += guard_chains(config) + _skip_conntrack(config) + probe_chains(config, everything)
    if not track_tunnels:
        lines += notrack_chains(config)
    if not config.no_snat:
        rules = source_nat(config.tunnels, fully_random=config.random_ports)
        lines += ["  chain translate {", *(f"    {rule}" for rule in rules), "  }"]
    if config.egress or not config.no_snat:
        lines += ["  chain postrouting {", "    type nat hook postrouting priority srcnat; policy accept;"]
    for own in config.pod_cidrs:
        family = "ip" if own.version == 4 else "ip6"
        inside = ", ".join(str(cidr) for cidr in everything if cidr.version == own.version)
        if config.egress:
            # Marked packets get here only if another process has removed the Egress SNAT table.
            lines.append(
                f'    {family} saddr {{ {inside} }} oifname != "{config.gateway_name}" '
                f"meta mark and {MASK:#x} != 0 {drop(DropReason.EGRESS_NOT_READY)}"
            )
        if not config.no_snat:
            lines.append(
                f'    {family} saddr {own} oifname != "{config.gateway_name}" '
                f"{family} daddr != {{ {inside} }} jump translate"
            )
    if config.egress or not config.no_snat:
        lines.append("  }")
    return "".join(f"{line}\n" for line in lines)
