"""The optional parts of the kernel that each setting needs, with a sample that tests each part. No I/O."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

from agent.config import Settings
from agent.net.model import TunnelUse


@dataclass(frozen=True, slots=True)
class Ability:
    """A part of the kernel. ``sample`` is the body of a table of ``family``, or else a type of link."""

    name: str
    options: str
    sample: str
    family: str = ""


@dataclass(frozen=True, slots=True)
class Need:
    """What one feature needs. ``alternative`` is a change of settings that avoids it."""

    feature: str
    abilities: tuple[Ability, ...]
    alternative: str = ""
    essential: bool = False  # the agent does not start without it


def _rule(name: str, options: str, rule: str, hook: str = "input", family: str = "inet") -> Ability:
    kind = "nat" if hook == "postrouting" else "filter"
    if hook in ("ingress", "egress"):
        family, hook = "netdev", f'{hook} device "lo"'
    sample = f"  chain trial {{\n    type {kind} hook {hook} priority 0;\n    {rule}\n  }}\n"
    return Ability(f"nftables {name}", options, sample, family)


INET = _rule("inet tables", "CONFIG_NF_TABLES_INET", "ip saddr { 192.0.2.0/25, 192.0.2.200 } drop")
FIB = _rule("fib", "CONFIG_NFT_FIB_INET", "fib saddr type local accept")
_CONNTRACK = _rule("ct", "CONFIG_NFT_CT", "ct state new,invalid drop")
_COUNTER = _rule("counter", "CONFIG_NFT_COUNTER", "counter drop")
_MASQUERADE = _rule("masquerade", "CONFIG_NFT_MASQ", "masquerade fully-random", "postrouting")
_NAT = _rule("NAT", "CONFIG_NFT_NAT", "snat ip to 192.0.2.1 fully-random", "postrouting")
_REJECT = _rule("reject", "CONFIG_NFT_REJECT", "reject")
_LOG = _rule("log", "CONFIG_NFT_LOG, CONFIG_NF_LOG_SYSLOG, CONFIG_NFT_LIMIT", "limit rate 1/second log")
_IPSEC = _rule("IPsec matches", "CONFIG_XFRM", "meta ipsec missing drop")
_DUP = _rule("dup", "CONFIG_NFT_DUP_IPV4", 'dup to ip daddr device "lo"', family="ip")
_INGRESS = _rule(
    "ingress hooks", "CONFIG_NF_TABLES_NETDEV, CONFIG_NETFILTER_INGRESS", "meta pkttype set host", "ingress"
)
_EGRESS = _rule("egress hooks", "CONFIG_NETFILTER_EGRESS, Linux 5.16", "accept", "egress")
_NETDEV_FIB = _rule("netdev fib", "CONFIG_NFT_FIB_NETDEV", "fib daddr type local accept", "ingress")
_NETDEV_DUP = _rule("netdev dup", "CONFIG_NFT_DUP_NETDEV", 'dup to "lo"', "ingress")
_FWD = _rule("fwd", "CONFIG_NFT_FWD_NETDEV", 'fwd to "lo"', "ingress")
_OWNER = Ability("nftables table owners", "Linux 5.12", "  flags owner;\n", "inet")


def _link(kind: str) -> Ability:
    return Ability(f"{kind} devices", f"CONFIG_{kind.upper()}", kind)


POD_NETWORK = Need("the Pod network", (INET, _CONNTRACK, _COUNTER, _MASQUERADE), essential=True)
EGRESS = Need("Egress", (_NAT, _INGRESS), "turn off the feature gate Egress", essential=True)


def optional_egress_needs(settings: Settings) -> Iterator[Need]:
    """Yield the needs of Egress with noEncap, where the agent runs without Egress if one is not met."""
    if settings.egress and not settings.traffic_mode.tunnels:
        yield EGRESS
        yield from _tunnel_needs(settings)


def _tunnel_needs(settings: Settings) -> Iterator[Need]:
    config = settings.config
    if config.ovs_datapath_type == "netdev":
        alternative = "set trafficEncapMode to noEncap" if settings.traffic_mode.tunnels else ""
        yield Need("a tunnel on the userspace datapath", (_NETDEV_FIB, _FWD), alternative)
    elif config.tunnel_type in ("geneve", "vxlan"):  # loading GRE's module would create devices
        yield Need("the tunnel between Nodes", (_link(config.tunnel_type),), "change tunnelType")


def needs(settings: Settings) -> Iterator[Need]:
    """Yield the needs of the enabled features, except ``optional_egress_needs``."""
    config, gates = settings.config, settings.gates
    if settings.external:
        yield Need("an external node", (_FWD, _EGRESS))
        return
    yield POD_NETWORK
    if settings.egress and settings.traffic_mode.tunnels:
        yield EGRESS
    if settings.tunnel_use is TunnelUse.PODS:
        yield from _tunnel_needs(settings)
    if config.antrea_proxy.proxy_all and config.antrea_proxy.balances(gates):
        yield Need("proxyAll", (_NAT,), "turn off antreaProxy.proxyAll", essential=True)
    if config.node_port_local.ports(gates):
        yield Need("NodePortLocal", (_NAT, FIB), "turn off nodePortLocal.enable", essential=True)
    if config.multicast.is_enabled(gates):
        yield Need("multicast", (_DUP, FIB), "turn off multicast.enable")
    if gates.enabled("NodeNetworkPolicy"):
        yield Need("NodeNetworkPolicy", (_REJECT, _LOG), "turn off that feature gate")
    if gates.enabled("SecondaryNetwork"):
        yield Need("SecondaryNetwork", (_NETDEV_DUP, _FWD), "turn off that feature gate")
    if config.enable_bridging_mode:
        yield Need("bridging mode", (_NETDEV_DUP, _FWD), "turn off enableBridgingMode")
    if config.protect_nftables:
        yield Need("protectNFTables", (_OWNER,), "turn off that setting")
    if settings.encryption != "none":
        ability = _IPSEC if settings.encryption == "ipsec" else _link("wireguard")
        yield Need("encryption", (ability,), "change trafficEncryptionMode")
    if config.multicluster.is_enabled(gates) and config.multicluster.encrypted:
        alternative = "change multicluster.trafficEncryptionMode"
        yield Need("multi-cluster encryption", (_link("wireguard"),), alternative)
