"""The node's packet filter: what leaves the pod network, and what the node itself sends into it.

One nftables table of our own (inet antrea), replaced as a whole in one transaction whenever its text changes:

- A packet of a pod to an address outside all pod CIDRs leaves with the node's address: nobody out there has a
  route to the pod's (Antrea v2.7), unless noSNAT says that there is one.
- A packet that has the mark of an Egress IP here, and not that address, is dropped.
- On the kernel datapath, packets that the node itself sends to its pods carry mark bit 31, by which the
  pipeline lets kubelet's probes pass whatever policies say. The userspace datapath does not see marks, and
  goes by the gateway's address.
- The userspace datapath only taps the host ends of the pods' veth pairs: what arrives there is dropped before
  the node's own stack looks at it (agent.cni.veth keeps it out by other means as well). Its tunnels' packets
  are forwarded (agent.nodes.underlay), and are no connections that anybody would want to know.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Iterable

from agent.egress.crossing import MASK
from agent.model import IPNetwork, NodeConfig, RemoteNode
from agent.nodes.nft import NftError, Table
from agent.nodes.unmasqueraded import forget_unmasqueraded
from runtime import log

logger = log.get(__name__)

TABLE = "inet antrea"
HOST_LOCAL_MARK = 0x80000000
UNDERLAY = "antrea-underlay"
HOST_ENDS = 0x616E  # the link group of the pods' host ends


class HostRules:
    """Keeps the table; every call of ``reconcile`` that finds it as wanted costs one look at the kernel."""

    def __init__(self, config: NodeConfig) -> None:
        self._config = config
        self.table = Table(TABLE)
        self._complaint = ""
        self._known = False  # whether the table has been set
        self._missed = False  # whether connections may have left without it, and are not forgotten yet
        self.failed = False  # the last ``reconcile`` did: it is to be called again soon

    async def reconcile(self, peers: Iterable[RemoteNode]) -> None:
        """Never raises: without these rules pods still reach one another. A failure is logged once."""
        outside = [cidr for peer in peers for cidr in peer.pod_cidrs]
        try:
            if self.table.disturbed() or (not self._known and not await self.table.exists()):
                self._missed = True
            await self.table.replace(await asyncio.to_thread(chains, self._config, outside))
            self._known = True
            if self._missed and not self._config.no_snat:
                await self._begin_anew([*self._config.pod_cidrs, *outside])
        except (NftError, OSError, RuntimeError, TimeoutError) as error:
            self.failed = True
            if str(error) != self._complaint:
                self._complaint = str(error)
                logger.error(
                    "The rules of nftables table %s cannot be set: %s; %s", TABLE, error, self._lost()
                )
            return
        self._complaint, self._missed, self.failed = "", False, False

    async def _begin_anew(self, inside: Collection[IPNetwork]) -> None:
        count = await asyncio.to_thread(forget_unmasqueraded, self._config.pod_cidrs, inside)
        if count:
            logger.info("%d connections left with pods' addresses for lack of rules: they begin anew", count)

    def _lost(self) -> str:
        lost = [] if self._config.no_snat else ["pods do not reach addresses outside the cluster"]
        if not self._config.userspace_datapath:
            lost.append("policies apply to kubelet's probes as well")
        return ", and ".join(lost) or "the node hears what pods say to everybody"


def _order(cidr: IPNetwork) -> tuple[int, int, int]:
    return cidr.version, int(cidr.network_address), cidr.prefixlen


def ruleset(config: NodeConfig, peer_cidrs: Iterable[IPNetwork]) -> str:
    """The whole table as nft reads it."""
    return Table(TABLE).text(chains(config, peer_cidrs))


def chains(config: NodeConfig, peer_cidrs: Iterable[IPNetwork]) -> str:
    """What is in the table; the same input gives the same text."""
    everything = sorted({*config.pod_cidrs, *peer_cidrs}, key=_order)
    lines = []
    if not config.userspace_datapath:
        lines += [
            "  chain output {",
            "    type filter hook output priority mangle; policy accept;",
            f'    oifname "{config.gateway_name}" fib saddr type local '
            f"meta mark set meta mark or {HOST_LOCAL_MARK:#x}",
            "  }",
        ]
    else:
        lines += [
            "  chain pods {",
            "    type filter hook prerouting priority -450; policy accept;",
            f"    iifgroup {HOST_ENDS} drop",
            f'    iifname "{UNDERLAY}" notrack',
            "  }",
        ]
    if config.egress or not config.no_snat:
        lines += ["  chain postrouting {", "    type nat hook postrouting priority srcnat; policy accept;"]
    masquerade = "masquerade fully-random" if config.random_ports else "masquerade"
    for own in config.pod_cidrs:
        family = "ip" if own.version == 4 else "ip6"
        inside = ", ".join(str(cidr) for cidr in everything if cidr.version == own.version)
        if config.egress:
            # Others got their address from the table of Egress, which somebody has taken away.
            lines.append(
                f'    {family} saddr {{ {inside} }} oifname != "{config.gateway_name}" '
                f"meta mark and {MASK:#x} != 0 drop"
            )
        if not config.no_snat:
            lines.append(
                f'    {family} saddr {own} oifname != "{config.gateway_name}" '
                f"{family} daddr != {{ {inside} }} {masquerade}"
            )
    if config.egress or not config.no_snat:
        lines.append("  }")
    return "".join(f"{line}\n" for line in lines)
