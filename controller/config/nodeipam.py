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
    """Allocate Pod CIDRs to Nodes, in place of kube-controller-manager. Requires the `NodeIPAM` feature
    gate."""
    cluster_cidrs: list[str] = msgspec.field(name="clusterCIDRs", default_factory=list)
    """The ranges to allocate from: one CIDR, or one of each IP family. A Node's `spec.podCIDR` comes from the
    first."""
    service_cidr: str = msgspec.field(name="serviceCIDR", default="")
    """The IPv4 Service range, which is excluded from allocation."""
    service_cidr_v6: str = msgspec.field(name="serviceCIDRv6", default="")
    """The IPv6 Service range, which is excluded from allocation."""
    node_cidr_mask_size_ipv4: Defaulted[int] = msgspec.field(name="nodeCIDRMaskSizeIPv4", default=24)
    """The prefix length of a Node's IPv4 CIDR: 16 to 30, and at most 22 bits longer than the cluster's."""
    node_cidr_mask_size_ipv6: Defaulted[int] = msgspec.field(name="nodeCIDRMaskSizeIPv6", default=64)
    """The prefix length of a Node's IPv6 CIDR: 64 to 126, and at most 16 bits longer than the cluster's."""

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
