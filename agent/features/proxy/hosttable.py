"""The host's nftables table for Service traffic (Antrea v2.7 with proxyAll).

    to a NodePort of this Node ─▶ DNAT to the virtual IP ─▶ antrea-gw0
    to an external IP ──────────▶ notrack ────────────────▶ antrea-gw0
    to a port of a shared IP ───▶ see ``shared_ips`` ─────▶ antrea-gw0
    from the bridge's virtual IP ─▶ masquerade

Its chains run before kube-proxy's, because OVS could not recognize traffic that the host had already
translated. No packet marks are needed, so it works with both datapaths.

Traffic from host processes is masqueraded to the gateway IP, so that replies take the same path. This also
covers 127.0.0.1, which needs ``route_localnet``. Since that would expose the host's local servers, Pod
packets with loopback addresses are dropped first.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Set
from pathlib import Path

from agent.features.proxy.shared_ips import shared_ip_chains, shared_ip_rules
from agent.host.localsources import local_senders
from agent.host.nft import NftError, Table
from agent.host.nft_drops import drop
from agent.net.model import NodeConfig
from agent.net.tunnels import source_nat
from agent.net.wellknown import VIRTUAL_IP, VIRTUAL_NODE_IP
from apis.antrea.drops import DropReason

TABLE = "inet antrea-proxy"
BEFORE_KUBE_PROXY = -101  # dstnat - 1, which nft understands for one of the two hooks only

Elements = Mapping[str, Set[str]]  # by the set's name
_TYPES = {
    "nodeport": "meta l4proto . th dport",
    "nodeaddress": "{family} daddr",
    "externalip": "{family} daddr",
    "externalport": "{family} daddr . meta l4proto . th dport",
}


def set_name(kind: str, version: int) -> str:
    return kind if version == 4 else f"{kind}-6"


_SETS = {
    set_name(kind, version): key.format(family=family)
    for kind, key in _TYPES.items()
    for version, family in ((4, "ip"), (6, "ip6"))
}


class _Table(Table):
    watched = False  # whether any change notification has arrived, even for the agent's own

    def heard(self, port: int) -> None:
        self.watched = True
        super().heard(port)


class HostTable:
    """Maintains the proxy's nftables table, updating its set elements incrementally."""

    def __init__(self, node: NodeConfig) -> None:
        self.table = _Table(TABLE)
        self._node = node
        self._present: Elements | None = None  # None: not known

    def in_doubt(self) -> bool:
        """Return whether another process may have changed the nftables table since the last call."""
        return self.table.disturbed() or not self.table.watched

    def forget(self) -> None:
        """Invalidate the cache, so that the next ``apply`` replaces the whole table."""
        self._present = None

    async def apply(self, wanted: Elements) -> Elements:
        """Update the table's sets, and return the elements that may be new. The argument must not change
        during the call. Raises NftError, OSError or TimeoutError, leaving the table unchanged.
        """
        present, self._present = self._present, None
        if present is not None and (commands := "".join(_difference(present, wanted))):
            try:
                sets = {name: _SETS[name] for name in wanted}
                await self.table.change_elements(commands, sets, "raw-output-proxy-all")
            except NftError:  # the table is not what it was
                present = None
        if present is None:
            await self.table.change(self.table.text(contents(self._node, wanted)))
        self._present = {name: frozenset(elements) for name, elements in wanted.items()}
        return {
            name: elements - (present or {}).get(name, frozenset())
            for name, elements in self._present.items()
        }


def _difference(present: Elements, wanted: Elements) -> Iterator[str]:
    for name, elements in wanted.items():
        for command, some in (("delete", present[name] - elements), ("add", elements - present[name])):
            if some:
                yield f"{command} element {TABLE} {name} {{ {', '.join(some)} }}\n"


def contents(node: NodeConfig, elements: Elements) -> str:
    """Return the table's sets and chains in nft syntax."""
    gateway = f'"{node.gateway_name}"'
    # The userspace datapath leaves SCTP to kube-proxy, which translates only what is tracked.
    balanced = "meta l4proto != sctp " if node.userspace_datapath else ""
    lines = []
    chains: dict[str, list[str]] = {
        "raw-prerouting-proxy-all": ["type filter hook prerouting priority raw; policy accept;"],
        "raw-output-proxy-all": ["type filter hook output priority raw; policy accept;"],
        "nat-prerouting-proxy-all": [
            f"type nat hook prerouting priority {BEFORE_KUBE_PROXY}; policy accept;"
        ],
        "nat-output-proxy-all": [f"type nat hook output priority {BEFORE_KUBE_PROXY}; policy accept;"],
        "nat-postrouting-proxy-all": ["type nat hook postrouting priority srcnat; policy accept;"],
    }
    before, leaving, to_host, from_host, after = chains.values()
    chains |= shared_ip_chains()
    spoofed = drop(DropReason.SPOOFED_SOURCE)
    before += [f"iifname {gateway} ip {which} 127.0.0.0/8 {spoofed}" for which in ("saddr", "daddr")]
    for own in node.gateway_ips:
        family, version = ("ip", 4) if own.version == 4 else ("ip6", 6)
        for kind in _TYPES:
            name = set_name(kind, version)
            lines += [f"set {name} {{", f"  typeof {_SETS[name]}"]
            if elements.get(name):
                lines.append(f"  elements = {{ {', '.join(elements[name])} }}")
            lines.append("}")
        # Node IPs stay tracked even if a Service lists them, because all host traffic uses them.
        # Without fib, ``HostServices`` keeps them out of the set.
        to_service, from_service = (
            f"{family} {which} @{set_name('externalip', version)} "
            + (f"fib {which} type != local " if node.nft_fib else "")
            + f"{balanced}notrack"
            for which in ("daddr", "saddr")
        )
        before += [to_service, from_service]
        leaving.append(to_service)
        for chain, rule in shared_ip_rules(node, version, set_name("externalport", version)):
            chains[chain].append(rule)
        to_node = (
            f"{family} daddr @{set_name('nodeaddress', version)} "
            f"meta l4proto . th dport @{set_name('nodeport', version)} "
            f"counter dnat {family} to {VIRTUAL_NODE_IP[version]}"
        )
        to_host.append(to_node)
        from_host.append(to_node)
        for sender in local_senders(node, version):
            local = f"oifname {gateway} {sender} {family} saddr != {own}"
            if version == 6:  # masquerading would choose the destination, if the host has that address
                shared = f"{_SETS['externalport-6']} @externalport-6"
                after += [
                    f"{local} {shared} {rule}" for rule in source_nat(node.tunnels, own, fully_random=True)
                ]
            after += [f"{local} {rule}" for rule in source_nat(node.tunnels, fully_random=True)]
        after += [f"{family} saddr {VIRTUAL_IP[version]} {rule}" for rule in source_nat(node.tunnels)]
    for name, rules in chains.items():
        lines += [f"chain {name} {{", *(f"  {rule}" for rule in rules), "}"]
    return "".join(f"  {line}\n" for line in lines)


def set_route_localnet(gateway_name: str, allowed: bool) -> dict[str, str]:
    """Set route_localnet on the gateway, and return the sysctl with its value. Raises OSError."""
    key, value = f"net/ipv4/conf/{gateway_name}/route_localnet", "1" if allowed else "0"
    path = Path("/proc/sys", key)
    if path.read_text().strip() != value:
        path.write_text(value)
    return {key: value}
