"""Section ``flowExporter`` of antrea-agent.conf."""

from __future__ import annotations

import re
from collections.abc import Mapping
from contextlib import suppress

from agent.model import TrafficMode
from agent.section import FeatureSection
from apiserver.diagnostics.bundles import duration
from runtime.config import check
from runtime.features import FeatureGates

# Antrea 1.x has them at the top of the file.
OLD_KEYS = (
    "flow_collector_addr",
    "flow_poll_interval",
    "active_flow_export_timeout",
    "idle_flow_export_timeout",
)
PROTOCOLS = {"tcp": 6, "udp": 17, "sctp": 132}
AGGREGATOR = "flow-aggregator/flow-aggregator"

_ADDRESS = r"(?:\[([0-9a-fA-F:.]+)\]|([\w.-]+/[\w.-]+|[\w.-]*))(?::(\d{0,5}))?(?::(tcp|udp|tls|grpc|))?"


def split_address(text: str) -> tuple[str, int, str]:
    """Host, port and protocol of ``HOST[:PORT][:PROTOCOL]``, or their defaults. Raises ValueError."""
    found = re.fullmatch(_ADDRESS, text, re.ASCII)
    if found is None or not 0 < int(found[3] or 1) <= 65535:
        raise ValueError(
            "write HOST:PORT, with a name, an IPv4 address, [an IPv6 address] or NAMESPACE/SERVICE"
        )
    protocol = found[4] or "tls"
    return (
        found[1] or found[2] or AGGREGATOR,
        int(found[3] or (14739 if protocol == "grpc" else 4739)),
        protocol,
    )


class FlowExporter(FeatureSection):
    enable: bool | None = None
    flow_collector_addr: str = ""
    flow_poll_interval: str = ""
    active_flow_export_timeout: str = ""
    idle_flow_export_timeout: str = ""
    protocol_filter: list[str] | None = None
    max_counted_connections: int = 10_000  # ours, for the userspace datapath

    def inherit(self, old: Mapping[str, str]) -> None:
        """The old keys count where the section is silent. In their time an address needed no ``enable``."""
        if self.enable is None and old["flow_collector_addr"]:
            self.enable = True
        for key, value in old.items():
            setattr(self, key, getattr(self, key) or value)

    @property
    def poll(self) -> float:
        return _seconds(self.flow_poll_interval or "5s")

    @property
    def active(self) -> float:
        return _seconds(self.active_flow_export_timeout or "5s")

    @property
    def idle(self) -> float:
        return _seconds(self.idle_flow_export_timeout or "15s")

    def check(self, source: str, gates: FeatureGates, mode: TrafficMode) -> None:
        if not gates.enabled("FlowExporter"):
            return

        def demand(holds: bool, key: str, value: object, remedy: str) -> None:
            check(holds, f"flowExporter.{key}", source, value, remedy)

        try:
            split_address(self.flow_collector_addr)
        except ValueError as error:
            remedy = f"{error}, then :tcp, :udp, :tls or :grpc"
            demand(False, "flowCollectorAddr", self.flow_collector_addr, remedy)
        demand(self.poll >= 1, "flowPollInterval", self.flow_poll_interval, "write 1s or more")
        remedy = "write a duration such as 30s"
        demand(self.active >= 0, "activeFlowExportTimeout", self.active_flow_export_timeout, remedy)
        demand(self.idle >= 0, "idleFlowExportTimeout", self.idle_flow_export_timeout, remedy)
        for name in self.protocol_filter or ():
            demand(name.lower() in PROTOCOLS, "protocolFilter", name, "write tcp, udp or sctp")
        most = self.max_counted_connections
        demand(0 <= most <= 1_000_000, "maxCountedConnections", most, "write 0 to 1000000")

    def remarks(self, source: str, gates: FeatureGates) -> tuple[str, ...]:
        if (self.enable or gates.enabled("L7FlowExporter")) and not gates.enabled("FlowExporter"):
            return (f"No flows are exported: that needs the feature gate FlowExporter in {source}, too.",)
        return ()


def _seconds(text: str) -> float:
    with suppress(ValueError):
        return duration(text)
    return -1
