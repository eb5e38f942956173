"""Sections ``egress`` and ``memberlist`` of antrea-agent.conf."""

from __future__ import annotations

from ipaddress import IPv6Network, ip_network

from msgspec import field

from agent.config.section import FeatureSection, is_cidr
from agent.net.model import IPNetwork, TrafficMode
from runtime import periods
from runtime.config import Defaulted, check
from runtime.features import FeatureGates

MOST_IPS = 255  # the number of Egress marks


def _unmapped(cidr: IPNetwork) -> IPNetwork:
    """Return the IPv4 CIDR that an IPv4-mapped one stands for, and any other unchanged."""
    mapped = cidr.network_address.ipv4_mapped if isinstance(cidr, IPv6Network) else None
    return cidr if mapped is None else ip_network((mapped, cidr.prefixlen - 96))


class Egress(FeatureSection):
    except_cidrs: list[str] = field(name="exceptCIDRs", default_factory=list)
    """Destination CIDRs to which no Egress applies, in addition to the cluster's own addresses and the
    clouds' [metadata addresses](docs/tasks/egress-addresses.md#exempt-destinations)."""
    max_egress_ips_per_node: Defaulted[int] = field(name="maxEgressIPsPerNode", default=MOST_IPS)
    """The maximum number of Egress IPs from ExternalIPPools on one Node, up to 255. The Node annotation
    `node.antrea.io/max-egress-ips` overrides it."""
    snat_fully_random_ports: bool | None = None
    """Choose fully random source ports for Egress traffic. If unset, the top-level `snatFullyRandomPorts`
    applies."""
    unique_mac_for_sub_interfaces: bool | None = field(name="uniqueMACForSubInterfaces", default=True)
    """Give each VLAN interface for Egress IPs a random MAC address instead of its parent's."""

    @property
    def exceptions(self) -> list[IPNetwork]:
        """The destinations that are exempt from Egresses, and so see the Node's address."""
        return [_unmapped(ip_network(text, strict=False)) for text in self.except_cidrs]

    @property
    def most_ips(self) -> int:
        """The maximum number of ExternalIPPool addresses on a Node, unless its annotation overrides it."""
        return self.max_egress_ips_per_node or MOST_IPS

    def check(self, source: str, gates: FeatureGates, mode: TrafficMode) -> None:
        for text in self.except_cidrs:
            remedy = f"Egress Except CIDR {text} is invalid; write a subnet such as 192.0.2.1/32"
            check(is_cidr(text), "egress.exceptCIDRs", source, text, remedy)
        number, key = self.max_egress_ips_per_node, "egress.maxEgressIPsPerNode"
        check(
            number <= MOST_IPS, key, source, number, f"maxEgressIPsPerNode cannot be greater than {MOST_IPS}"
        )
        check(number >= 0, key, source, number, "write 0 or more")


class Memberlist(FeatureSection):
    gossip_verify_outgoing: bool | None = True
    """Encrypt outgoing gossip messages."""
    gossip_verify_incoming: bool | None = True
    """Reject gossip messages that are not encrypted with the cluster's key."""
    gossip_failure_timeout: str = periods.GOSSIP.default
    """How long a Node may be silent before its Egress IPs and Service external IPs move, from `400ms` to
    `30s`. See [failure detection](docs/operations/failure-detection.md)."""

    @property
    def failure_seconds(self) -> float:
        """How long another Node may be silent before this agent declares it dead."""
        return periods.GOSSIP.seconds(self.gossip_failure_timeout)

    def check(self, source: str, gates: FeatureGates, mode: TrafficMode) -> None:
        periods.GOSSIP.check(self.gossip_failure_timeout, source)
