"""The section ``externalNode`` of antrea-agent.conf."""

from __future__ import annotations

from ipaddress import ip_network

from agent.config.section import is_cidr
from agent.net.model import IPNetwork
from runtime.config import Section, check
from runtime.features import FeatureGates

PROTOCOLS = ("tcp", "udp", "icmp", "ip")


class BypassRule(Section):
    """Connections exempt from policy enforcement."""

    direction: str = ""
    """`ingress` or `egress`. Required."""
    protocol: str = ""
    """`tcp`, `udp`, `icmp`, or `ip` for all protocols. Required."""
    cidr: str = ""
    """The peer's addresses, such as `192.0.2.0/24`. Required."""
    port: int = 0
    """The destination port. Required for `tcp` and `udp`, and not allowed otherwise."""

    @property
    def network(self) -> IPNetwork:
        return ip_network(self.cidr, strict=False)


class ExternalNode(Section):
    external_node_namespace: str = ""
    """The Namespace of this machine's ExternalNode. If empty, `default`."""
    policy_bypass_rules: list[BypassRule] = []
    """Connections that are allowed regardless of policies."""

    @property
    def namespace(self) -> str:
        return self.external_node_namespace or "default"

    def check(self, source: str, gates: FeatureGates) -> None:
        """Validate the section when ``nodeType`` is externalNode. Raises ConfigurationError."""
        for gate in ("ExternalNode", "AntreaPolicy"):
            check(gates.enabled(gate), "nodeType", source, "externalNode", f"set featureGates.{gate} to true")
        for number, rule in enumerate(self.policy_bypass_rules):
            has_ports = rule.protocol in ("tcp", "udp")
            for key, right, remedy in (
                ("direction", rule.direction in ("ingress", "egress"), "write ingress or egress"),
                ("protocol", rule.protocol in PROTOCOLS, f"write one of {', '.join(PROTOCOLS)}"),
                ("cidr", is_cidr(rule.cidr) and "%" not in rule.cidr, "write a subnet such as 192.0.2.0/24"),
                ("port", not has_ports or 1 <= rule.port <= 65535, "write a port, 1 to 65535"),
                ("port", has_ports or not rule.port, "only tcp and udp have ports; leave it out"),
            ):
                where = f"externalNode.policyBypassRules[{number}].{key}"
                check(right, where, source, getattr(rule, key), remedy)
