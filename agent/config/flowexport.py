"""Section ``flowExporter`` of antrea-agent.conf."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import Annotated

from agent.config.section import FeatureSection
from agent.net.model import TrafficMode
from runtime.config import check
from runtime.configkeys import when_unset
from runtime.durations import duration
from runtime.features import FeatureGates

# Antrea 1.x has these keys at the top level of the file.
OLD_KEYS = (
    "flow_collector_addr",
    "flow_poll_interval",
    "active_flow_export_timeout",
    "idle_flow_export_timeout",
)
PROTOCOLS = {"tcp": 6, "udp": 17, "sctp": 132}
AGGREGATOR = "flow-aggregator/flow-aggregator"
POLL_INTERVAL = "5s"
ACTIVE_TIMEOUT = "5s"
IDLE_TIMEOUT = "15s"

_ADDRESS = r"(?:\[([0-9a-fA-F:.]+)\]|([\w.-]+/[\w.-]+|[\w.-]*))(?::(\d{0,5}))?(?::(tcp|udp|tls|grpc|))?"


def split_address(text: str) -> tuple[str, int, str]:
    """Parse ``HOST[:PORT][:PROTOCOL]``, with defaults for the missing parts. Raises ValueError."""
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
    enable: Annotated[bool | None, when_unset(False)] = None
    """Send flow records to `flowCollectorAddr`. FlowExporterDestinations need only the feature gate."""
    flow_collector_addr: Annotated[str, when_unset(f"{AGGREGATOR}:4739:tls")] = ""
    """The collector, as `HOST[:PORT][:PROTOCOL]`. The host is a name, an IP address (IPv6 in brackets) or
    `NAMESPACE/SERVICE`. The protocol is `tls` (the default), `tcp`, `udp` or `grpc`. The port defaults to
    4739, or 14739 for `grpc`. `antctl install --flows` selects the aggregator's gRPC port."""
    flow_poll_interval: Annotated[str, when_unset(POLL_INTERVAL)] = ""
    """How often the agent reads conntrack, at least `1s`. It is also the lower bound of both export
    timeouts."""
    active_flow_export_timeout: Annotated[str, when_unset(ACTIVE_TIMEOUT)] = ""
    """How often the agent sends a record for an active connection."""
    idle_flow_export_timeout: Annotated[str, when_unset(IDLE_TIMEOUT)] = ""
    """How long a connection must be idle before the agent sends one more record. No others follow until its
    traffic resumes."""
    protocol_filter: list[str] | None = None
    """The protocols to send to `flowCollectorAddr`: `tcp`, `udp` and `sctp`. If unset, all protocols are
    sent. With `[]`, nothing is sent."""
    max_counted_connections: int = 10_000
    """The maximum number of connections that have packet and byte
    [counters on the userspace datapath](docs/tasks/flow-export.md#counters-on-the-userspace-datapath), up to
    1,000,000. 0 turns counting off."""
    domain_names: bool = False
    """Add [the domain name that the Pod resolved](docs/tasks/flows.md#show-domain-names) to records that are
    sent over gRPC."""

    def inherit(self, old: Mapping[str, str]) -> None:
        """Fill unset keys from the Antrea 1.x keys. An old collector address implies ``enable``."""
        if self.enable is None and old["flow_collector_addr"]:
            self.enable = True
        for key, value in old.items():
            setattr(self, key, getattr(self, key) or value)

    @property
    def poll(self) -> float:
        return _seconds(self.flow_poll_interval or POLL_INTERVAL)

    @property
    def active(self) -> float:
        return _seconds(self.active_flow_export_timeout or ACTIVE_TIMEOUT)

    @property
    def idle(self) -> float:
        return _seconds(self.idle_flow_export_timeout or IDLE_TIMEOUT)

    def check(self, source: str, gates: FeatureGates, mode: TrafficMode) -> None:
        most, key = self.max_counted_connections, "flowExporter.maxCountedConnections"
        check(0 <= most <= 1_000_000, key, source, most, "write 0 to 1000000")

    def settle(self, source: str, gates: FeatureGates) -> Iterator[str]:
        """Discard invalid values and yield a warning for each. They never prevent startup: a mistake in flow
        export settings must not take down a Node's network during an upgrade.
        """
        if not gates.enabled("FlowExporter"):
            if self.enable or self.domain_names or gates.enabled("L7FlowExporter"):
                yield f"No flows are exported: that needs the feature gate FlowExporter in {source}, too."
            return

        def wrong(key: str, value: object, result: str, remedy: str) -> str:
            return f"flowExporter.{key} in {source} has {value!r}, {result}: {remedy}."

        try:
            split_address(self.flow_collector_addr)
        except ValueError as error:
            self.enable, remedy = False, f"{error}, then :tcp, :udp, :tls or :grpc"
            yield wrong("flowCollectorAddr", self.flow_collector_addr, "where no flows can be sent", remedy)
        if self.enable and self.protocol_filter == []:
            self.enable = False
            yield wrong("protocolFilter", [], "so no flows are sent", "remove it to export all protocols")
        if self.enable and self.domain_names and split_address(self.flow_collector_addr)[2] != "grpc":
            remedy = f"use gRPC, as in {AGGREGATOR}:14739:grpc"
            yield wrong("flowCollectorAddr", self.flow_collector_addr, "which gets no domain names", remedy)
        if self.enable and split_address(self.flow_collector_addr)[2] == "udp":
            result = "so records that the network drops are lost without an error"
            yield wrong("flowCollectorAddr", self.flow_collector_addr, result, "prefer tcp, tls or grpc")
        for name, key, least in (
            ("flow_poll_interval", "flowPollInterval", 1),
            ("active_flow_export_timeout", "activeFlowExportTimeout", 0),
            ("idle_flow_export_timeout", "idleFlowExportTimeout", 0),
        ):
            if (text := getattr(self, name)) and _seconds(text) < least:
                setattr(self, name, "")
                yield wrong(key, text, "so the default is used", f"write {least}s or more, such as 30s")
        for name in self.protocol_filter or ():
            if name.lower() not in PROTOCOLS:
                yield wrong("protocolFilter", name, "which selects nothing", "write tcp, udp or sctp")


def _seconds(text: str) -> float:
    with suppress(ValueError):
        return duration(text)
    return -1
