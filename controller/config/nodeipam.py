"""Section ``nodeIPAM`` of antrea-controller.conf."""

from __future__ import annotations

from ipaddress import IPv4Network, IPv6Network, ip_network

import msgspec

from runtime.config import Defaulted, Section, check

Network = IPv4Network | IPv6Network

_MASK_SIZES = {4: (16, 30), 6: (64, 126)}
_MAX_NODE_BITS = {4: 22, 6: 16}  # between the cluster's and a Node's prefix length


class NodeIPAM(Section):
    enable_node_ipam: bool = msgspec.field(name="enableNodeIPAM", default=False)
    cluster_cidrs: list[str] = msgspec.field(name="clusterCIDRs", default_factory=list)
    service_cidr: str = msgspec.field(name="serviceCIDR", default="")
    service_cidr_v6: str = msgspec.field(name="serviceCIDRv6", default="")
    node_cidr_mask_size_ipv4: Defaulted[int] = msgspec.field(name="nodeCIDRMaskSizeIPv4", default=24)
    node_cidr_mask_size_ipv6: Defaulted[int] = msgspec.field(name="nodeCIDRMaskSizeIPv6", default=64)

    @property
    def clusters(self) -> list[Network]:
        return [ip_network(text, strict=False) for text in self.cluster_cidrs]

    @property
    def services(self) -> list[Network]:
        return [ip_network(text, strict=False) for text in (self.service_cidr, self.service_cidr_v6) if text]

    def mask_size(self, version: int) -> int:
        return (
            (self.node_cidr_mask_size_ipv4 or 24) if version == 4 else (self.node_cidr_mask_size_ipv6 or 64)
        )

    def check(self, source: str) -> None:
        """Validate the section if it is enabled. Raises ConfigurationError."""
        if not self.enable_node_ipam:
            return
        versions = sorted(map(_ip_version, self.cluster_cidrs))
        remedy = "write one CIDR, or one of each IP family"
        check(versions in ([4], [6], [4, 6]), "nodeIPAM.clusterCIDRs", source, self.cluster_cidrs, remedy)
        for key, text in (("serviceCIDR", self.service_cidr), ("serviceCIDRv6", self.service_cidr_v6)):
            check(
                not text or _ip_version(text) > 0, f"nodeIPAM.{key}", source, text, "write a CIDR, or nothing"
            )
        for cluster in self.clusters:
            key, size = f"nodeIPAM.nodeCIDRMaskSizeIPv{cluster.version}", self.mask_size(cluster.version)
            low, high = _MASK_SIZES[cluster.version]
            check(low <= size <= high, key, source, size, f"write {low} to {high}")
            bits = _MAX_NODE_BITS[cluster.version]
            remedy = f"it must be 0 to {bits} bits longer than the prefix of {cluster}"
            check(0 <= size - cluster.prefixlen <= bits, key, source, size, remedy)


def _ip_version(cidr: str) -> int:
    """Return 4 or 6, or 0 if the text is not a CIDR."""
    try:
        return ip_network(cidr, strict=False).version if "/" in cidr else 0
    except ValueError:
        return 0
