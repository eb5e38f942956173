"""Section ``namespaceLimits`` of antrea-agent.conf: how much of a node one Namespace may use.

Each resource has a row in docs/reference/limits.md, and reports its use with ``SHARED_RESOURCES.track``.
"""

from __future__ import annotations

from agent.config.section import FeatureSection
from agent.net.model import TrafficMode
from runtime import metrics
from runtime.config import check
from runtime.features import FeatureGates
from runtime.quota import SharedResources, check_limits

MAX_LAYER7_RULES = 1536  # each takes about 0.7 MiB of Suricata's 2 GiB
MAX_MULTICAST_MEMBERSHIPS = 8192  # of all Pods on a Node

SHARED_RESOURCES = SharedResources("agent")
metrics.REGISTRY.register(SHARED_RESOURCES)


class NamespaceLimits(FeatureSection):
    rules: int = 200_000
    """The maximum number of a Namespace's policy rules on the Node."""
    rules_per_round: int = 1000
    """The number of a Namespace's new rules that the agent installs in one round."""
    packet_in_percent: int = 40
    """A Namespace's share of `packetInRate` and of the packet-in queues, from 1 to 100 percent."""
    audit_log_bytes_per_second: int = 250_000
    """The bytes per second that a Namespace's policies may write to the audit log."""
    layer7_rules: int = 256
    """The maximum number of a Namespace's layer 7 rules on the Node."""
    layer7_node_rules: int = 1024
    """The maximum number of layer 7 rules of all policies on the Node: at least `layer7Rules` plus
    `layer7ReservedRules`, and at most 1,536."""
    layer7_reserved_rules: int = 256
    """The part of `layer7NodeRules` that is reserved for cluster-scoped policies."""
    fqdn_cache_names: int = 10_000
    """The maximum number of domain names that are cached for a Namespace's `fqdn` rules."""
    fqdn_cache_addresses: int = 50_000
    """The maximum number of addresses that are cached for a Namespace's `fqdn` rules."""
    multicast_memberships: int = 2048
    """The maximum number of a Namespace's multicast memberships: one for each Pod, group and included
    source."""
    packet_captures: int = 2
    """The maximum number of a Namespace's packet captures that run at once."""
    packet_capture_size: int = 128
    """The maximum total size, in MiB, of a Namespace's capture files."""

    def check(self, source: str, gates: FeatureGates, mode: TrafficMode) -> None:
        check_limits(self, source)
        check(
            self.layer7_reserved_rules + self.layer7_rules <= self.layer7_node_rules <= MAX_LAYER7_RULES,
            "namespaceLimits.layer7NodeRules",
            source,
            self.layer7_node_rules,
            f"write at least layer7Rules plus layer7ReservedRules, and at most {MAX_LAYER7_RULES}",
        )

        percent = self.packet_in_percent
        check(percent <= 100, "namespaceLimits.packetInPercent", source, percent, "write 1 to 100")
