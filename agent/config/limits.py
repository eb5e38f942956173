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
    rules_per_round: int = 1000
    packet_in_percent: int = 40
    audit_log_bytes_per_second: int = 250_000
    layer7_rules: int = 256
    layer7_node_rules: int = 1024  # of all policies together
    layer7_reserved_rules: int = 256  # of those, for cluster-scoped policies only
    fqdn_cache_names: int = 10_000
    fqdn_cache_addresses: int = 50_000
    multicast_memberships: int = 2048
    packet_captures: int = 2  # running at once
    packet_capture_size: int = 128  # MiB of all files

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
