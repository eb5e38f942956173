"""Mark connections for the policy routing of the Amazon VPC CNI plugin.

The plugin routes a Pod's packets through the interface that owns the Pod's address. Connections that use the
Node's address must use the primary interface instead, so it marks them. Its rules match only its own veth
devices, and with chaining the packets come from the gateway.

Upstream jumps to the plugin's AWS-CONNMARK-CHAIN-0, which recent versions do not create with iptables-nft.
The agent therefore reads the exempt destinations from the plugin's source NAT chain.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from ipaddress import IPv4Network, collapse_addresses

from agent.host.firewall.iptables import BACKENDS, Backend, options
from agent.host.hostwatch import HostSubscription, HostWatch
from agent.host.nft import NftError, Table
from runtime.workqueue import ReconcileLoop, Retry

TABLE = "ip antrea-eks"
MARK = 0x80  # the default of AWS_VPC_K8S_CNI_CONNMARK
POLL = 10.0  # seconds between reads of the plugin's rules

_SNAT_CHAIN = "AWS-SNAT-CHAIN-"


class ConnectionMarks:
    def __init__(self, gateway: str, watch: HostWatch, report: Callable[[str, list[str]], None]) -> None:
        self._gateway = gateway
        self._report = report
        self._table = Table(TABLE)
        self.loop = ReconcileLoop("eks", self._reconcile, severity=None)
        watch.follow(HostSubscription(self.loop.trigger_now, tables=(self._table,)))

    async def _reconcile(self) -> float:
        try:
            await self._table.replace(chains(self._gateway, await asyncio.to_thread(snat_exemptions)))
        except (NftError, OSError, ValueError) as error:
            effect = "Pods on secondary network interfaces may not reach addresses outside the VPC"
            self._report("eks", [f"Cannot install the connection marks for EKS: {error}. {effect}."])
            raise Retry from error
        self._report("eks", [])
        return POLL


def snat_exemptions() -> list[IPv4Network] | None:
    """Return the destinations that the plugin does not translate, or None if it has no source NAT rule.

    Blocks. Raises OSError or ValueError.
    """
    for backend in BACKENDS:
        if backend.version != 4 or not backend.has_table("nat"):
            continue
        exempt: list[IPv4Network] = []
        pending = [rule for rule in _rules(backend, "POSTROUTING") if rule["-j"].startswith(_SNAT_CHAIN)]
        while pending:
            rule = pending.pop(0)
            if rule["-j"] == "SNAT":
                return list(collapse_addresses(exempt))
            if rule["-j"] == "RETURN" or "-d" in rule:  # older versions jump on with `! -d CIDR`
                exempt.append(IPv4Network(rule.get("-d", "0.0.0.0/0")))
            if rule["-j"].startswith(_SNAT_CHAIN):
                pending = _rules(backend, rule["-j"])
    return None


def _rules(backend: Backend, chain: str) -> list[dict[str, str]]:
    lines = backend.run("", "--wait=5", "-t", "nat", "-S", chain).splitlines()
    rules = ({option: value for _, option, value in options(line)} for line in lines)
    return [rule for rule in rules if "-j" in rule]


def chains(gateway: str, exempt: list[IPv4Network] | None) -> str:
    """Return the table's chain. It runs after kube-proxy's destination NAT and the plugin's own rules."""
    rules = ["type filter hook prerouting priority -80; policy accept;", f'iifname != "{gateway}" accept']
    if exempt is not None and all(cidr.prefixlen for cidr in exempt):
        outside = "".join(f"ip daddr != {cidr} " for cidr in exempt)
        rules.append(f"ct state new {outside}ct mark set ct mark or {MARK:#x}")
    rules.append(f"ct mark and {MARK:#x} != 0 meta mark set meta mark or {MARK:#x}")
    return "  chain prerouting {\n" + "".join(f"    {rule}\n" for rule in rules) + "  }\n"
