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
    traceflow_tags: int = 2
    local_traceflows: int = 20
    local_packet_captures: int = 10
    packet_capture_downloads: int = 4
    policy_state_watches: int = 16
    rules: int = 10_000
    entries: int = 100_000
    baseline_priorities: int = 80
    layer7_rules: int = 256
    fqdn_names: int = 1000
    policy_rules: int = 1000
    policy_entries: int = 10_000
    policy_bytes: int = 512 << 10
