"""Section ``namespaceLimits`` of antrea-controller.conf: how much one Namespace may create.

Each resource has a row in docs/reference/limits.md, and reports its use with ``SHARED_RESOURCES.track``.
"""

from __future__ import annotations

from runtime import metrics
from runtime.config import Section
from runtime.quota import SharedResources

SHARED_RESOURCES = SharedResources("controller")
metrics.REGISTRY.register(SHARED_RESOURCES)


class NamespaceLimits(Section):
    change_reviews: int = 4
    """The maximum number of a Namespace's pending what-if reviews."""
    traceflow_tags: int = 2
    """The maximum number of Traceflow tags that a Namespace's running LocalTraceflows may hold."""
    local_traceflows: int = 20
    """The maximum number of stored LocalTraceflows in a Namespace."""
    local_packet_captures: int = 10
    """The maximum number of stored LocalPacketCaptures in a Namespace."""
    packet_capture_downloads: int = 4
    """The maximum number of concurrent downloads of a Namespace's capture files."""
    policy_state_watches: int = 16
    """The maximum number of watches of `policystates` in a Namespace."""
    rules: int = 10_000
    """The maximum number of rules in all Antrea NetworkPolicies of a Namespace."""
    entries: int = 100_000
    """The maximum number of entries, such as peers and ports, in all Antrea NetworkPolicies of a
    Namespace."""
    baseline_priorities: int = 80
    """The maximum number of priorities that a Namespace may use in the `baseline` tier, in each direction."""
    layer7_rules: int = 256
    """The maximum number of layer 7 rules in a Namespace."""
    fqdn_names: int = 1000
    """The maximum number of distinct `fqdn` names in a Namespace's policies."""
    policy_rules: int = 1000
    """The maximum number of rules in one namespaced policy."""
    policy_entries: int = 10_000
    """The maximum number of entries, such as peers and ports, in one namespaced policy or Group."""
    policy_bytes: int = 512 << 10
    """The maximum size, in bytes, of the `spec` of one namespaced policy or Group."""
