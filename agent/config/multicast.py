"""Section ``multicast`` of antrea-agent.conf."""

from __future__ import annotations

import re

from msgspec import field

from agent.config.section import FeatureSection
from agent.net.model import TrafficMode
from runtime.config import Defaulted, check, check_duration
from runtime.durations import duration
from runtime.features import FeatureGates

MAX_INTERFACES = 31
QUERY_INTERVAL = "125s"
INTERFACE_NAME = re.compile(r"[\w.@+-]{1,15}", re.ASCII)


class Multicast(FeatureSection):
    enable: bool = False
    """Forward IPv4 multicast for Pods. Requires the `Multicast` feature gate, and is not allowed in the
    `networkPolicyOnly` mode."""
    multicast_interfaces: list[str] = []
    """The names of up to 31 interfaces that carry multicast, in addition to the transport interface."""
    igmp_query_versions: Defaulted[list[int]] = field(default_factory=lambda: [1, 2, 3])
    """IGMP versions, from 1 to 3. Queries use the highest one; hosts with older versions respond too."""
    igmp_query_interval: Defaulted[str] = QUERY_INTERVAL
    """The time between IGMP queries, from `1s` to `8h`. A membership ends with a leave message, or after
    three intervals plus 10 seconds without a report."""

    def is_enabled(self, gates: FeatureGates) -> bool:
        return self.enable and gates.enabled("Multicast")

    @property
    def query_version(self) -> int:
        """The highest configured version. A lower one would downgrade every Pod, and IGMPv1 has no leave."""
        return max(self.igmp_query_versions, default=3)

    @property
    def query_interval(self) -> float:
        return duration(self.igmp_query_interval or QUERY_INTERVAL)

    def check(self, source: str, gates: FeatureGates, mode: TrafficMode) -> None:
        if not self.is_enabled(gates):
            return
        remedy = "with trafficEncapMode networkPolicyOnly the primary CNI plugin routes packets; write false"
        check(not mode.chained, "multicast.enable", source, "true", remedy)
        for version in self.igmp_query_versions:
            check(version in (1, 2, 3), "multicast.igmpQueryVersions", source, version, "write 1, 2 or 3")
        check_duration(self.igmp_query_interval, "multicast.igmpQueryInterval", source, "1s", "8h")
        key, names = "multicast.multicastInterfaces", self.multicast_interfaces
        check(len(names) <= MAX_INTERFACES, key, source, names, f"list at most {MAX_INTERFACES} interfaces")
        for name in names:
            check(bool(INTERFACE_NAME.fullmatch(name)), key, source, name, "write a name such as eth1")
