"""Track which Node-sized subnets of a cluster CIDR are in use."""

from __future__ import annotations

from controller.config.nodeipam import Network
from runtime.metrics import counter, gauge, histogram

USAGE = gauge(
    "node_ipam_controller_cidrset_usage_cidrs",
    "The fraction of a cluster CIDR's Node subnets that are in use.",
    "clusterCIDR",
)
_ALLOCATIONS = counter(
    "node_ipam_controller_cidrset_cidrs_allocations_total",
    "Node subnets that were allocated or found in use.",
    "clusterCIDR",
)
_RELEASES = counter(
    "node_ipam_controller_cidrset_cidrs_releases_total", "Node subnets that became free.", "clusterCIDR"
)
_TRIES = histogram(
    "node_ipam_controller_cidrset_allocation_tries_per_request",
    "Used subnets that an allocation skipped.",
    "clusterCIDR",
    buckets=(1, 5, 25, 125, 625),
)


class CIDRSet:
    """Finds free subnets in round-robin order, so that a released one is reused last."""

    def __init__(self, cluster: Network, mask_size: int) -> None:
        self.cluster = cluster
        self._mask_size = mask_size
        self._host_bits = cluster.max_prefixlen - mask_size
        self._base = int(cluster.network_address)
        self._used = bytearray(1 << (mask_size - cluster.prefixlen))
        self._next = 0
        self._reported = 0  # ``_used`` at the last report, as an integer

    def report(self) -> None:
        """Update the metrics with the changes since the previous call."""
        used, label = int.from_bytes(self._used, "little"), str(self.cluster)
        _ALLOCATIONS.labels(label).inc((used & ~self._reported).bit_count())
        _RELEASES.labels(label).inc((self._reported & ~used).bit_count())
        USAGE.labels(label).set(used.bit_count() / len(self._used))
        self._reported = used

    def clear(self) -> None:
        self._used = bytearray(len(self._used))

    def occupy(self, cidr: Network) -> None:
        """Mark every subnet that overlaps ``cidr``, which may have any size and IP family."""
        if cidr.version == self.cluster.version and cidr.overlaps(self.cluster):
            start = max(0, (int(cidr.network_address) - self._base) >> self._host_bits)
            stop = min(len(self._used), ((int(cidr.broadcast_address) - self._base) >> self._host_bits) + 1)
            self._used[start:stop] = b"\1" * (stop - start)

    @property
    def full(self) -> bool:
        return 0 not in self._used

    def allocate(self) -> Network:
        """Mark and return the next free subnet. Raises ValueError if the set is full."""
        index = self._used.find(0, self._next)
        if index < 0:
            index = self._used.index(0)
        _TRIES.labels(str(self.cluster)).observe((index - self._next) % len(self._used))
        self._used[index], self._next = 1, index + 1
        return type(self.cluster)((self._base + (index << self._host_bits), self._mask_size))
